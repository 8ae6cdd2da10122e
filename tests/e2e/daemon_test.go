package e2e

import (
	"cmp"
	"maps"
	"slices"
	"syscall"
	"testing"
	"time"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/must"
	"rollcall/view"
	"rollcall/view/publish"
)

// checkMembersUnchanged checks that the members and their incarnations are those of the first view.
func (r *rig) checkMembersUnchanged() {
	r.Helper()
	d := r.agreed(r.Names()...)
	if previous, got := incarnations(r.first), incarnations(d); !maps.Equal(previous, got) || d.Instance != r.first.Instance {
		r.Errorf("the members changed from %v in instance %d to %v in instance %d", previous, r.first.Instance, got, d.Instance)
	}
}

// checkNoRemovals checks that no node has installed a view with a removal since the given time.
func (r *rig) checkNoRemovals(after rules.Time) {
	r.Helper()
	for _, name := range r.Names() {
		for _, e := range installs(r.watch.State(name), after) {
			if len(e.Removed) > 0 {
				r.Errorf("%s installed view %d without %v: %s", name, e.To, e.Removed, e.Why)
			}
		}
	}
}

// TestDaemonStopKeepsNode checks that a node whose daemon is suspended becomes stale but is not removed.
func TestDaemonStopKeepsNode(t *testing.T) { retryOnStall(testAgentStopKeepsNode)(t) }

func testAgentStopKeepsNode(t T) {
	t.Parallel()
	r := startCluster(t, cluster.Options{Nodes: 3, Interval: 50 * time.Millisecond})
	began, victim := plane.Now(), r.members(1)[0]
	r.must(r.Signal(syscall.SIGSTOP, victim))
	others := r.without(victim)
	r.until("the node with the suspended daemon is stale", others, func(s cluster.NodeState) bool {
		return s.View != nil && state(s.View, victim) == "stale"
	})
	for _, name := range others {
		if d := r.watch.State(name).View; d == nil || d.Epoch != r.first.Epoch {
			t.Errorf("%s installed another view: %+v", name, d)
		}
	}
	r.must(r.Signal(syscall.SIGCONT, victim))
	r.until("the node is alive again", others, func(s cluster.NodeState) bool {
		return s.View != nil && state(s.View, victim) == "alive"
	})
	r.checkMembersUnchanged()
	r.checkNoRemovals(began)
}

// TestStaleRemoved checks that with on_stale = "remove", a node whose daemon stays unresponsive is removed, and that it
// rejoins with a new incarnation when the daemon resumes.
func TestStaleRemoved(t *testing.T) { retryOnStall(testStaleRemoved)(t) }

func testStaleRemoved(t T) {
	r := startCluster(t, cluster.Options{Nodes: 4, AgentGrace: time.Second, Extra: `on_stale = "remove"`})
	began, victim := plane.Now(), r.members(1)[0]
	r.must(r.Signal(syscall.SIGSTOP, victim))
	others := r.without(victim)
	r.agreed(others...)
	for _, name := range others {
		for _, e := range installs(r.watch.State(name), began) {
			if len(e.Removed) > 0 &&
				(!slices.Equal(e.Removed, []string{victim}) || e.Evidence != nil && e.Why != "daemon unresponsive for longer than agent_grace") {
				t.Errorf("%s removed %v: %s", name, e.Removed, e.Why)
			}
		}
	}
	r.must(r.Signal(syscall.SIGCONT, victim))
	d := r.agreed(r.Names()...)
	if previous, got := incarnations(r.first)[victim], incarnations(d)[victim]; previous == got {
		t.Errorf("%s rejoined with its old incarnation %s", victim, got)
	}
}

// TestKernelSendsHeartbeats checks that the leader's kernel keeps sending heartbeats while its daemon is suspended, or
// killed and restarted. Within the grace period, neither the membership nor the leader may change.
func TestKernelSendsHeartbeats(t *testing.T) {
	must.Suite(t, "mechanisms") // It covers the kernel's timer, and adopting pinned state.
	t.Parallel()
	for name, c := range map[string]struct {
		halt, resume func(r *rig, name string) error
	}{
		"stopped": {
			func(r *rig, name string) error { return r.Signal(syscall.SIGSTOP, name) },
			func(r *rig, name string) error { return r.Signal(syscall.SIGCONT, name) },
		},
		"killed": {
			func(r *rig, name string) error { return r.Terminate(syscall.SIGKILL, name) },
			func(r *rig, name string) error { return r.Start(name) },
		},
	} {
		t.Run(name, retryOnStall(func(t T) {
			t.Parallel()
			r := startCluster(t, cluster.Options{Nodes: 3, Interval: 50 * time.Millisecond})
			began, leader := plane.Now(), r.first.Leader
			others := r.without(leader)
			r.must(c.halt(r, leader))
			r.until("the leader is stale", others, func(s cluster.NodeState) bool {
				return s.View != nil && state(s.View, leader) == "stale"
			})
			for _, name := range others {
				if d := r.watch.State(name).View; d == nil || !d.Valid || d.Leader != leader || d.Epoch != r.first.Epoch {
					t.Errorf("the view of %s changed while the leader's daemon was down: %+v", name, d)
				}
			}
			r.must(c.resume(r, leader))
			r.until("the leader is alive again", others, func(s cluster.NodeState) bool {
				return s.View != nil && state(s.View, leader) == "alive"
			})
			r.checkMembersUnchanged()
			r.checkNoRemovals(began)
		}))
	}
}

// TestLeaderDaemonStoppedInACrash checks that a suspended leader daemon does not block a removal. Another node must
// take over and remove only the crashed node, and the old leader must follow it when its daemon resumes.
func TestLeaderDaemonStoppedInACrash(t *testing.T) { retryOnStall(testLeaderAgentStoppedInACrash)(t) }

func testLeaderAgentStoppedInACrash(t T) {
	r := sharedCluster(t)
	old, victim := r.first.Leader, r.members(1)[0]
	r.must(r.Signal(syscall.SIGSTOP, old))
	_, err := r.Crash(victim)
	r.must(err)
	r.until("a new leader has removed the crashed node", r.without(old, victim), func(s cluster.NodeState) bool {
		return s.View != nil && s.View.Valid && s.View.Leader != old && incarnations(s.View)[victim] == ""
	})
	r.must(r.Signal(syscall.SIGCONT, old))
	d := r.agreed(r.without(victim)...)
	want := maps.Clone(incarnations(r.first))
	delete(want, victim)
	if got := incarnations(d); !maps.Equal(got, want) {
		t.Errorf("members are %v, want %v", got, want)
	}
	r.reboot(victim)
}

// TestLeaderDaemonStopMovesLeadership checks that a leader whose daemon is suspended beyond the grace period loses
// leadership, and that no node is removed.
func TestLeaderDaemonStopMovesLeadership(t *testing.T) {
	retryOnStall(testLeaderAgentStopMovesLeadership)(t)
}

func testLeaderAgentStopMovesLeadership(t T) {
	t.Parallel()
	r := startCluster(t, cluster.Options{Nodes: 4, AgentGrace: time.Second, Interval: 50 * time.Millisecond})
	began, old := plane.Now(), r.first.Leader
	others := r.without(old)
	r.must(r.Signal(syscall.SIGSTOP, old))
	r.until("another node leads", others, func(s cluster.NodeState) bool {
		return s.View != nil && s.View.Valid && s.View.Leader != old && s.View.Leader != ""
	})
	for _, name := range others {
		if d := r.watch.State(name).View; d == nil || incarnations(d)[old] != incarnations(r.first)[old] {
			t.Errorf("%s removed the old leader: %+v", name, d)
		}
	}
	r.must(r.Signal(syscall.SIGCONT, old))
	r.until("the old leader follows", []string{old}, func(s cluster.NodeState) bool {
		return s.View != nil && s.View.Valid && s.View.Leader != old
	})
	r.checkMembersUnchanged()
	r.checkNoRemovals(began)
}

// TestDaemonRestartAdopts checks that a killed and restarted daemon adopts its pinned state, even at an interval of 1
// ms. No node may be removed or get a new incarnation.
func TestDaemonRestartAdopts(t *testing.T) {
	for name, start := range map[string]func(T) *rig{
		"10ms": sharedCluster,
		"1ms":  func(t T) *rig { return startCluster(t, cluster.Options{Nodes: 5, Interval: time.Millisecond}) },
	} {
		t.Run(name, retryOnStall(func(t T) {
			r := start(t)
			began := plane.Now()
			for _, victim := range []string{r.members(1)[0], r.first.Leader} {
				r.must(r.Terminate(syscall.SIGKILL, victim))
				if victim != r.first.Leader {
					r.waitForDaemonExit(r.first.Leader, victim)
				}
				r.until("the watch notices that the daemon has exited", []string{victim}, func(s cluster.NodeState) bool {
					return s.View == nil && s.Err != nil
				})
				r.must(r.Start(victim))
				r.checkMembersUnchanged()
				n := r.named(victim)
				d, err := n.Client().Status(r.waitContext())
				r.must(err)
				if !d.Adopted || d.Incarnation != incarnations(r.first)[victim] {
					t.Errorf("%s: adopted %v, incarnation %s, was %s", victim, d.Adopted, d.Incarnation, incarnations(r.first)[victim])
				}
			}
			r.must(r.Restart(r.Names()...)) // This is like upgrading all nodes simultaneously.
			r.checkMembersUnchanged()
			r.checkNoRemovals(began)
		}))
	}
}

// TestSocketRestartAdopts checks that a killed and restarted daemon keeps its incarnation with the socket data plane
// too. Otherwise a simultaneous restart of all daemons would be equivalent to a power failure.
func TestSocketRestartAdopts(t *testing.T) {
	t.Parallel()
	forgiving := cluster.Options{Nodes: 3, Attach: "socket", Interval: 500 * time.Millisecond, Rounds: 10}
	r := startCluster(t, forgiving)
	began := plane.Now()
	for _, victims := range [][]string{r.members(2), r.Names()} {
		r.must(r.Respawn(syscall.SIGKILL, victims...))
		r.checkMembersUnchanged()
		for _, victim := range victims {
			if d := r.status(victim); !d.Adopted || d.Incarnation != incarnations(r.first)[victim] {
				t.Errorf("%s: adopted %v, incarnation %s, was %s", victim, d.Adopted, d.Incarnation, incarnations(r.first)[victim])
			}
		}
	}
	r.checkNoRemovals(began)
	r.must(r.Kill(r.Names()...)) // A reboot discards the saved state.
	r.must(r.Boot(r.Names()...))
	if d := r.agreed(r.Names()...); d.Instance == r.first.Instance {
		t.Errorf("the instance is still %d after a power failure", d.Instance)
	}
}

// waitForDaemonExit waits until the leader reports a member as stale. The reason must be that the member's daemon has
// exited, which its kernel reports immediately, and not a timeout. It follows leader changes, which can happen on a
// busy host.
func (r *rig) waitForDaemonExit(leader, member string) {
	r.Helper()
	// Poll, because there is no event for this.
	for ctx := r.waitContext(); leader != member; time.Sleep(10 * time.Millisecond) {
		n := r.named(leader)
		g, err := n.Client().Group(ctx, "")
		r.must(err)
		m := g.Members[slices.IndexFunc(g.Members, func(m publish.GroupEntry) bool { return m.Name == member })]
		switch {
		case g.Role != "leader":
			leader = cmp.Or(g.Leader, leader)
		case m.State != view.Alive:
			if m.State != view.Stale || !m.AgentExited {
				r.Errorf("%s is %v after its daemon was killed; exited: %v, last active %d ms ago", member, m.State, m.AgentExited, m.AgentAgeMS)
			}
			return
		}
	}
}

// TestIdleDaemonsSleep checks that heartbeats do not wake any daemon, except for a leader that uses the thread pacer.
func TestIdleDaemonsSleep(t *testing.T) {
	for _, pacer := range []string{plane.PacerKernel, plane.PacerThread} {
		t.Run(pacer, retryOnStall(func(t T) {
			r := startCluster(t, cluster.Options{Nodes: 4, Interval: 5 * time.Millisecond, Pacer: pacer})
			r.watch.Stop()          // A daemon wakes up to serve a watch.
			time.Sleep(time.Second) // A daemon loads a program shortly after its start, which is not idle work.
			before, after := r.idle(3 * time.Second)
			for _, name := range r.Names() {
				b, a := before[name], after[name]
				wakes, switches, rounds := a.wakes-b.wakes, a.switches-b.switches, a.round-b.round
				t.Logf("%s: %d wake-ups, %d context switches in %d rounds, pacer %s", name, wakes, switches, rounds, a.pacer)
				busy := pacer == plane.PacerThread && name == a.leader
				switch {
				case a.pacer != pacer:
					t.Errorf("%s reports pacer %s", name, a.pacer)
				case rounds == 0:
					t.Errorf("%s processed no heartbeats", name)
				case wakes == 0:
					t.Errorf("%s had no periodic wakeups; check that wakeups are counted", name)
				case wakes > rounds/25: // Allow for periodic work, API requests and late heartbeats.
					t.Errorf("%s was woken %d times in %d rounds", name, wakes, rounds)
				case busy != (switches > rounds): // Each round wakes the pacer thread several times.
					t.Errorf("%s had %d context switches in %d rounds", name, switches, rounds)
				}
			}
		}))
	}
}

// activity holds the counters of a node's daemon.
type activity struct {
	wakes, switches, round uint64
	pacer, leader          string
}

// idle returns the activity of all daemons before and after an idle period.
func (r *rig) idle(span time.Duration) (before, after map[string]activity) {
	r.Helper()
	before = r.activity()
	time.Sleep(span) // The idle period is what the test measures.
	after = r.activity()
	if first := r.Names()[0]; before[first].leader != after[first].leader {
		r.Fatalf("the leadership of an idle cluster moved from %s to %s", before[first].leader, after[first].leader)
	}
	return before, after
}

func (r *rig) activity() map[string]activity {
	all := map[string]activity{}
	for _, n := range r.Nodes() {
		s, err := n.Client().Stats(r.waitContext())
		r.must(err)
		g, err := n.Client().Group(r.waitContext(), "")
		r.must(err)
		d, err := n.Client().Status(r.waitContext())
		r.must(err)
		all[n.Name] = activity{s.Wakes, s.Voluntary + s.Involuntary, g.Round, d.Pacing.Pacer, g.Leader}
	}
	return all
}
