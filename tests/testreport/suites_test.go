package main

import (
	"errors"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/tests/must"
)

// samples contains the package suites, whose tests use the real package must.
const samples = "../must/testdata"

func TestSelectionFollowsHelpers(t *testing.T) {
	for suite, want := range map[string]string{
		"long":    "./suites -run=^(TestLong)$",
		"slurm":   "./suites -run=^(TestOverridesRig|TestThroughRig)$",
		"private": "./suites -run=^(TestOverridesRig)$",
	} {
		got, err := selectSuite(os.DirFS(samples), suite)
		must.Do(t, err)
		if diff := cmp.Diff(strings.Fields(want), got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", suite, diff)
		}
	}
}

func TestSelectionOmitsOtherPackages(t *testing.T) {
	declaring := &fstest.MapFile{Data: []byte(`package p; func TestA(t *testing.T) { must.Suite(t, "long") }`)}
	tree := fstest.MapFS{
		"a/a_test.go": declaring, "a/bin/a_test.go": declaring,
		"bin/a_test.go": declaring, "a/testdata/a_test.go": declaring, ".git/a_test.go": declaring,
		"b/b_test.go": {Data: []byte(`package p; func TestB(t *testing.T) { other.Suite(t, "long") } // must.Suite(t, "long")`)},
	}
	got, err := selectSuite(tree, "long")
	must.Do(t, err)
	if diff := cmp.Diff([]string{"./a", "./a/bin", "-run=^(TestA)$"}, got); diff != "" {
		t.Errorf("selection (-want +got):\n%s", diff)
	}
	if got, err := selectSuite(tree, "unknown"); err == nil {
		t.Errorf("a suite without tests gave %q, want an error", got)
	}
	tree["c/c_test.go"] = &fstest.MapFile{Data: []byte("package")}
	if got, err := selectSuite(tree, "long"); err == nil {
		t.Errorf("a tree with a syntax error gave %q, want an error", got)
	}
}

// TestGateNeedsEverySuite adds one layer after the other to a run. The layers use Go's test cache, so the test also
// fails if a cached result outlasts a change of the suite.
func TestGateNeedsEverySuite(t *testing.T) {
	r := runner{out: io.Discard, results: t.TempDir(), interval: time.Hour, policy: policy{forbidSkips: true}}
	for _, step := range []struct {
		suite     string
		wantLayer error
		missing   string
	}{
		{"unit", nil, "TestLong TestThroughRig/inner TestOverridesRig TestInGuest TestBootsGuest TestLacksKernelFeature TestLacksTool"},
		{"long,slurm", nil, "TestOverridesRig TestInGuest TestBootsGuest TestLacksKernelFeature TestLacksTool"},
		{"private,vm", nil, "TestLacksTool"},
		{"tools", errFailed, ""},
	} {
		err := r.layer(step.suite, []string{"env", "ROLLCALL_SUITE=" + step.suite, "go", "test", "-json", "-vet=off", samples + "/suites"})
		if !errors.Is(err, step.wantLayer) {
			t.Errorf("the layer %s returned %v, want %v", step.suite, err, step.wantLayer)
		}
		results, err := loadResults(r.results)
		must.Do(t, err)
		var missing []string
		for _, r := range neverSelected(results) {
			missing = append(missing, r.Test)
		}
		slices.Sort(missing)
		if diff := cmp.Diff(slices.Sorted(strings.FieldsSeq(step.missing)), missing); diff != "" {
			t.Errorf("after the layer %s, the tests that have not run (-want +got):\n%s", step.suite, diff)
		}
	}
}

func TestOnlyGateFailsForTestThatWasLeftOut(t *testing.T) {
	const samePackage, otherPackage = "rollcall/p", "rollcall/q"
	for _, c := range []struct {
		form, passedIn string
		wantErr        error
		want           string
	}{
		{"summary", otherPackage, nil, "\nLeft out: 1 tests of other suites, which tests/README.md lists\n\n1 passed, 0 failed, 0 skipped\n"},
		{"gate", otherPackage, errFailed, "\nFailed: the test ran in none of its suites: vm\n    p TestA\n\n1 passed, 1 failed, 0 skipped\n"},
		{"gate", samePackage, nil, "\n1 passed, 0 failed, 0 skipped\n"},
	} {
		dir := t.TempDir()
		events := marked(must.AttrLeftOut, "vm") + strings.ReplaceAll(passing, samePackage, c.passedIn)
		must.Do(t, runner{out: io.Discard, results: dir, interval: time.Hour}.layer("l", replay(events, "")))
		var out strings.Builder
		if err := (runner{out: &out}).dispatch([]string{c.form, dir}); !errors.Is(err, c.wantErr) {
			t.Errorf("%s returned %v, want %v", c.form, err, c.wantErr)
		}
		if diff := cmp.Diff(c.want+"0 retried, 0 inconclusive\n", out.String()); diff != "" {
			t.Errorf("%s with a pass in %s (-want +got):\n%s", c.form, c.passedIn, diff)
		}
	}
}

// The layer unit-as-user allows skips, and a test may require root before it declares its suite.
func TestGateDoesNotTakeSkipForRun(t *testing.T) {
	results := []result{
		{Layer: "unit", Package: "p", Test: "TestA", Outcome: leftOut, Reason: "vm"},
		{Layer: "unit-as-user", Package: "p", Test: "TestA", Outcome: skipped, Reason: "needs root"},
	}
	want := append(slices.Clone(results), result{Package: "p", Test: "TestA", Outcome: failed, Reason: "the test ran in none of its suites: vm"})
	if diff := cmp.Diff(want, withGate(results)); diff != "" {
		t.Errorf("results (-want +got):\n%s", diff)
	}
}

// A misspelled suite would otherwise drop a test from CI until the release gate notices it.
func TestEverySuiteIsListed(t *testing.T) {
	packages, err := parseTests(os.DirFS("../.."))
	must.Do(t, err)
	declared := map[string]bool{}
	for _, p := range packages {
		for suite := range p.declarers {
			declared[suite] = true
		}
	}
	page, err := os.ReadFile("../README.md")
	must.Do(t, err)
	_, section, _ := strings.Cut(string(page), "\n## Suites\n")
	section, _, _ = strings.Cut(section, "\n## ")
	listed := map[string]bool{}
	for _, row := range regexp.MustCompile("(?m)^\\| `([a-z0-9-]+)` \\|").FindAllStringSubmatch(section, -1) {
		listed[row[1]] = true
	}
	if diff := cmp.Diff(listed, declared); diff != "" || len(declared) == 0 {
		t.Errorf("suites (-tests/README.md +must.Suite):\n%s", diff)
	}
}
