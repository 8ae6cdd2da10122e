package sim

import (
	"testing"
	"time"

	"rollcall/control"
)

// stallScenario runs a script once for each seed on a new cluster with groups of the given sizes. The checker in
// check_stalls.go verifies every removal, and all nodes must share one view at the end.
func stallScenario(t *testing.T, seeds uint64, sizes []int, script func(w scenario)) {
	t.Helper()
	for seed := uint64(1); seed <= seeds; seed++ {
		o := layout(sizes...)
		o.Seed, o.Class, o.Kernel, o.Jitter = seed, Stalls, true, o.Latency
		w := newScenario(t, o)
		each(w.hosts, (*host).powerOn)
		w.agree(w.hosts, time.Minute)
		w.Run(5*time.Second + w.upto(w.Interval)) // Wait until all seats are filled.
		script(w)
		if w.outlastStalls(); w.failure != nil {
			t.Fatalf("seed %d: %v", seed, w.takeViolation())
		}
	}
}

// stallLinks stalls the links of some hosts, starting now.
func (s scenario) stallLinks(length time.Duration, hosts ...*host) {
	each(hosts, func(h *host) { s.stall(h, Stall{Scope: ScopeLink, Length: length}) })
}

// intervals converts a number of intervals to a duration.
func (s scenario) intervals(n float64) time.Duration { return time.Duration(n * float64(s.Interval)) }

// TestNetworkStallRemovesNoNode stalls every port at once, so no quorum exists and the checker accepts no removal. No
// deposed leader may give up the slot of its group either.
func TestNetworkStallRemovesNoNode(t *testing.T) {
	for _, sizes := range [][]int{{5}, {3, 3, 3}, {2, 2, 2}, {1, 1, 1}, {1, 2, 5}} {
		stallScenario(t, 2, sizes, func(w scenario) {
			for _, length := range []time.Duration{450 * time.Millisecond, time.Second, 10 * time.Second} {
				for _, m := range w.messagesDuring(func() {
					w.stall(nil, Stall{Scope: ScopeNetwork, Length: length, Skew: w.Interval})
					w.Run(length)
				}) {
					if m.Message.Kind == control.MessageLeave {
						t.Fatalf("groups of %v: %s gives up its slot during the stall", sizes, m.by.name)
					}
				}
				w.Run(13 * time.Second)
			}
		})
	}
}

// TestLongStallKeepsTheGeneration checks that the founders leave the seats time to elect a leader after a stall that
// lasted much longer than found_wait. The top level elects slowly here, because its frames return later than TCP, and
// its first prepares are lost.
func TestLongStallKeepsTheGeneration(t *testing.T) {
	stallScenario(t, 1, []int{3, 3, 3}, func(w scenario) {
		w.stall(nil, Stall{Scope: ScopeSpine, Length: 20 * time.Second})
		w.Run(19 * time.Second)
		w.Loss = 1
		w.Run(4 * time.Second)
		w.Loss, w.beforeRequest = 0, func(_ *host, f *control.Frame) {
			if f.Kind == control.KindPrepare && f.Level == 1 && f.Ballot.Generation() == 1 {
				f.Cluster++
			}
		}
		w.Run(3 * time.Second)
		w.beforeRequest = nil
		w.Run(5 * time.Second)
		if g := w.ledger.head.generation; g != 1 {
			t.Errorf("the top level restarted in generation %d", g)
		}
	})
}

// TestReelectedLeaderKeepsItsGroup cuts a leader off from its members until it has given up the slot of its group. The
// members return before the root has found the group gone, and may elect the same leader again.
func TestReelectedLeaderKeepsItsGroup(t *testing.T) {
	reelected := 0
	stallScenario(t, 8, []int{3, 3, 3}, func(w scenario) {
		w.stall(nil, Stall{Scope: ScopeNetwork, Length: time.Second}) // Higher slots win, now and after the next stall.
		w.Run(4 * time.Second)
		group := (w.leaderOf(1, 0).group + 1) % 3
		leader := w.leaderOf(0, group)
		for _, h := range w.hostsIn(group) {
			if h != leader {
				w.stallLinks(w.intervals(29), h)
			}
		}
		if w.Run(4 * time.Second); w.leaderOf(0, group) == leader {
			reelected++
		}
	})
	if reelected == 0 {
		t.Error("no run elected the same leader again")
	}
}

// TestRoundsWithoutQuorumAreNoEvidence stalls most members for almost k rounds. One of them returns a round later than
// the others, so it misses k rounds, but a quorum has missed it for only one.
func TestRoundsWithoutQuorumAreNoEvidence(t *testing.T) {
	stallScenario(t, 4, []int{5}, func(w scenario) {
		members := w.followers(3)
		w.stallLinks(w.intervals(3.9), members[:2]...)
		w.stallLinks(w.intervals(5.3), members[2])
	})
}

// TestNoRemovalIsProposedDuringANetworkStall stalls one member's link, and the whole network just before that member
// would be removed. The leader is still waiting for a second member that is in doubt.
func TestNoRemovalIsProposedDuringANetworkStall(t *testing.T) {
	stallScenario(t, 4, []int{7}, func(w scenario) {
		members := w.followers(2)
		w.stallLinks(w.intervals(12), members[0])
		w.Run(w.intervals(2))
		w.stallLinks(w.intervals(10), members[1])
		w.Run(w.intervals(3))
		w.stall(nil, Stall{Scope: ScopeNetwork, Length: w.intervals(7)})
	})
}

// TestProbesWithoutQuorumAreNoEvidence stalls the leader and two members, while the other two probe them. The leader
// returns a little more than a round after the election.
func TestProbesWithoutQuorumAreNoEvidence(t *testing.T) {
	stallScenario(t, 6, []int{5}, func(w scenario) {
		w.stallLinks(w.intervals(6), w.followers(4)[2:]...)
		w.stallLinks(w.intervals(7.4), w.leader())
	})
}

// TestOldProbesAreNoEvidence stalls the leader's link, and then the whole network just before the election. All ports
// return at the same time.
func TestOldProbesAreNoEvidence(t *testing.T) {
	stallScenario(t, 20, []int{4}, func(w scenario) {
		leader := w.leader()
		w.Run(leader.clock.When(leader.tally.DueAt) - w.Now + w.intervals(0.1))
		w.stallLinks(w.intervals(25.5), leader)
		w.Run(w.intervals(5.5))
		w.stall(nil, Stall{Scope: ScopeNetwork, Length: w.intervals(20)})
	})
}

// TestPairWaitsForALatePort stalls all ports. One node's port returns a little later than that of its partner, which is
// a quorum by itself and has counted missed rounds throughout.
func TestPairWaitsForALatePort(t *testing.T) {
	stallScenario(t, 6, []int{2, 2, 2}, func(w scenario) {
		w.stall(nil, Stall{Scope: ScopeNetwork, Length: 3 * time.Second})
		for _, h := range w.hosts {
			if h.reg.Slot == 1 {
				w.stallLinks(3*time.Second+w.intervals(3), h)
				break
			}
		}
		w.Run(10 * time.Second)
		if w.Removals > 0 {
			t.Fatalf("seed %d: a node was removed for a port that returned three intervals late", w.Seed)
		}
	})
}

// TestPairRemovesAsFastAsLargerGroups checks that the search for a witness runs while the partner misses its rounds,
// even if the crashed partner was the root.
func TestPairRemovesAsFastAsLargerGroups(t *testing.T) {
	for _, root := range []bool{false, true} {
		w := startCluster(t, layout(2, 2, 2))
		victim := w.hostsIn(1)[1]
		if root {
			w.leaderOf(1, 0).transferRootTo(victim)
			w.Run(2 * time.Second)
			if w.leaderOf(1, 0) != victim || w.leaderOf(0, 1) == victim {
				t.Fatalf("%s is not the root, or leads its group\n%s", victim.name, w.Describe())
			}
		}
		removals, began := w.removals(), w.Now
		victim.powerOff()
		w.Run(2 * time.Second)
		if got := removals(); len(got) != 1 || got[0].at-began > w.intervals(float64(w.Rounds+1)) {
			t.Errorf("the partner was the root: %v; crash at %v, removals %+v, want one within k+1 intervals", root, began, got)
		}
	}
}

// TestPairRemovesRootInEveryPhase crashes a partner that is the root at five points of an interval. A dead root extends
// no lease, so its crash looks like a stall at first.
func TestPairRemovesRootInEveryPhase(t *testing.T) {
	for _, k := range []int{4, 5, 9, 11, 15, 25} {
		var worst time.Duration
		for phase := range 5 {
			o := layout(2, 2, 2)
			o.Kernel, o.Rounds = true, k
			s := startCluster(t, o)
			victim := s.hostsIn(1)[1]
			s.root().transferRootTo(victim)
			s.Run(5*time.Second + s.intervals(float64(phase)/5))
			removals, at := s.removals(), s.Now
			victim.powerOff()
			s.expect("the partner is removed", func() bool { return len(removals()) > 0 })
			worst = max(worst, removals()[0].at-at)
		}
		if limit := k + 1 + (k+7)/8; worst > time.Duration(limit)*100*time.Millisecond {
			t.Errorf("k = %d: the removal took %v, want at most %d intervals", k, worst, limit)
		}
	}
}

// transferRootTo sends the frame by which the root asks another seat to lead.
func (h *host) transferRootTo(next *host) {
	seat := h.kernel.Registers[control.SeatAt(1)]
	h.w.net.send(h, next, control.Frame{
		Kind: control.KindHandOver, Cluster: seat.Cluster, Instance: seat.Instance, Level: 1, Ballot: seat.Promised,
		From: seat.Slot, To: next.kernel.Registers[control.SeatAt(1)].Slot,
	})
}

// TestStallCheckerRejectsUnjustifiedRemovals cuts a node off without recording that as a stall.
func TestStallCheckerRejectsUnjustifiedRemovals(t *testing.T) {
	o := layout(3, 3, 3)
	o.Class = Stalls
	w := startCluster(t, o)
	w.isolate(len(w.hosts)-1, true)
	w.Run(2 * time.Second)
	if v := w.takeViolation(); v == nil || v.Guarantee != "G12" {
		t.Errorf("the checker reported %v, want G12", v)
	}
}

// TestRoundsWithoutQuorumAreNoEvidenceAgainstHalf is TestRoundsWithoutQuorumAreNoEvidence with two late members instead
// of one.
func TestRoundsWithoutQuorumAreNoEvidenceAgainstHalf(t *testing.T) {
	stallScenario(t, 8, []int{5}, func(w scenario) {
		members := w.followers(3)
		w.stallLinks(w.intervals(3.9), members[0])
		w.stallLinks(w.intervals(5.3), members[1:]...)
	})
}

// TestLongStallWhileGroupDoubles stalls the network for 15 s at the moment at which a group of one proposes to admit
// two more nodes.
func TestLongStallWhileGroupDoubles(t *testing.T) {
	o := layout(3, 3, 3)
	o.Class, o.Kernel, o.FoundWait = Stalls, true, 10*time.Second
	w := newScenario(t, o)
	first, late := w.hosts[:7], w.hosts[7:]
	each(first, (*host).powerOn)
	w.agree(first, time.Minute)
	w.Run(5 * time.Second)
	each(late, (*host).powerOn)
	w.until(w.Now+time.Minute, func() bool { return w.hosts[6].tally.New.Len() > 1 })
	if w.hosts[6].tally.New.Len() != 3 {
		t.Fatal("the scenario needs both nodes in one view")
	}
	each(w.hosts, func(h *host) { w.changePort(&w.net.stalls.ports[h.id], BothWays, 1) })
	w.net.stalls.end = w.Now + 15*time.Second
	w.Run(15 * time.Second)
	each(w.hosts, func(h *host) { w.changePort(&w.net.stalls.ports[h.id], BothWays, -1) })
	w.outlastStalls()
}

// TestSecondStallBeforeFounderIsBack stalls the switch of one of two founders. Just before it returns, the
// uplink of a group without a founder stalls.
func TestSecondStallBeforeFounderIsBack(t *testing.T) {
	for seed := uint64(1); seed <= 2; seed++ {
		o := layout(3, 3, 3, 3)
		o.Seed, o.Kernel, o.FoundWait, o.Founders, o.Contacts = seed, true, 10*time.Second, 2, 2
		w := startCluster(t, o)
		lacking := uint64(0)
		w.afterStep = func(_ *host, _ *control.HostInput, out *control.HostOutput) {
			if v := out.View; v != nil && (v.Group(0) == nil || v.Group(3) == nil) {
				lacking = v.Epoch()
			}
		}
		w.stall(w.hostsIn(1)[0], Stall{Scope: ScopeSwitch, Length: 5 * time.Second})
		w.Run(4900 * time.Millisecond)
		w.stall(w.hostsIn(2)[0], Stall{Scope: ScopeUplink, Length: 20 * time.Second})
		w.Run(20 * time.Second)
		w.agree(w.hosts, rejoinWithin)
		if lacking != 0 {
			t.Errorf("seed %d: epoch %d lacks group 0 or 3, which no stall touched", seed, lacking)
		}
	}
}

// TestStallCheckerIgnoresViewOfEarlierGeneration gives a group a last view of one reachable host, which no epoch
// contains. The view before it matters only in the same generation, because a first view has no anchor.
func TestStallCheckerIgnoresViewOfEarlierGeneration(t *testing.T) {
	s := startCluster(t, multiGroup(4, 3))
	l, group := &s.ledger, s.hostsIn(3)
	of := groupOf(group[0].reg)
	top, previous := l.electorateOf(groupKey{of.instance, s.Top, 0}), l.last[of]
	s.reach.latest = group[0].daemon.view
	stall := &period{side: make([]int, len(s.hosts))}
	stall.side[group[1].id], stall.side[group[2].id] = group[1].id, group[2].id
	for later, want := range []bool{true, false} {
		last := *previous
		last.previous, last.seq, last.generation = previous, last.seq+1, last.generation+uint16(later)
		last.proposal.New = control.Of(group[0].reg.Slot)
		l.last[of] = &last
		if got := l.removableGroup(top, of).unreachable(stall); got != want {
			t.Errorf("in generation %d, the checker allows the removal of the group: %v, want %v", last.generation, got, want)
		}
	}
}
