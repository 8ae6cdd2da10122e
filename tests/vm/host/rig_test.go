package host

import (
	"cmp"
	"math"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/cmd/testbridge"
	"rollcall/dataplane/plane"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

const (
	interval = 100 * time.Millisecond
	timeout  = time.Minute // timeout bounds each wait, in the guest's virtual time.

	// ownPriority is the real-time priority of the tests. It is above that of the daemons and the jobs.
	ownPriority = 99
)

// spinArgument makes the test binary a busy job. An emulator runs its empty loop far faster than that of a shell.
const spinArgument = "spin"

func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == spinArgument {
		_ = testbridge.Nice(0).ApplyToProcess() // Any process may lower its priority.
		os.Stdout.Close()
		for range math.MaxInt {
		}
	}
	os.Exit(m.Run())
}

// rig is a running cluster under test.
type rig struct {
	testing.TB
	*cluster.Cluster
	watch *cluster.Watch
}

// start starts a cluster, and waits until all nodes are alive. extra is added to the configuration. If a
// daemon is given, it runs instead of rollcalld.
func start(t testing.TB, nodes int, attach, extra string, daemon ...string) *rig {
	t.Helper()
	must.Suite(t, "guest")
	must.Do(t, testbridge.RoundRobin(ownPriority).ApplyToProcess())
	c, err := cluster.Build(cluster.Options{
		Lab: "host", Nodes: nodes, Interval: interval, Attach: attach, AgentGrace: 4 * time.Second, NoQuarantine: true, Extra: extra,
	})
	must.Do(t, err)
	t.Cleanup(func() { labtest.Remove(t, c) })
	r := &rig{TB: t, Cluster: c, watch: labtest.Watch(t, c)}
	for _, n := range c.Nodes() {
		n.SetBinary(cmp.Or(append(daemon, n.Binary())...))
	}
	must.Do(t, c.Start(c.Names()...))
	r.settled()
	return r
}

// settled waits until all nodes see each other alive in one valid view, and returns that view.
func (r *rig) settled() *publish.Document {
	r.Helper()
	d, err := r.watch.AllAlive(labtest.Within(r, timeout), r.Names()...)
	must.Do(r, err)
	return d
}

// victim returns the leader, or else the last of the other nodes.
func (r *rig) victim(leader bool) string {
	name := r.settled().Leader
	if others := cluster.Without(r.Names(), name); !leader {
		return others[len(others)-1]
	}
	return name
}

// crash disconnects a node. It returns the time until all others have removed it, or false if that takes too long.
func (r *rig) crash(victim string, limit time.Duration) (time.Duration, bool) {
	r.Helper()
	fault := plane.Now()
	must.Do(r, r.Cut(netlab.Closed, victim))
	removal, err := r.watch.Removed(labtest.Within(r, limit), fault, []string{victim}, cluster.Without(r.Names(), victim))
	if err != nil {
		return limit, false
	}
	return removal.Since(removal.Last().At), true
}

// awaitWarning waits until the first node's status has a warning that contains the text.
func (r *rig) awaitWarning(text string) {
	r.Helper()
	for ctx := labtest.Within(r, timeout); ; time.Sleep(interval) {
		s, err := r.Nodes()[0].Client().Status(ctx)
		if err != nil {
			r.Fatalf("wait for the warning %q: %v", text, err)
		}
		if slices.ContainsFunc(s.Warnings, func(w string) bool { return strings.Contains(w, text) }) {
			return
		}
	}
}

// job starts a busy loop with a policy. It runs until stop is called or the test ends.
func (r *rig) job(policy testbridge.Policy) (stop func()) {
	r.Helper()
	c := exec.Command("/proc/self/exe", spinArgument)
	started, err := c.StdoutPipe()
	must.Do(r, err)
	must.Do(r, c.Start())
	stop = func() {
		_ = c.Process.Kill() // The job may have been stopped before.
		_ = c.Wait()
	}
	r.Cleanup(stop)
	_, _ = started.Read(make([]byte, 1)) // The job closes the pipe when it is about to spin.
	must.Do(r, policy.ApplyToPID(c.Process.Pid))
	return stop
}

// withoutThrottling lets real-time threads use the whole CPU until the test ends, as tuned's realtime profile does.
func withoutThrottling(t testing.TB) {
	const path = "/proc/sys/kernel/sched_rt_runtime_us"
	before, err := os.ReadFile(path)
	must.Do(t, err)
	must.Do(t, os.WriteFile(path, []byte("-1"), 0))
	t.Cleanup(func() { must.Do(t, os.WriteFile(path, before, 0)) })
}
