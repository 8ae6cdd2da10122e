package main

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"rollcall/tests/must"
)

// TestResultsOfRealGoTest runs the packages in testdata, whose tests end in every possible way.
func TestResultsOfRealGoTest(t *testing.T) {
	var out strings.Builder
	r := runner{out: &out, interval: time.Hour}
	got := r.follow("sample", strings.Fields("go test -C testdata -json -vet=off -count=1 ./..."))

	want := []result{
		{Package: "broken", Outcome: failed, Reason: "the build of rollcall/broken [rollcall/broken.test] failed"},
		{Package: "exits", Test: "TestExits", Outcome: failed, Reason: "the test never finished"},
		{Package: "hangs", Test: "TestHangs/inner", Outcome: failed, Reason: "the test never finished: panic: test timed out after 2s"},
		{Package: "outcomes", Test: "TestFails", Outcome: failed, Reason: "got 1, want 2"},
		{Package: "outcomes", Test: "TestFailsAfterSubtest", Outcome: failed, Reason: "the parent failed"},
		{Package: "outcomes", Test: "TestFailsAfterSubtest/inner", Outcome: passed},
		{Package: "outcomes", Test: "TestInconclusive/inner", Outcome: inconclusive, Reason: "all attempts stalled", Retries: []string{"a stall"}},
		{Package: "outcomes", Test: "TestPanics", Outcome: failed, Reason: "panic: boom [recovered, repanicked]"},
		{Package: "outcomes", Test: "TestPasses", Outcome: passed},
		{Package: "outcomes", Test: "TestRetried", Outcome: passed, Retries: []string{"a stall of 12 ms", "a stall of 30 ms"}},
		{Package: "outcomes", Test: "TestSkips", Outcome: skipped, Reason: "needs a tool"},
		{Package: "outcomes", Test: "TestSubtests/a/b", Outcome: failed, Reason: "the test gave no reason"},
		{Package: "outcomes", Test: "TestSubtests/passes", Outcome: passed},
		{Package: "outcomes", Test: "TestSubtests/skips", Outcome: skipped, Reason: "the test gave no reason"},
		{Package: "teardown", Outcome: failed, Reason: "the package failed outside its tests"},
		{Package: "teardown", Test: "TestPasses", Outcome: passed},
	}
	for i := range want {
		want[i].Layer = "sample"
	}
	byName := cmpopts.SortSlices(func(a, b result) bool { return a.Package+" "+a.Test < b.Package+" "+b.Test })
	if diff := cmp.Diff(want, got, byName); diff != "" {
		t.Errorf("results (-want +got):\n%s", diff)
	}
	for _, text := range []string{"undefined: missing", "context of the failure", "second line", "running tests:", "the teardown failed"} {
		if !strings.Contains(out.String(), text) {
			t.Errorf("the output lacks %q:\n%s", text, &out)
		}
	}
	if strings.Contains(out.String(), "log of a passing test") {
		t.Errorf("the output contains the log of a passing test:\n%s", &out)
	}
}

func TestVerboseLayerPrintsAllOutput(t *testing.T) {
	var out strings.Builder
	r := runner{out: &out, interval: time.Hour}
	must.Do(t, r.layer("sample", strings.Fields("go test -C testdata -json -v -vet=off -run TestPasses|TestSubtests/passes ./outcomes")))
	for _, text := range []string{"log of a passing test", "\n2 passed, 0 failed, 0 skipped\n"} {
		if !strings.Contains(out.String(), text) {
			t.Errorf("the output lacks %q:\n%s", text, &out)
		}
	}
}

// These are the events of packages with one test.
const (
	started = `{"Action":"run","Package":"rollcall/p","Test":"TestA"}` + "\n"
	ended   = `{"Action":"pass","Package":"rollcall/p"}` + "\n"
	passing = started + `{"Action":"output","Package":"rollcall/p","Test":"TestA","Output":"--- PASS: TestA (0.00s)\n"}` + "\n" +
		`{"Action":"pass","Package":"rollcall/p","Test":"TestA"}` + "\n" + ended
)

func skipping(reason string) string {
	return started + `{"Action":"output","Package":"rollcall/p","Test":"TestA","Output":"    a_test.go:1: ` + reason + `\n"}` + "\n" +
		`{"Action":"skip","Package":"rollcall/p","Test":"TestA"}` + "\n" + ended
}

// marked returns the events of a test that sets an attribute, and then skips.
func marked(key, value string) string {
	return started + `{"Action":"attr","Package":"rollcall/p","Test":"TestA","Key":"` + key + `","Value":"` + value + `"}` +
		"\n" + skipping("a message")
}

// replay returns a command that prints events, and then runs a line of shell code.
func replay(events, then string) []string {
	return []string{"sh", "-c", `printf %s "$0"; ` + then, events}
}

func TestVerdictOfLayer(t *testing.T) {
	ci := policy{forbidSkips: true}
	release := policy{forbidSkips: true, forbidInconclusive: true}
	for _, c := range []struct {
		name    string
		policy  policy
		command []string
		want    error
		summary string
	}{
		{"pass", release, replay(passing, ""), nil, "\n1 passed, 0 failed, 0 skipped\n0 retried, 0 inconclusive\n"},
		{"skip", policy{}, replay(skipping("needs QEMU"), ""), nil, "Skipped: needs QEMU\n    p (l) TestA\n\n0 passed, 0 failed, 1 skipped\n"},
		{"skip in CI", ci, replay(skipping("needs QEMU"), ""), errFailed,
			"SkipForHost: needs QEMU\n    p (l) TestA\n\n0 passed, 1 failed, 0 skipped\n"},
		{"no wording excuses a skip", ci, replay(skipping("inconclusive: make test-vm"), ""), errFailed, "\n0 passed, 1 failed, 0 skipped\n"},
		{"limit of the host", release, replay(marked(must.AttrHostLacks, "no tcx"), ""), nil,
			"Skipped: no tcx\n    p (l) TestA\n\n0 passed, 0 failed"},
		{"only other suites", policy{}, replay(marked(must.AttrLeftOut, "vm"), ""), errFailed, "Failed: no test ran\n"},
		{"inconclusive in CI", ci, replay(marked(must.AttrInconclusive, "x"), ""), nil,
			"\n0 passed, 0 failed, 0 skipped\n0 retried, 1 inconclusive\n"},
		{"inconclusive in a release", release, replay(marked(must.AttrInconclusive, "x"), ""), errFailed, "An inconclusive test fails this run."},
		{"no test", policy{}, replay(ended, ""), errFailed, "Failed: no test ran\n"},
		{"exit status", policy{}, replay(passing, "exit 3"), errFailed, "Failed: the command failed: exit status 3\n"},
		{"missing command", policy{}, []string{"/nonexistent"}, errFailed, "Failed: the command failed: "},
		{"killed", policy{}, replay(started+`{"Act`, "kill -9 $$"), errFailed, "Failed: the test never finished\n    p (l) TestA\n"},
		{"cut off", policy{}, replay(strings.TrimSuffix(passing, ended), ""), errFailed, "Failed: the package never finished\n"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var out strings.Builder
			r := runner{out: &out, policy: c.policy, interval: time.Hour}
			if err := r.layer("l", c.command); !errors.Is(err, c.want) {
				t.Errorf("the layer returned %v, want %v", err, c.want)
			}
			if !strings.Contains(out.String(), c.summary) {
				t.Errorf("the output lacks %q:\n%s", c.summary, &out)
			}
			r.results = t.TempDir()
			if err := r.layer("l", c.command); !errors.Is(err, c.want) {
				t.Errorf("inside a run, the layer returned %v, want %v", err, c.want)
			}
		})
	}
}

func TestSummaryAddsUpLayers(t *testing.T) {
	dir := t.TempDir()
	layers := runner{out: io.Discard, results: dir, interval: time.Hour}
	retried := started + `{"Action":"attr","Package":"rollcall/p","Test":"TestA","Key":"retried","Value":"a stall"}` + "\n"
	must.Do(t, layers.layer("one", replay(passing+skipping("needs root"), "")))
	must.Do(t, layers.layer("two", replay(retried+passing+skipping("needs root")+marked(must.AttrInconclusive, "stalls"), "")))
	killed, err := reserveResults(dir, "killed")
	must.Do(t, err)
	must.Do(t, killed.Close())

	var out strings.Builder
	if err := (runner{out: &out}).dispatch([]string{"summary", dir}); !errors.Is(err, errFailed) {
		t.Errorf("the summary returned %v, want %v", err, errFailed)
	}
	const want = `
Skipped: needs root
    p (one) TestA
    p (two) TestA

Retried: a stall
    p (two) TestA

Inconclusive: stalls
    p (two) TestA

Failed: the layer never finished
    killed

2 passed, 1 failed, 2 skipped
1 retried, 1 inconclusive
`
	if diff := cmp.Diff(want, out.String()); diff != "" {
		t.Errorf("summary (-want +got):\n%s", diff)
	}
}

func TestSummaryWaitsForLayerThatIsEnding(t *testing.T) {
	dir := t.TempDir()
	file, err := reserveResults(dir, "late")
	must.Do(t, err)
	want := []result{{Layer: "late", Package: "p", Test: "TestA", Outcome: passed}}
	stored := make(chan error)
	time.AfterFunc(100*time.Millisecond, func() { stored <- errors.Join(storeResults(file.Name(), want), file.Close()) })

	got, err := loadResults(dir)
	must.Do(t, errors.Join(err, <-stored))
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("results (-want +got):\n%s", diff)
	}
}

func TestRunFailsWithItsCommand(t *testing.T) {
	const storePass = `echo '[{"Outcome":"passed"}]' >"$ROLLCALL_RESULTS/layer.json"`
	for _, c := range []struct {
		script string
		want   error
		counts string
	}{
		{storePass, nil, "\n1 passed, 0 failed, 0 skipped\n"},
		{storePass + "; exit 2", errFailed, "\n1 passed, 1 failed, 0 skipped\n"},
		{"true", errFailed, "\n0 passed, 1 failed, 0 skipped\n"},
	} {
		var out strings.Builder
		if err := (runner{out: &out}).run("r", []string{"sh", "-c", c.script}); !errors.Is(err, c.want) {
			t.Errorf("%s: the run returned %v, want %v", c.script, err, c.want)
		}
		if !strings.Contains(out.String(), c.counts) {
			t.Errorf("%s: the output lacks %q:\n%s", c.script, c.counts, &out)
		}
	}
}

func TestPartNeedsAPassedTest(t *testing.T) {
	store := func(o outcome) string {
		return `echo '[{"Outcome":"` + string(o) + `"}]' >"$ROLLCALL_RESULTS/` + string(o) + `"; `
	}
	for _, c := range []struct {
		script  string
		wantErr error
		want    []result
	}{
		{store(passed) + store(skipped), nil, []result{{Outcome: passed}, {Outcome: skipped}}},
		{store(skipped), errFailed, []result{{Outcome: skipped}, {Package: "p", Outcome: failed, Reason: "no test passed"}}},
		{store(failed) + "exit 2", errFailed, []result{{Outcome: failed}}},
		{"exit 2", errFailed, []result{{Package: "p", Outcome: failed, Reason: "the command failed: exit status 2"}}},
		{"true", nil, nil},
	} {
		r := runner{out: io.Discard, results: t.TempDir()}
		if err := r.dispatch([]string{"part", "p", "sh", "-c", c.script}); !errors.Is(err, c.wantErr) {
			t.Errorf("%s: the part returned %v, want %v", c.script, err, c.wantErr)
		}
		got, err := loadResults(r.results)
		must.Do(t, err)
		if diff := cmp.Diff(c.want, got); diff != "" {
			t.Errorf("%s: results (-want +got):\n%s", c.script, diff)
		}
	}
}

func TestInnerRunOnlyReturnsItsStatus(t *testing.T) {
	var out strings.Builder
	r := runner{out: &out, results: t.TempDir()}
	must.Do(t, r.run("r", []string{"echo", "text"}))
	if r.run("r", []string{"false"}) == nil {
		t.Error("the run of a failing command returned no error")
	}
	if diff := cmp.Diff("text\n", out.String()); diff != "" {
		t.Errorf("output (-want +got):\n%s", diff)
	}
}

func TestKilledReportFails(t *testing.T) {
	c := exec.CommandContext(t.Context(), "./testreport.sh", "layer", "l", "sh", "-c", "kill -9 $PPID")
	c.Env = append(os.Environ(), resultsVariable+"=") // The layer must not appear in the run of this test.
	out, err := c.CombinedOutput()
	if diff := cmp.Diff("== l\n", string(out)); diff != "" {
		t.Errorf("output (-want +got):\n%s", diff)
	}
	if err == nil {
		t.Error("the exit status is 0, although testreport was killed")
	}
}

func TestLayerPrintsProgress(t *testing.T) {
	log := filepath.Join(t.TempDir(), "log")
	out, err := os.Create(log)
	must.Do(t, err)
	defer out.Close()
	awaitProgress := "for i in $(seq 600); do grep -q '^== l: running for .*, 1 tests finished, most recently TestA$' '" + log +
		"' && exit 0; sleep 0.1; done; exit 1"
	must.Do(t, runner{out: out, interval: 10 * time.Millisecond}.layer("l", replay(passing, awaitProgress)))
}

// FuzzStream checks that any input yields a summary, and that no test which has started remains without an end.
func FuzzStream(f *testing.F) {
	f.Add(passing)
	f.Add(marked(must.AttrInconclusive, "x") + started)
	f.Fuzz(func(t *testing.T, events string) {
		s := newStream(io.Discard, false)
		for line := range strings.Lines(events) {
			s.handleLine(line)
		}
		s.handleLine(started)
		if err := (runner{out: io.Discard}).summarize(s.end()); !errors.Is(err, errFailed) {
			t.Errorf("with an unfinished test, the summary returned %v, want %v", err, errFailed)
		}
	})
}
