package main

import (
	"regexp"
	"slices"
)

// allowedSkips matches the reasons for which a test may skip in CI. A missing tool is no such reason, because
// .ci/install-tools can install it.
var allowedSkips = []*regexp.Regexp{
	// The reason names the part of `make test-release` that runs the test.
	regexp.MustCompile(`\bmake (sim|test)-\w`),
	// Another test runs this one in a process of its own.
	regexp.MustCompile(`^runs as a child of Test`),
	// CI cannot choose its host's CPU or kernel.
	regexp.MustCompile(`^needs a hardware watchpoint`),
	regexp.MustCompile(`^needs a kernel with (ACLs on tmpfs|SO_PASSRIGHTS)$`),
	regexp.MustCompile(`^this kernel (has no (ipip|tun|vlan) devices|lacks tcx)`),
	regexp.MustCompile(`^br_netfilter is not loaded$`),
	// CI may run in a shallow clone, or in a container.
	regexp.MustCompile(`^the sources of the releases are in the git history`),
	regexp.MustCompile(`^this host hides its kernel threads`),
	regexp.MustCompile(`only in the initial network namespace$`),
}

// policy lists the outcomes that fail a run in addition to failed tests.
type policy struct {
	forbidSkips        bool // forbidSkips forbids the skips that allowedSkips does not match.
	forbidInconclusive bool
}

// judgeSkip turns a forbidden skip into a failure, and returns any other result unchanged.
func (p policy) judgeSkip(r result) result {
	if r.Outcome != skipped || !p.forbidSkips {
		return r
	}
	if slices.ContainsFunc(allowedSkips, func(allowed *regexp.Regexp) bool { return allowed.MatchString(r.Reason) }) {
		return r
	}
	r.Outcome = failed
	r.Reason = "skipped for a reason that tests/testreport/skips.go does not allow: " + r.Reason
	return r
}

func (p policy) rejectsInconclusive(results []result) bool {
	return p.forbidInconclusive && count(results, inconclusive) > 0
}

// verdict returns errFailed if the results fail a run.
func (p policy) verdict(results []result) error {
	if count(results, failed) > 0 || p.rejectsInconclusive(results) {
		return errFailed
	}
	return nil
}
