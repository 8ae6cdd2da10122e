package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"rollcall/control"
	"rollcall/view"
)

// TestStoppedRootIsReplacedOnDemand stops the root's daemon while its kernel keeps sending heartbeats. The root must be
// replaced as soon as a group has a change to report, and not earlier. The cluster must not wait until agent_grace ends
// the heartbeats. Members of the root's own group expect the view from it, and ask another node after a second.
func TestStoppedRootIsReplacedOnDemand(t *testing.T) {
	for _, name := range []string{"member", "leader"} {
		t.Run(name, func(t *testing.T) {
			o := multiGroup(5, 4)
			o.Kernel = true
			w := startCluster(t, o)
			root := w.leaderOf(1, 0)
			victim := w.leaderOf(0, (root.group+3)%5)
			within := 14.0 // The limit in intervals is the same as after a crash of the root.
			if name == "member" {
				victim = w.hostsIn(victim.group)[len(w.hostsIn(victim.group))-1]
			}
			epochs := w.Epochs
			root.stopDaemon()
			if w.Run(50 * w.Interval); w.Epochs != epochs {
				t.Errorf("%d epochs were decided although no group had a change to report", w.Epochs-epochs)
			}
			clear(w.ledger.epochs.liveRemoved)
			at := w.Now
			victim.powerOff()
			elsewhere := slices.DeleteFunc(w.except(victim), func(h *host) bool { return h.group == root.group })
			if took := w.awaitRemoval(at, elsewhere); took > within {
				t.Errorf("the view arrived after %.1f intervals, want at most %v", took, within)
			}
			all := slices.DeleteFunc(w.except(victim), func(h *host) bool { return h == root })
			if took := w.awaitRemoval(at, all); took > within+18 {
				t.Errorf("the view reached the root's group after %.1f intervals, want at most %v", took, within+18)
			}
			w.expectNoLiveRemoved("")
			root.contDaemon()
			w.agree(w.except(victim), 20*time.Second)
		})
	}
}

// TestFounderCrashesWhileAnotherIsStopped crashes one founder while the daemon of another is stopped. Both are voters
// and group leaders, and one of them may be the root. The view must arrive in time and keep all live nodes.
func TestFounderCrashesWhileAnotherIsStopped(t *testing.T) {
	for groups := 3; groups <= 5; groups++ {
		for pair := range 9 {
			if pair/3 == pair%3 {
				continue
			}
			o := multiGroup(groups, 4)
			o.Kernel = true
			w := startCluster(t, o)
			away, victim := w.leaderOf(0, uint16(pair/3)), w.leaderOf(0, uint16(pair%3))
			away.stopDaemon()
			w.Run(5 * w.Interval)
			clear(w.ledger.epochs.liveRemoved)
			at := w.Now
			victim.powerOff()
			all := slices.DeleteFunc(w.except(victim), func(h *host) bool { return h == away })
			if took := w.awaitRemoval(at, all); took > 28 {
				t.Errorf("%d groups, leader of group %d stopped, leader of group %d crashed: the view arrived after %.1f intervals",
					groups, away.group, victim.group, took)
			}
			w.expectNoLiveRemoved("%d groups, leader of group %d stopped, leader of group %d crashed: ", groups, away.group, victim.group)
		}
	}
}

// TestGroupOfStoppedRootMakesProgress checks that a member of the root's group is removed and can rejoin while the
// root's daemon is stopped.
func TestGroupOfStoppedRootMakesProgress(t *testing.T) {
	for groups := 2; groups <= 4; groups++ {
		for size := 3; size <= 5; size++ {
			t.Run(fmt.Sprintf("%d groups of %d", groups, size), func(t *testing.T) {
				o := multiGroup(groups, size)
				o.Kernel = true
				w := startCluster(t, o)
				root := w.leaderOf(w.Top, 0)
				group := slices.DeleteFunc(w.hostsIn(root.group), func(h *host) bool { return h == root })
				victim := group[len(group)-1]
				root.stopDaemon()
				w.Run(5 * w.Interval)
				at := w.Now
				victim.powerOff()
				if took := w.awaitRemoval(at, w.except(root, victim)); took > 30 {
					t.Errorf("the view arrived after %.1f intervals", took)
				}
				at = w.Now
				victim.powerOn()
				if !w.within(5*time.Second, func() bool { return allShowSize(w.except(root), len(w.hosts)) }) {
					t.Errorf("the member has not rejoined after %v: %s", w.Now-at, w.Describe())
				}
			})
		}
	}
}

// TestRootResigns gracefully stops the daemon of a root that also leads its group. Other nodes must take over both
// roles promptly, no node may be removed, and all views must be valid again.
func TestRootResigns(t *testing.T) {
	for groups := 2; groups <= 5; groups++ {
		o := multiGroup(groups, 4)
		o.Kernel = true
		w := startCluster(t, o)
		root := w.leaderOf(1, 0)
		clear(w.ledger.epochs.liveRemoved)
		root.command(control.OrderResign, 0)
		w.Run(w.Interval / 2)
		root.killDaemon()
		w.Run(50 * w.Interval)
		if above, below := w.leaderOf(1, 0), w.leaderOf(0, root.group); above == nil || below == nil || above == root || below == root {
			t.Errorf("%d groups: another node leads the cluster: %v, another node leads the group: %v",
				groups, above != nil && above != root, below != nil && below != root)
		}
		for _, h := range w.hosts {
			if !h.hasValidView() && h != root {
				t.Errorf("%d groups: the view of %s is not valid", groups, h.name)
			}
		}
		w.expectNoLiveRemoved("%d groups: ", groups)
	}
}

// TestGroupStaysWhileSuccessorIsUnheard crashes a group leader and then drops all messages for several seconds. The
// group must stay in the view, because the kernels of its other members answer the root's TCP probes.
func TestGroupStaysWhileSuccessorIsUnheard(t *testing.T) {
	for _, interval := range []time.Duration{time.Millisecond, 10 * time.Millisecond} {
		o := multiGroup(4, 4)
		o.Kernel = true
		o.setTiming(interval, interval/20)
		w := startCluster(t, o)
		victim := w.leaderOf(0, (w.leaderOf(1, 0).group+1)%3)
		clear(w.ledger.epochs.liveRemoved)
		victim.powerOff()
		w.MessageLoss = 1
		w.Run(4 * time.Second)
		w.MessageLoss = 0
		w.agree(w.except(victim), 20*time.Second)
		w.expectNoLiveRemoved("%v: ", interval)
	}
}

// TestGroupStaysWhenLeaderReleasesSlot lets a group leader release its slot at level 1, and drops the messages of its
// successor for several seconds. The group must stay in the view.
func TestGroupStaysWhenLeaderReleasesSlot(t *testing.T) {
	for reason, disrupt := range map[string]func(w scenario, leader *host, others []*host){
		"leaves": func(_ scenario, leader *host, _ []*host) { leader.command(control.OrderLeave, 0) },
		"is cut off from its group": func(w scenario, leader *host, others []*host) {
			for _, h := range others {
				w.cut(leader.id, h.id, true)
				w.cut(h.id, leader.id, true)
			}
		},
	} {
		w := startCluster(t, multiGroup(4, 4))
		root := w.leaderOf(1, 0)
		leader := w.leaderOf(0, (root.group+1)%3)
		others := slices.DeleteFunc(w.hostsIn(leader.group), func(h *host) bool { return h == leader })
		each(others, func(h *host) { h.dropMessages = true })
		disrupt(w, leader, others)
		if w.within(8*time.Second, func() bool { return root.daemon.view.Top.Len() < len(w.hosts)-1 }) {
			t.Errorf("the leader %s, and its whole group was removed", reason)
		}
		each(others, func(h *host) { h.dropMessages = false })
		w.agree(w.except(leader), 5*time.Second)
	}
}

// TestRemovalRoundsDoNotDependOnInterval checks that the number of rounds from a crash until every node has the new
// view does not depend on the interval. The messages that distribute the new epoch, and those that replace a leader,
// add a fixed time.
func TestRemovalRoundsDoNotDependOnInterval(t *testing.T) {
	const rpc = 2 * time.Millisecond
	for _, tc := range []struct {
		what   string
		rounds float64
		calls  int // calls is the number of RPCs that replace a leader.
		gone   func(w scenario, group uint16) []*host
	}{
		{"a member", 6.9, 0, func(w scenario, group uint16) []*host {
			return []*host{w.followerIn(group)}
		}},
		{"a group's leader", 7, 3, func(w scenario, group uint16) []*host { return []*host{w.leaderOf(0, group)} }},
		{"the root", 12.5, 2, func(w scenario, _ uint16) []*host { return []*host{w.leaderOf(1, 0)} }},
		{"a group", 11.5, 0, func(w scenario, group uint16) []*host { return w.hostsIn(group) }},
	} {
		for _, interval := range []time.Duration{time.Millisecond, 10 * time.Millisecond} {
			o := multiGroup(3, 3)
			o.Kernel = true
			o.setTiming(interval, rpc)
			w := startCluster(t, o)
			gone := tc.gone(w, (w.leaderOf(1, 0).group+1)%3)
			// Two more RPCs carry the epoch from the root to the groups' leaders, and from there to the members.
			most := time.Duration(tc.rounds*float64(interval)) + time.Duration(tc.calls+2)*rpc
			clear(w.ledger.epochs.liveRemoved)
			each(gone, (*host).powerOff)
			listsGone := func(h *host) bool {
				return slices.ContainsFunc(gone, func(g *host) bool {
					group := h.daemon.view.Group(g.group)
					return group != nil && slices.ContainsFunc(group.Members, func(m view.Identity) bool { return m.Name == g.name })
				})
			}
			if !w.within(most, func() bool { return !slices.ContainsFunc(w.except(gone...), listsGone) }) {
				t.Errorf("%v: crash of %s: the view has not reached all nodes after %v", interval, tc.what, most)
			}
			w.agree(w.except(gone...), 10*time.Second)
			w.expectNoLiveRemoved("%v: crash of %s: ", interval, tc.what)
		}
	}
}

// followerIn returns a host of the group that is not its leader.
func (s scenario) followerIn(group uint16) *host {
	for _, h := range s.hostsIn(group) {
		if h != s.leaderOf(0, group) {
			return h
		}
	}
	return nil
}

// TestCrashRemovesNoLiveNode checks that no view omits a live node after any single crash, even if rounds are much
// shorter than message delays and disk writes.
func TestCrashRemovesNoLiveNode(t *testing.T) {
	runs := uint64(6)
	if *flagSeconds > 0 {
		runs *= uint64(*flagSeconds)
	}
	for s := range runs {
		r := rand.New(rand.NewPCG(s+*flagFrom, 0x6279))
		o := multiGroup(3+r.IntN(2), 3+r.IntN(4))
		o.Seed, o.Kernel = s+*flagFrom, true
		o.setTiming([]time.Duration{time.Millisecond, 10 * time.Millisecond}[r.IntN(2)], time.Duration(1+r.IntN(30))*time.Millisecond)
		o.Jitter = o.Interval / 10
		w := startCluster(t, o)
		for range 2 {
			victim := w.hosts[r.IntN(len(w.hosts))]
			if r.IntN(2) == 0 {
				victim = w.leaderOf(1, 0)
			}
			clear(w.ledger.epochs.liveRemoved)
			victim.powerOff()
			w.agree(w.except(victim), 20*time.Second)
			if w.failure != nil || len(w.ledger.epochs.liveRemoved) > 0 {
				t.Fatalf("seed %d, %+v: %s crashed; live nodes were removed (count by epoch): %v",
					o.Seed, o, victim.name, w.ledger.epochs.liveRemoved)
			}
			victim.powerOn()
			w.agree(w.hosts, 20*time.Second)
			w.Until(20*time.Second, func() bool { return w.seats() == min(len(w.hosts), 7) })
			w.Run(time.Duration(r.IntN(3000)) * time.Millisecond)
			w.agree(w.hosts, 20*time.Second)
		}
	}
}

// TestRootCrashesBeforeSendingView crashes the root after a view is decided, but before any message has delivered its
// group state. The next root must reconstruct the view from the reports of the groups, although the old root's group
// does not have a leader to report for it yet.
func TestRootCrashesBeforeSendingView(t *testing.T) {
	for _, interval := range []time.Duration{time.Millisecond, 10 * time.Millisecond, 100 * time.Millisecond} {
		o := multiGroup(4, 3)
		o.Kernel = true
		o.setTiming(interval, 5*time.Millisecond)
		w := startCluster(t, o)
		root := w.leaderOf(1, 0)
		back := w.followerIn((root.group + 1) % 4)
		back.powerOff()
		w.agree(w.except(back), 20*time.Second)
		clear(w.ledger.epochs.liveRemoved)
		w.afterDecision = func(level uint8, p control.Proposal) {
			if level == 1 && root.up {
				w.After(0, root.powerOff)
			}
		}
		back.powerOn()
		w.within(20*time.Second, func() bool { return !root.up })
		w.agree(w.except(root), 20*time.Second)
		w.expectNoLiveRemoved("%v: ", interval)
	}
}

// TestStoppedDaemonsRemoveNoNode stops random daemons for less than agent_grace. Every node must stay in the cluster
// view because its kernel answers, even if leadership moves meanwhile.
func TestStoppedDaemonsRemoveNoNode(t *testing.T) {
	runs := uint64(12)
	if *flagSeconds > 0 {
		runs *= uint64(*flagSeconds)
	}
	for s := range runs {
		r := rand.New(rand.NewPCG(s, 0x7374616c6c))
		o := multiGroup(2+r.IntN(3), 3+r.IntN(3))
		o.Seed = s
		jitter, interval := r.Float64()*0.2, []time.Duration{10 * time.Millisecond, 100 * time.Millisecond}[r.IntN(2)]
		o.setTiming(interval, interval/20)
		o.Jitter = time.Duration(jitter * float64(interval))
		o.drawPreferences(r)
		w := startCluster(t, o)
		for range 12 {
			h := w.hosts[w.rng.IntN(len(w.hosts))]
			if root := w.leaderOf(1, 0); root != nil && w.rng.IntN(3) == 0 {
				h = root
			}
			h.stopDaemon()
			w.After(time.Duration(1+w.rng.IntN(60))*w.Interval, h.contDaemon)
			w.Run(time.Duration(w.rng.IntN(100)) * w.Interval)
		}
		w.agree(w.hosts, 60*time.Second)
		if w.failure != nil || len(w.ledger.epochs.liveRemoved) > 0 {
			t.Fatalf("seed %d: live nodes were removed (count by epoch): %v", s, w.ledger.epochs.liveRemoved)
		}
	}
}

// TestGroupOutlivesDeafLeaderAtLongInterval makes a group leader stop receiving frames. It keeps sending heartbeats for
// k rounds, so the election starts late. At a long interval that takes more time than the root's fixed timeouts, but
// the rest of the group must stay in the view.
func TestGroupOutlivesDeafLeaderAtLongInterval(t *testing.T) {
	for _, rounds := range []int{5, 10, 20} {
		o := multiGroup(4, 4)
		o.Kernel, o.Rounds = true, rounds
		o.setTiming(3*time.Second, time.Millisecond)
		w := startCluster(t, o)
		victim := w.leaderOf(0, (w.leaderOf(1, 0).group+1)%3)
		root := w.leaderOf(1, 0)
		for _, h := range w.except(victim) {
			w.cut(h.id, victim.id, true)
		}
		if w.within(time.Duration(5*rounds)*w.Interval, func() bool { return root.daemon.view.Top.Len() < len(w.hosts)-1 }) {
			t.Errorf("with %d rounds, the whole group was removed", rounds)
		}
		w.agree(w.except(victim), 20*w.Interval)
	}
}

// TestGroupWithStoppedDaemonsStays stops all daemons of one group. Their kernels answer, and on_stale is "report".
// The group is removed only when it has no quorum left.
func TestGroupWithStoppedDaemonsStays(t *testing.T) {
	for _, sizes := range [][]int{{3, 3, 1}, {3, 3, 3}} {
		o := layout(sizes...)
		o.Kernel = true
		o.setTiming(100*time.Millisecond, time.Millisecond)
		s := startCluster(t, o)
		each(s.hostsIn(2), (*host).stopDaemon)
		began := s.Now
		if s.Until(time.Minute, func() bool { return s.hosts[0].daemon.view.Group(2) == nil }) {
			t.Errorf("groups of %v: group 2 was removed %v after its daemons stopped", sizes, s.Now-began)
		}
		each(s.hostsIn(2)[min(1, sizes[2]-1):], (*host).powerOff)
		s.agree(s.except(s.hostsIn(2)...), 5*time.Second)
	}
}
