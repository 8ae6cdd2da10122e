package e2e

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"rollcall/cmd/testbridge"
	"rollcall/control/rules"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/lab/stalls"
	"rollcall/tests/must"
	"rollcall/view"
	"rollcall/view/publish"
)

// waitTimeout limits how long a test waits for an expected event.
const waitTimeout = 60 * time.Second

// manyRemovals is the quarantine limit for a cluster in which tests remove the same node repeatedly. No test reaches
// the limit, but a node that returns must still pass its probation.
const manyRemovals = 100

// setupErr explains why this host cannot run clusters.
var setupErr error

func TestMain(m *testing.M) {
	becomeOldKernel()
	// Parallel tests spend most of their time waiting.
	if err := flag.Set("test.parallel", "4"); err != nil {
		panic(err)
	}
	flag.Parse()
	labtest.Main(func() int { return runTests(m) })
}

func runTests(m *testing.M) int {
	if os.Geteuid() != 0 {
		setupErr = errors.New("root is required to create network namespaces and load BPF programs")
		return m.Run()
	}
	err := labtest.Compile()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	undo := func() error { return nil }
	if flag.Lookup("test.bench").Value.String() == "" { // Benchmarks keep the time slice that users have.
		undo, err = cluster.ShortenTimeslice()
	}
	if setupErr = err; setupErr != nil {
		return m.Run()
	}
	defer func() {
		if err := undo(); err != nil {
			fmt.Fprintln(os.Stderr, err)
		}
	}()
	setupErr = netlab.MountBPF()
	recorder = stalls.Record()
	defer recorder.Stop()
	code := m.Run()
	if shared == nil {
		return code
	}
	shared.watch.Stop()
	if err := shared.Down(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return code
}

// rig is a cluster under test.
type rig struct {
	T
	*cluster.Cluster
	watch *cluster.Watch
	first *publish.Document // first is the view on which all nodes agreed when the test started.
}

// shared is the cluster that tests share, or nil if it has not been started.
var shared *rig

const (
	sharedNodes = 9 // A majority of five remains when four nodes crash.
	// This is short because a test waits several times as long to show that no bootstrap happens.
	sharedFoundWait = 500 * time.Millisecond
)

// sharedCluster returns the shared cluster once all nodes agree and are alive. The test must leave it in that state. If
// the test fails, the cluster is removed and the next test gets a new one.
func sharedCluster(t T) *rig {
	t.Helper()
	if shared == nil {
		shared = newRig(t, cluster.Options{Nodes: sharedNodes, FoundWait: sharedFoundWait, Quarantine: manyRemovals})
		shared.must(shared.Start(shared.Names()...))
	}
	labtest.FailOnRace(t)
	r := &rig{T: t, Cluster: shared.Cluster, watch: shared.watch}
	watchStalls(t, r)
	t.Cleanup(func() {
		if t.Failed() {
			shared = nil
			r.cleanup()
		}
	})
	var err error
	r.first, err = r.watch.AllAlive(r.waitContext(), r.Names()...)
	r.must(err)
	watchStalls(t, r) // The first view includes the effects of earlier stalls.
	r.waitForAnchor(r.first)
	return r
}

// waitForAnchor waits until a founder has recorded the voters on disk as the anchor. Until then the group cannot shrink
// below half of the previous view, and some tests crash a majority of the founders simultaneously.
func (r *rig) waitForAnchor(d *publish.Document) {
	r.Helper()
	r.waitForAnchorOn(r.Names()[0], d)
}

// waitForAnchorOn is like waitForAnchor for the named founder.
func (r *rig) waitForAnchorOn(name string, d *publish.Document) {
	r.Helper()
	founder := r.named(name)
	for ctx := r.waitContext(); ; time.Sleep(10 * time.Millisecond) { // Poll, because there is no event for this.
		record, err := testbridge.LoadRecord(filepath.Join(founder.Dir, "state"))
		r.must(err)
		var recorded []string
		for _, v := range record.Voters {
			recorded = append(recorded, v.Name)
		}
		if slices.Sort(recorded); record.Instance == d.Instance && record.Settled && slices.Equal(recorded, r.voters(d)) {
			return
		}
		r.must(context.Cause(ctx))
	}
}

// voters returns the sorted names of the top level's voters: the seats, or the members if there is only one group.
func (r *rig) voters(d *publish.Document) (names []string) {
	seats, _ := r.seats()
	if len(seats) > 0 {
		return slices.Sorted(maps.Values(seats))
	}
	for _, m := range d.Members {
		if !m.State.Removed() && m.State != view.Left {
			names = append(names, m.Name)
		}
	}
	return slices.Sorted(slices.Values(names))
}

// startCluster starts a cluster and waits until all nodes agree. The cluster is removed when the test ends.
func startCluster(t T, o cluster.Options) *rig {
	t.Helper()
	r := build(t, o)
	r.startAll()
	return r
}

// build creates a cluster without starting any daemon. The cluster is removed when the test ends.
func build(t T, o cluster.Options) *rig {
	t.Helper()
	r := newRig(t, o)
	t.Cleanup(r.cleanup)
	return r
}

// newRig is like build, but the caller must remove the cluster.
func newRig(t T, o cluster.Options) *rig {
	t.Helper()
	must.Need(t, "needs root and the lab", setupErr)
	c, err := cluster.Build(labtest.Prepare(t, o))
	must.Do(t, err)
	r := &rig{T: t, Cluster: c}
	if r.watch, err = c.Watch(c.Names()...); err != nil {
		t.Fatal(errors.Join(err, c.Down()))
	}
	watchStalls(t, r)
	return r
}

// starting limits how many clusters start simultaneously. Daemons load their BPF programs at real-time priority, which
// delays the daemons of all other clusters.
var starting = make(chan struct{}, 2)

// startAll starts all daemons and waits until they agree on the first view.
func (r *rig) startAll() {
	r.Helper()
	starting <- struct{}{}
	defer func() { <-starting }()
	r.must(r.Start(r.Names()...))
	r.first = r.agreed(r.Names()...)
	watchStalls(r.T, r) // The first view includes the effects of earlier stalls.
}

// named returns the node with the given name.
func (r *rig) named(name string) *cluster.Node {
	r.Helper()
	n, err := r.Node(name)
	r.must(err)
	return n
}

// cleanup removes the cluster.
func (r *rig) cleanup() {
	r.watch.Stop()
	labtest.Remove(r, r.Cluster)
}

// waitContext returns a context with the timeout for one wait.
func (r *rig) waitContext() context.Context { return labtest.Within(r, waitTimeout) }

func (r *rig) must(err error) {
	r.Helper()
	must.Do(r, err)
}

// agreed waits until the named nodes share a valid view in which they are the only members.
func (r *rig) agreed(names ...string) *publish.Document {
	r.Helper()
	d, err := r.watch.Agreed(r.waitContext(), names...)
	r.must(err)
	r.noteRemoval(r.ChangedAt(), r.without(names...))
	return d
}

// waitForSeats waits until the top-level seats are stable and all nodes have installed the epoch that assigns them. The
// second step is needed because a node learns that it has lost a seat before the other nodes do.
func (r *rig) waitForSeats() {
	r.Helper()
	r.must(r.WaitForSeats(r.waitContext()))
	var newest uint64
	for _, name := range r.Names() {
		newest = max(newest, r.status(name).Epoch)
	}
	r.must(r.watch.UntilAll(r.waitContext(), "all nodes have the epoch that assigns the seats", r.Names(),
		func(states map[string]cluster.NodeState) bool {
			return cluster.Agree(states, r.Names()) && states[r.Names()[0]].View.Epoch >= newest
		}))
}

// until waits until a condition holds on each of the named nodes.
func (r *rig) until(what string, names []string, ok func(cluster.NodeState) bool) {
	r.Helper()
	r.must(r.watch.Until(r.waitContext(), what, names, func(_ string, s cluster.NodeState) bool { return ok(s) }))
}

// await polls until a condition holds.
func (r *rig) await(what string, ok func() bool) {
	r.Helper()
	for ctx := r.waitContext(); !ok(); time.Sleep(20 * time.Millisecond) {
		if ctx.Err() != nil {
			r.Fatalf("timed out waiting until %s", what)
		}
	}
}

// without returns the names of all nodes except the given ones.
func (r *rig) without(some ...string) []string { return cluster.Without(r.Names(), some...) }

// members returns the last n nodes other than the first view's leader.
func (r *rig) members(n int) []string {
	names := r.without(r.first.Leader)
	return names[len(names)-n:]
}

// reboot boots crashed nodes and waits until all nodes agree.
func (r *rig) reboot(names ...string) {
	r.Helper()
	r.must(r.Clear(names...))
	r.must(r.Boot(names...))
	r.agreed(r.Names()...)
}

// removed waits until all other nodes have removed the crashed nodes, and returns the details.
func (r *rig) removed(fault rules.Time, crashed ...string) *cluster.Removal {
	r.Helper()
	removal, err := r.watch.Removed(r.waitContext(), fault, crashed, r.without(crashed...))
	r.must(err)
	r.noteRemoval(fault, crashed)
	return removal
}

// crashOne crashes a node and checks that only that node is removed. Both the leader's event and the captured frames
// must show the given number of rounds.
func (r *rig) crashOne(victim string, rounds int) *cluster.Removal {
	r.Helper()
	frames, err := r.Record()
	r.must(err)
	fault, err := r.Crash(victim)
	r.must(err)
	removal := r.removed(fault, victim)
	r.must(frames.Stop())
	e := &removal.Record
	if !slices.Equal(e.Removed, []string{victim}) || len(e.Joined) > 0 {
		r.Errorf("removed %v, joined %v; want just %s removed", e.Removed, e.Joined, victim)
	}
	if e.RoundsUsed != rounds {
		r.Errorf("the event reports %d rounds, want %d: %+v", e.RoundsUsed, rounds, *e)
	}
	if x := frames.Exchange(e.Ballot, e.To); x.Rounds != rounds {
		r.Errorf("captured %d rounds (%v), want %d", x.Rounds, x, rounds)
	}
	if e.VerdictNS < uint64(fault) || e.CommitNS < e.VerdictNS || uint64(removal.First().At) < e.CommitNS {
		r.Errorf("times out of order: fault %d, then %+v", fault, *e)
	}
	for _, name := range r.without(victim) {
		own := installs(r.watch.State(name), fault)[0]
		if !slices.Equal(own.Evidence, e.Evidence) || own.RoundsUsed != rounds || own.CommitNS != e.CommitNS {
			r.Errorf("the event of %s differs from the leader's:\n%+v\n%+v", name, own, *e)
		}
	}
	r.agreed(r.without(victim)...)
	return removal
}

// installs returns the events for the views that a node installed after the given time.
func installs(s cluster.NodeState, after rules.Time) []publish.EventDocument {
	return slices.DeleteFunc(slices.Clone(s.Events), func(e publish.EventDocument) bool {
		return e.Kind != "installed" || rules.Time(e.InstallNS) <= after
	})
}

// incarnations returns the incarnation of each member of a view.
func incarnations(d *publish.Document) map[string]string {
	m := map[string]string{}
	for _, n := range d.Members {
		if n.Incarnation != "" {
			m[n.Name] = n.Incarnation
		}
	}
	return m
}

// state returns the state of a node in a view. The view is nil until a restarted daemon has sent its first one.
func state(d *publish.Document, name string) string {
	if d == nil {
		return "no view"
	}
	for _, m := range d.Members {
		if m.Name == name {
			return m.State.String()
		}
	}
	return "not listed"
}

// rollcall runs the CLI against a node's daemon and returns its output and exit code.
func (r *rig) rollcall(n *cluster.Node, args ...string) (string, int) {
	r.Helper()
	out, err := exec.CommandContext(r.waitContext(), labtest.Command("rollcall"),
		append([]string{"--socket", n.Socket()}, args...)...).Output()
	if exit := (*exec.ExitError)(nil); err != nil && !errors.As(err, &exit) {
		r.Fatal(err)
	} else if err != nil {
		r.Logf("%s: rollcall %v exited with %d: %s", n.Name, args, exit.ExitCode(), exit.Stderr)
		return string(out), exit.ExitCode()
	}
	return string(out), 0
}
