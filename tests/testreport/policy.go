package main

import (
	"slices"
	"strings"
)

// policy lists the outcomes that fail a run in addition to failed tests.
type policy struct {
	forbidSkips        bool // forbidSkips forbids all skips but those of must.Suite and must.SkipForHost.
	forbidInconclusive bool
}

// judgeSkip turns a forbidden skip into a failure, and returns any other result unchanged.
func (p policy) judgeSkip(r result) result {
	if r.Outcome != skipped || r.IsHostLimit || !p.forbidSkips {
		return r
	}
	r.Outcome = failed
	r.Reason = "this run allows only the skips of must.Suite and must.SkipForHost: " + r.Reason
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

// neverSelected returns one result for each test that a layer has left out, and that no layer has selected.
func neverSelected(results []result) (missing []result) {
	type test struct{ pkg, name string }
	isKnown := map[test]bool{}
	for _, r := range results {
		if r.Outcome == leftOut {
			continue
		}
		// A test with subtests has no result of its own.
		for name, hasName := r.Test, true; hasName; name, _, hasName = strings.CutLast(name, "/") {
			isKnown[test{r.Package, name}] = true
		}
	}
	for _, r := range results {
		if r.Outcome == leftOut && !isKnown[test{r.Package, r.Test}] {
			isKnown[test{r.Package, r.Test}] = true
			missing = append(missing, r)
		}
	}
	return missing
}

// withGate adds a failure for each test that no layer has selected. A skip that an installation or a privilege can
// avoid does not count, because the test may have skipped before it declared its suites.
func withGate(results []result) []result {
	isAvoidableSkip := func(r result) bool { return r.Outcome == skipped && !r.IsHostLimit }
	for _, r := range neverSelected(slices.DeleteFunc(slices.Clone(results), isAvoidableSkip)) {
		results = append(results, result{
			Package: r.Package, Test: r.Test, Outcome: failed, Reason: "the test ran in none of its suites: " + r.Reason,
		})
	}
	return results
}
