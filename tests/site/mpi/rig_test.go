package mpi

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control/rules"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/jobs"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/must"
)

// exitLost is the exit code of "rollcall run" after it has lost a node.
const exitLost = 75

func TestMain(m *testing.M) {
	labtest.Main(m.Run)
}

// rig is a lab of four nodes with one job.
type rig struct {
	testing.TB
	*jobs.Job
	site *jobs.Site
}

// startRig starts a lab with the given grace period, and creates a job.
func startRig(t *testing.T, runtime jobs.Runtime, grace time.Duration) *rig {
	t.Helper()
	t.Parallel() // The tests spend most of their time waiting for the grace period.
	return newJob(t, launchSite(t, runtime, cluster.Options{}, grace))
}

// launchSite starts a lab that n02 leads. By default it has four nodes, heartbeats every 50 ms, and the daemon's own
// settings for quarantine. Jobs run as an ordinary user, unless their runtime is in a private checkout. The host
// names have a domain, and /proc hides the processes of other users.
func launchSite(t testing.TB, runtime jobs.Runtime, o cluster.Options, grace time.Duration) *jobs.Site {
	t.Helper()
	must.Suite(t, "site", "slurm")
	o.Nodes, o.Interval = cmp.Or(o.Nodes, 4), cmp.Or(o.Interval, 50*time.Millisecond)
	o.Domain, o.HidesProcesses = "cluster.example", true
	o.Extra = fmt.Sprintf("prefer = \"n02\"\ngrace_period = %q", grace)
	runtime.Unprivileged = !slices.ContainsFunc(slices.Collect(maps.Values(runtime.Commands)), isPrivate)
	site, err := jobs.Launch(t.Context(), io.Discard, labtest.Prepare(t, o), runtime)
	must.Do(t, err)
	t.Cleanup(func() { labtest.Remove(t, site) })
	return site
}

// isPrivate reports whether an absolute path leads through a file or directory that other users cannot use.
func isPrivate(path string) bool {
	const othersReadAndExecute = 0o005
	for ; filepath.IsAbs(path) && path != "/"; path = filepath.Dir(path) {
		if info, err := os.Stat(path); err != nil || info.Mode()&othersReadAndExecute != othersReadAndExecute {
			return true
		}
	}
	return false
}

// newJob returns a rig with a new job on an existing lab.
func newJob(t testing.TB, site *jobs.Site) *rig {
	t.Helper()
	job, err := site.NewJob()
	must.Do(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("output of the job:\n%s", job.Printed())
		}
	})
	return &rig{t, job, site}
}

// documentedScript returns the first shell script below a heading of the manual's page about jobs.
func documentedScript(t testing.TB, heading string) string {
	t.Helper()
	return scriptOnPage(t, "jobs.md", heading)
}

// scriptOnPage returns the first shell script below a heading of one of the manual's pages.
func scriptOnPage(t testing.TB, name, heading string) string {
	t.Helper()
	page, err := os.ReadFile("../../../docs/" + name)
	must.Do(t, err)
	match := regexp.MustCompile("(?s)\n#+ " + regexp.QuoteMeta(heading) + "\n.*?```sh\n(.*?)```").FindSubmatch(page)
	if match == nil {
		t.Fatalf("%s has no script below the heading %q", name, heading)
	}
	return string(match[1])
}

// releasedScript returns a job script from the manual of a release. The name has the form RELEASE/SCRIPT.
func releasedScript(t testing.TB, name string) string {
	t.Helper()
	script, err := os.ReadFile("testdata/release-" + name + ".sh")
	must.Do(t, err)
	return string(script)
}

// start runs a script on a node.
func (r *rig) start(node, script string) *jobs.Script {
	r.Helper()
	s, err := r.Start(node, script)
	must.Do(r, err)
	return s
}

// launch runs a script on n01, and waits until the job computes on all nodes.
func (r *rig) launch(script string) *jobs.Script {
	r.Helper()
	s := r.start("n01", script)
	must.Do(r, r.AwaitHeld(r.site.Names()...))
	return s
}

// crash crashes a node and returns the time of the crash.
func (r *rig) crash(node string) rules.Time {
	r.Helper()
	at, err := r.site.Crash(node)
	must.Do(r, err)
	return at
}

func (r *rig) until(what string, ok func() bool) {
	r.Helper()
	must.Do(r, r.Until(what, ok))
}

func (r *rig) expectExit(s *jobs.Script, want int) {
	r.Helper()
	code, err := s.ExitCode()
	must.Do(r, err)
	if code != want {
		r.Fatalf("the job script exited with %d instead of %d", code, want)
	}
}

// expectOutput waits until the job's output contains a text.
func (r *rig) expectOutput(text string) {
	r.Helper()
	r.until(fmt.Sprintf("the job prints %q", text), func() bool { return strings.Contains(r.Printed(), text) })
}

// expectRanksEnd waits until no rank of the job runs on any node.
func (r *rig) expectRanksEnd() {
	r.Helper()
	r.until("all ranks have ended", func() bool { return len(r.Events().Of(jobs.Start).Alive()) == 0 })
}

// awaitStart waits until a rank begins to compute after t, and returns that event.
func (r *rig) awaitStart(t rules.Time) jobs.Event {
	r.Helper()
	r.until("the job starts again", func() bool { return len(r.Events().Of(jobs.Start).After(t)) > 0 })
	return r.Events().Of(jobs.Start).After(t)[0]
}

// expectRestart waits until the job computes again after a fault. The argument nodes lists the node of each rank. The
// job must continue from its checkpoint, and each rank of an earlier start must have ended or be paused.
func (r *rig) expectRestart(fault rules.Time, nodes ...string) {
	r.Helper()
	restart := r.awaitStart(fault)
	starts := r.Events().Of(jobs.Start)
	if old := starts[:len(starts)-len(starts.After(fault))].Unpaused(); len(old) > 0 {
		r.Fatalf("the job started again while earlier ranks still ran on %v", old.Nodes())
	}
	r.expectProgress(restart.At, slices.Compact(slices.Clone(nodes))...)
	starts = r.Events().Of(jobs.Start).After(fault)
	if len(starts) != len(nodes) || starts[0].Value != len(nodes) {
		r.Fatalf("expected one start of %d ranks, but got %v", len(nodes), starts)
	}
	if first := r.Events().Of(jobs.Step).After(restart.At)[0]; first.Value != jobs.LastCheckpoint {
		r.Errorf("the job continued at step %d instead of %d", first.Value, jobs.LastCheckpoint)
	}
}

// expectProgress waits until exactly the given nodes have completed a step after t.
func (r *rig) expectProgress(t rules.Time, nodes ...string) {
	r.Helper()
	r.until(fmt.Sprintf("the job computes on %v", nodes), func() bool {
		return slices.Equal(r.Events().Of(jobs.Step).After(t).Nodes(), nodes)
	})
}

// expectResult allows the job to finish, and checks its result and the exit codes of its scripts.
func (r *rig) expectResult(scripts ...*jobs.Script) {
	r.Helper()
	must.Do(r, r.Release())
	for _, s := range scripts {
		r.expectExit(s, 0)
	}
	must.Do(r, r.CheckResult())
}
