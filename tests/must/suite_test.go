package must

import (
	"flag"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// namedTest is a test that records its attributes and its skips, and does not end.
type namedTest struct {
	testing.TB
	name  string
	calls []string
}

func (n *namedTest) Name() string           { return n.name }
func (n *namedTest) Attr(key, value string) { n.calls = append(n.calls, key+"="+value) }
func (n *namedTest) Skip(...any)            { n.calls = append(n.calls, "skip") }
func (n *namedTest) Skipf(string, ...any)   { n.calls = append(n.calls, "skip") }

func (n *namedTest) expect(want ...string) {
	n.Helper()
	if diff := cmp.Diff(want, n.calls); diff != "" {
		n.Errorf("calls of %s (-want +got):\n%s", n.name, diff)
	}
}

func TestSuiteRunsOnlyIfSelected(t *testing.T) {
	for name, c := range map[string]struct {
		selected, short string
		declared, want  []string
	}{
		"selected":                {"site", "false", []string{"site"}, nil},
		"one of several":          {"vm,slurm", "false", []string{"site", "slurm"}, nil},
		"another suite":           {"vm", "false", []string{"site", "slurm"}, []string{"left-out=site,slurm", "skip"}},
		"a longer name":           {"vm-differential", "false", []string{"vm"}, []string{"left-out=vm", "skip"}},
		"no selection":            {"", "false", []string{"site"}, []string{"left-out=site", "skip"}},
		"CI without a selection":  {"", "false", []string{"long"}, nil},
		"CI with -short":          {"", "true", []string{"long"}, []string{"left-out=long", "skip"}},
		"CI with another suite":   {"unit", "false", []string{"long"}, []string{"left-out=long", "skip"}},
		"selected despite -short": {"long", "true", []string{"long"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			short := flag.Lookup("test.short").Value
			defer short.Set(short.String())
			Do(t, short.Set(c.short))
			t.Setenv(suiteVariable, c.selected)
			test := &namedTest{TB: t, name: t.Name()}
			Suite(test, c.declared...)
			test.expect(c.want...)
		})
	}
}

func TestFirstSuiteCountsForTestAndSubtests(t *testing.T) {
	t.Setenv(suiteVariable, "private")
	Suite(&namedTest{TB: t, name: "TestA/b"}, "private")
	leftOut := []string{"left-out=site", "skip"}
	for name, want := range map[string][]string{"TestA/b": nil, "TestA/b/c/d": nil, "TestA": leftOut, "TestA/bc": leftOut} {
		test := &namedTest{TB: t, name: name}
		Suite(test, "site")
		test.expect(want...)
	}
}

func TestOnlyPassedTestsOfGuestAreRecorded(t *testing.T) {
	test := &namedTest{TB: t}
	RecordGuest(test, "rollcall/p", "--- PASS: TestA (0.00s)\r\n    --- PASS: TestB/c (0.00s)\n--- SKIP: TestD (0.00s)\n"+
		"--- FAIL: TestE (0.00s)\n[ 1.5] nfs: OK--- PASS: TestF (1.00s)\n")
	test.expect("passed-in-guest=rollcall/p TestA", "passed-in-guest=rollcall/p TestF")
}

func TestSkipForHostGivesItsReasonInOneLine(t *testing.T) {
	test := &namedTest{TB: t}
	SkipForHost(test, "no tcx: %s", "two\nlines")
	test.expect("host-lacks=no tcx: two lines", "skip")
}
