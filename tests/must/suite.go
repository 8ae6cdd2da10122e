package must

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

// suiteVariable is the environment variable that names the selected suites, separated by commas.
const suiteVariable = "ROLLCALL_SUITE"

// suitesOfCI need no more than the other tests of their packages, so a plain `go test` runs them too.
var suitesOfCI = []string{"long", "mechanisms", "stress"}

// admitted contains the names of the tests that Suite has allowed to run.
var admitted sync.Map

// Suite declares the suites to which a test belongs, and skips the test unless ROLLCALL_SUITE names one of them.
// Without that variable, the suites of CI are selected, unless go test has the flag -short. tests/README.md lists the
// suites.
//
// Only the first call counts for a test and its subtests, so a test can override the suites that its rig declares. The
// names must be string literals, and the caller must be in the test's package, because tests/testreport finds the
// tests of a suite in the source.
func Suite(t testing.TB, names ...string) {
	t.Helper()
	if isAdmitted(t.Name()) {
		return
	}
	if slices.ContainsFunc(names, isSelected) {
		admitted.Store(t.Name(), true)
		return
	}
	t.Attr(AttrLeftOut, strings.Join(names, ","))
	t.Skipf("%s does not name the test's suite %s; see tests/README.md", suiteVariable, strings.Join(names, " or "))
}

// isSelected reads the variable during each test, because Go's test cache ignores any earlier read.
func isSelected(suite string) bool {
	if selected := os.Getenv(suiteVariable); selected != "" {
		return slices.Contains(strings.Split(selected, ","), suite)
	}
	return slices.Contains(suitesOfCI, suite) && !testing.Short()
}

// isAdmitted reports whether Suite has allowed a test or one of its parents to run.
func isAdmitted(name string) bool {
	for hasName := true; hasName; name, _, hasName = strings.CutLast(name, "/") {
		if _, ok := admitted.Load(name); ok {
			return true
		}
	}
	return false
}

// passedTest matches the line with which package testing announces that a top-level test has passed. A VM's console may
// put other text before it.
var passedTest = regexp.MustCompile(`--- PASS: (Test\w+) `)

// RecordGuest records the tests that have passed in a VM, so that they count as run. output is what the test binary of
// the package with the import path pkg printed there with -test.v.
func RecordGuest(t testing.TB, pkg, output string) {
	for _, match := range passedTest.FindAllStringSubmatch(output, -1) {
		t.Attr(AttrPassedInGuest, pkg+" "+match[1])
	}
}
