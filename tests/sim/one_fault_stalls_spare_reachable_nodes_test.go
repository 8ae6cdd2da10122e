package sim

import (
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// This file checks that a network stall removes only nodes that a quorum could not reach, and no node after the network
// is back (G12).

// TestNetworkStallRemovesNoNode stalls every port at once, so no quorum exists and the checker accepts no removal. No
// deposed leader may give up the slot of its group either.
func TestNetworkStallRemovesNoNode(t *testing.T) {
	for _, sizes := range [][]int{{5}, {3, 3, 3}, {2, 2, 2}, {1, 1, 1}, {1, 2, 5}} {
		stallScenario(t, 2, sizes, func(s scenario) {
			for _, length := range []time.Duration{450 * time.Millisecond, time.Second, 10 * time.Second} {
				for _, m := range s.messagesDuring(func() {
					s.stall(nil, Stall{Scope: ScopeNetwork, Length: length, Skew: s.Interval})
					s.Run(length)
				}) {
					if m.Message.Kind == protocol.MessageLeave {
						t.Fatalf("groups of %v: %s gives up its slot during the stall", sizes, m.by.name)
					}
				}
				s.Run(13 * time.Second)
			}
		})
	}
}

// TestLongStallKeepsTheGeneration checks that the founders leave the seats time to elect a leader after a stall that
// lasted much longer than found_wait. The top level elects slowly here, because its frames return later than TCP, and
// its first prepares are lost for almost as long as the founders wait.
func TestLongStallKeepsTheGeneration(t *testing.T) {
	stallScenario(t, 4, []int{3, 3, 3}, func(s scenario) {
		s.stall(nil, Stall{Scope: ScopeSpine, Length: 20 * time.Second})
		s.Run(19 * time.Second)
		s.Loss = 1
		s.Run(4 * time.Second)
		s.Loss, s.beforeRequest = 0, func(_ *host, f *rules.Frame) {
			if f.Kind == rules.KindPrepare && f.Level == 1 && f.Ballot.Generation() == 1 {
				f.Cluster++
			}
		}
		s.Run(s.FoundWait)
		s.beforeRequest = nil
		s.Run(5 * time.Second)
		if g := s.ledger.head.generation; g != 1 {
			t.Errorf("the top level restarted in generation %d", g)
		}
	})
}

// TestReelectedLeaderKeepsItsGroup cuts a leader off from its members until it has given up the slot of its group. The
// members return before the root has found the group gone, and may elect the same leader again.
func TestReelectedLeaderKeepsItsGroup(t *testing.T) {
	reelected := 0
	stallScenario(t, 8, []int{3, 3, 3}, func(s scenario) {
		s.stall(nil, Stall{Scope: ScopeNetwork, Length: time.Second}) // Higher slots win, now and after the next stall.
		s.Run(4 * time.Second)
		group := (s.leaderOf(1, 0).group + 1) % 3
		leader := s.leaderOf(0, group)
		for _, h := range s.hostsIn(group) {
			if h != leader {
				s.stallLinks(s.intervals(29), h)
			}
		}
		if s.Run(4 * time.Second); s.leaderOf(0, group) == leader {
			reelected++
		}
	})
	if reelected == 0 {
		t.Error("no run elected the same leader again")
	}
}

// TestRoundsWithoutQuorumAreNoEvidenceAgainstHalf stalls three of four members for almost k rounds. One or two of them
// return a round later, so they miss k rounds, but a quorum has missed them for only one.
func TestRoundsWithoutQuorumAreNoEvidenceAgainstHalf(t *testing.T) {
	for _, early := range []int{1, 2} {
		stallScenario(t, 8, []int{5}, func(s scenario) {
			members := s.followers(3)
			s.stallLinks(s.intervals(3.9), members[:early]...)
			s.stallLinks(s.intervals(5.3), members[early:]...)
		})
	}
}

// TestNoRemovalIsProposedDuringANetworkStall stalls one member's link, and the whole network just before that member
// would be removed. The leader is still waiting for a second member that is in doubt.
func TestNoRemovalIsProposedDuringANetworkStall(t *testing.T) {
	stallScenario(t, 4, []int{7}, func(s scenario) {
		members := s.followers(2)
		s.stallLinks(s.intervals(12), members[0])
		s.Run(s.intervals(2))
		s.stallLinks(s.intervals(10), members[1])
		s.Run(s.intervals(3))
		s.stall(nil, Stall{Scope: ScopeNetwork, Length: s.intervals(7)})
	})
}

// TestProbesWithoutQuorumAreNoEvidence stalls the leader and two members, while the other two probe them. The leader
// returns a little more than a round after the election.
func TestProbesWithoutQuorumAreNoEvidence(t *testing.T) {
	stallScenario(t, 6, []int{5}, func(s scenario) {
		s.stallLinks(s.intervals(6), s.followers(4)[2:]...)
		s.stallLinks(s.intervals(7.4), s.leader())
	})
}

// TestOldProbesAreNoEvidence stalls the leader's link, and then the whole network just before the election. All ports
// return at the same time. After the shorter stall, the new leader does not wait for late nodes.
func TestOldProbesAreNoEvidence(t *testing.T) {
	for _, length := range []float64{12, 20} {
		stallScenario(t, 20, []int{4}, func(s scenario) {
			leader := s.leader()
			s.Run(leader.clock.When(leader.tally.DueAt) - s.Now + s.intervals(0.1))
			s.stallLinks(s.intervals(5.5+length), leader)
			s.Run(s.intervals(5.5))
			s.stall(nil, Stall{Scope: ScopeNetwork, Length: s.intervals(length)})
		})
	}
}

// TestPairWaitsForALatePort stalls all ports. One node's port returns a little later than that of its partner, which is
// a quorum by itself and has counted missed rounds throughout.
func TestPairWaitsForALatePort(t *testing.T) {
	stallScenario(t, 6, []int{2, 2, 2}, func(s scenario) {
		s.stall(nil, Stall{Scope: ScopeNetwork, Length: 3 * time.Second})
		for _, h := range s.hosts {
			if h.reg.Slot == 1 {
				s.stallLinks(3*time.Second+s.intervals(3), h)
				break
			}
		}
		s.Run(10 * time.Second)
		if s.Removals > 0 {
			t.Fatalf("seed %d: a node was removed for a port that returned three intervals late", s.Seed)
		}
	})
}

// TestLongStallWhileGroupDoubles stalls the network for 15 s at the moment at which a group of one proposes to admit
// two more nodes.
func TestLongStallWhileGroupDoubles(t *testing.T) {
	o := layout(3, 3, 3)
	o.Class, o.Kernel, o.FoundWait = Stalls, true, 10*time.Second
	s := newScenario(t, o)
	first, late := s.hosts[:7], s.hosts[7:]
	each(first, (*host).powerOn)
	s.agree(first, time.Minute)
	s.Run(5 * time.Second)
	each(late, (*host).powerOn)
	s.until(s.Now+time.Minute, func() bool { return s.hosts[6].tally.New.Len() > 1 })
	s.require("both nodes in one view", s.hosts[6].tally.New.Len() == 3)
	each(s.hosts, func(h *host) { s.changePort(&s.net.stalls.ports[h.id], BothWays, 1) })
	s.net.stalls.end = s.Now + 15*time.Second
	s.Run(15 * time.Second)
	each(s.hosts, func(h *host) { s.changePort(&s.net.stalls.ports[h.id], BothWays, -1) })
	s.outlastStalls()
}

// TestSecondStallBeforeFounderIsBack stalls the switch of one of two founders. Just before it returns, the
// uplink of a group without a founder stalls.
func TestSecondStallBeforeFounderIsBack(t *testing.T) {
	for seed := uint64(1); seed <= 2; seed++ {
		o := layout(3, 3, 3, 3)
		o.Seed, o.Kernel, o.FoundWait, o.Founders, o.Contacts = seed, true, 10*time.Second, 2, 2
		s := startCluster(t, o)
		lacking := uint64(0)
		s.afterStep = func(_ *host, _ *protocol.HostInput, out *protocol.HostOutput) {
			if v := out.View; v != nil && (v.Group(0) == nil || v.Group(3) == nil) {
				lacking = v.Epoch()
			}
		}
		s.stall(s.hostsIn(1)[0], Stall{Scope: ScopeSwitch, Length: 5 * time.Second})
		s.Run(4900 * time.Millisecond)
		s.stall(s.hostsIn(2)[0], Stall{Scope: ScopeUplink, Length: 20 * time.Second})
		s.Run(20 * time.Second)
		s.agree(s.hosts, rejoinWithin)
		if lacking != 0 {
			t.Errorf("seed %d: epoch %d lacks group 0 or 3, which no stall touched", seed, lacking)
		}
	}
}

// TestLeaderOfPairIsNotItsOwnWitness stalls the whole network. The leader of a group of two is a contact, and would
// answer its own TCP probes. It must not remove its healthy partner (G12).
func TestLeaderOfPairIsNotItsOwnWitness(t *testing.T) {
	o := layout(2, 1, 1)
	o.Class, o.Kernel = Stalls, true
	withEachContactForm(t, o, func(s scenario) {
		s.stall(nil, Stall{Scope: ScopeNetwork, Length: 2 * time.Second})
		s.outlastStalls()
	})
}

// TestReelectedLeaderEndsAdmissionOfSuccessor replays stalls in which a node leads its group just long enough to ask a
// new root for the slot. The root needs a report from every group, and that node will never send one.
func TestReelectedLeaderEndsAdmissionOfSuccessor(t *testing.T) {
	for _, seed := range []uint64{78499883289294, 78499883290959} {
		playSeed(t, DrawStalls, seed, nil)
	}
}

// deliverAfterStall stalls the whole network for ten seconds, and then delivers a notice to h.
func (s scenario) deliverAfterStall(h *host, notice *protocol.Message) {
	for _, other := range s.hosts {
		s.isolate(other.id, true)
	}
	s.Run(10 * time.Second)
	s.partition()
	h.inject(notice)
}

// TestDelayedNoticeRemovesNoLaterIncarnation delivers a copy of a notice of removal after its receiver has rejoined,
// at the end of a stall of the whole network.
func TestDelayedNoticeRemovesNoLaterIncarnation(t *testing.T) {
	s := startGroup(t, 5, 3)
	h := s.hosts[4]
	var notice *protocol.Message
	s.afterStep = func(at *host, in *protocol.HostInput, _ *protocol.HostOutput) {
		if m := in.Message; at == h && m != nil && m.Answer != nil && m.Answer.Status == protocol.AnswerRemoved {
			notice = m
		}
	}
	s.partition(h)
	s.Run(time.Second)
	h.stopDaemon() // Otherwise its campaign reveals the removal first.
	s.partition()
	s.Run(time.Second)
	h.contDaemon()
	s.agree(s.hosts, time.Minute)
	s.require("a notice of removal", notice != nil)
	incarnation, rejoined := h.reg.Incarnation, s.Now
	s.deliverAfterStall(h, notice)
	s.Run(5 * time.Second)
	if h.reg.Incarnation != incarnation {
		t.Errorf("%s, which rejoined at %v, was removed after a stall of the whole network", h.name, rejoined)
	}
}

// TestDelayedNoticeOfLaterInstanceRemovesNoMember is like the previous test, but the notice comes from the root and
// concerns a register of the previous instance.
func TestDelayedNoticeOfLaterInstanceRemovesNoMember(t *testing.T) {
	s := startCluster(t, kernelPaced(layout(2, 2, 2, 1)))
	h := s.hosts[6]
	var notice *protocol.Message
	s.afterStep = func(at *host, in *protocol.HostInput, _ *protocol.HostOutput) {
		if m := in.Message; at == h && m != nil && m.Level == 1 && m.Answer != nil && m.Answer.Status == protocol.AnswerRemoved {
			notice = m
		}
	}
	s.partition(h)
	powerCycle(s.except(h)...)
	s.agree(s.except(h), time.Minute)
	s.partition()
	s.agree(s.hosts, time.Minute)
	s.Run(10 * time.Second)
	s.require("a notice of removal", notice != nil)
	place := rules.SeatAt(1)
	if !notice.Seat {
		place = rules.LeaderAt(1)
	}
	before := *h.kernel.Registers[place]
	s.require("the node to have rejoined level 1", before.State == rules.RegisterMember)
	s.deliverAfterStall(h, notice)
	s.Run(s.Interval / 10)
	if h.kernel.Registers[place].Incarnation != before.Incarnation {
		t.Errorf("%s gave up its register of instance %d because of a notice for the previous instance", h.name, before.Instance)
	}
}
