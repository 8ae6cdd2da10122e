package sim

import (
	"testing"
	"time"

	"rollcall/control/protocol"
)

// This file checks that a node stays in the view while its kernel answers, directly or through another member (G5).

// TestOneWayCuts cuts one direction between the leader and two members. The leader must reach them through other
// members, so that no node is removed and all leases continue.
func TestOneWayCuts(t *testing.T) {
	for _, inbound := range []bool{false, true} {
		for _, multicast := range []bool{false, true} {
			s := startGroup(t, 8, 3)
			s.Multicast = multicast
			lead := s.leader()
			for _, h := range s.followers(2) {
				if inbound {
					s.cut(lead.id, h.id, true)
				} else {
					s.cut(h.id, lead.id, true)
				}
			}
			for range 600 {
				s.expectNoDecision(0.37)
				for _, h := range s.hosts {
					if !h.reg.Valid(h.Clock()) {
						t.Fatalf("inbound %v, multicast %v: %s has no valid view", inbound, multicast, h.name)
					}
				}
			}
			if s.leader() != lead {
				t.Errorf("inbound %v, multicast %v: leadership moved", inbound, multicast)
			}
		}
	}
}

// TestLossAtOneHost checks that a link which drops a fifth of all frames in each direction for a minute causes no
// removal.
func TestLossAtOneHost(t *testing.T) {
	s := startGroup(t, 16, 3)
	victim := s.followers(1)[0]
	s.setLoss(victim, 0.2)
	s.expectNoDecision(float64(time.Minute / s.Interval))
}

// TestSuccessorProbesOldLeaderIndirectly stops the leader's daemon and cuts one direction between it and its successor.
// The old leader's kernel must answer the successor through other members, so that the leadership moves and no node is
// removed.
func TestSuccessorProbesOldLeaderIndirectly(t *testing.T) {
	for _, inbound := range []bool{false, true} {
		s := startGroup(t, 8, 3)
		old, next, removals := s.leader(), s.successor(), s.removals()
		from, to := next, old
		if inbound {
			from, to = old, next
		}
		s.cut(from.id, to.id, true)
		old.stopDaemon()
		s.expect("leadership moves", func() bool { l := s.leader(); return l != nil && l != old })
		if l := s.leader(); l != next {
			t.Fatalf("inbound %v: %s leads, want %s", inbound, l.name, next.name)
		}
		s.expectNoDecision(100)
		if len(removals()) != 0 || !old.reg.Valid(old.Clock()) {
			t.Errorf("inbound %v: removals %+v; %s has a valid view: %v", inbound, removals(), old.name, old.reg.Valid(old.Clock()))
		}
	}
}

// TestAccusedMemberStaysIfItAnswers checks that a member which a resigning leader reported as failed stays if it
// answers the next leader.
func TestAccusedMemberStaysIfItAnswers(t *testing.T) {
	s := startGroup(t, 6, 3)
	s.Kernel, s.NoRetries = true, true
	lead, cutOff, removals := s.leader(), s.followers(1)[0], s.removals()
	lead.stopDaemon()
	s.cutBoth(lead, cutOff)
	s.expect("the leader's kernel resigns", func() bool { return lead.tally.Away != 0 })
	if b := lead.tally.Failed; b != slotsOf(cutOff) {
		t.Fatalf("fallen: %s", slots(b))
	}
	s.expect("another node leads", func() bool { l := s.leader(); return l != nil && l != lead })
	s.expectNoDecision(50)
	if r := removals(); len(r) != 0 {
		t.Errorf("removals %+v", r)
	}
}

// TestLateJoinRequestRemovesNoNode checks that a member is not removed because of a join request from before its
// reboot, or from another host with the same name.
func TestLateJoinRequestRemovesNoNode(t *testing.T) {
	s := startGroup(t, 5, 3)
	victim, lead := s.followers(1)[0], s.leader()
	m := protocol.Message{Kind: protocol.MessageJoin, Cluster: "sim", From: victim.peer, Keys: victim.reg.Keys}
	m.From.Incarnation = victim.reg.Incarnation
	powerCycle(victim)
	s.expect("the node has rejoined", func() bool { return s.agreed(s.hosts) && victim.reg.Incarnation != m.From.Incarnation })
	namesake := m
	namesake.From.RPC, namesake.From.Incarnation = s.followers(2)[1].peer.RPC, m.From.Incarnation+1<<32
	for _, m := range []protocol.Message{m, namesake} {
		lead.inject(&m)
		s.expectNoDecision(float64(2 * s.Rounds))
	}
}

// The daemon withholds the witnesses' answers if a probe did not leave, so to the protocol no probe is answered at all.
func TestUnsentProbesAreNoEvidence(t *testing.T) {
	o := multiGroup(4, 4)
	o.Kernel = true
	o.setTiming(10*time.Millisecond, time.Millisecond/2)
	s := startCluster(t, o)
	root := s.leaderOf(1, 0)
	root.cannotProbe = true

	leader := s.leaderOf(0, (root.group+1)%3)
	clear(s.ledger.epochs.liveRemoved)
	leader.powerOff()
	s.MessageLoss = 1 // The new leader's messages arrive late.
	s.Run(4 * time.Second)
	s.MessageLoss = 0
	s.agree(s.except(leader), 20*time.Second)
	s.expectNoLiveRemoved("")

	// A dead group must still be removed, although that takes longer.
	dead := append(s.hostsIn((root.group+2)%3), leader)
	each(dead[:len(dead)-1], (*host).powerOff)
	s.agree(s.except(dead...), 20*time.Second)
}

// The following scenarios test, heartbeat by heartbeat, how followers react to a silent leader.

// TestProbesOfEarlierSilenceAreNoEvidence lets a member miss the successor's probes, answer the heartbeat that ends the
// leader's silence, and become unreachable again in a second silence. The successor's daemon is stopped in between. The
// probes from before the answer must not count against the member, so it has several rounds of the new leader to
// return.
func TestProbesOfEarlierSilenceAreNoEvidence(t *testing.T) {
	s := startGroup(t, 6, 3)
	old, successor, removals := s.leader(), s.successor(), s.removals()
	member := s.except(old, successor)[0]
	member.stopDaemon()
	s.isolate(member.id, true)
	old.stopDaemon()
	s.runAfterLastHeartbeat(successor, 5.5) // The successor sends three rounds of probes.

	successor.stopDaemon()
	s.isolate(member.id, false)
	before, last := member.reg.HeartbeatAt, successor.reg.HeartbeatAt
	old.contDaemon()
	s.until(s.Now+2*s.Interval, func() bool {
		return old.tally.Heard[member.reg.Slot].ReplyAt.Since(before) > 0 && member.reg.HeartbeatAt > before && successor.reg.HeartbeatAt > last
	})
	old.stopDaemon()
	s.isolate(member.id, true)
	s.runAfterLastHeartbeat(successor, 6.2)

	successor.contDaemon()
	s.expect("the successor leads", func() bool { return s.leader() == successor })
	s.Run(3 * s.Interval)
	s.isolate(member.id, false)
	s.Run(50 * s.Interval)
	if s.failure != nil || len(removals()) != 0 {
		t.Errorf("%v; removals %+v, although %s answered the last heartbeat", s.failure, removals(), member.name)
	}
}

// TestProbesCountFromSendTime interrupts the successor's daemon between deciding on a round of probes and sending it.
// The old leader has missed the two previous rounds. That it has not yet answered the delayed round when the successor
// is elected must not count against it.
func TestProbesCountFromSendTime(t *testing.T) {
	s := startGroup(t, 6, 3)
	old, successor, removals := s.leader(), s.successor(), s.removals()
	s.isolate(old.id, true)
	old.stopDaemon()
	s.runAfterLastHeartbeat(successor, 4.5)
	s.isolate(old.id, false)
	for _, h := range s.except(old) { // The old leader answers, but slightly later than the other members.
		s.clog(old.id, h.id, 2*s.Interval)
	}
	s.Preempt, s.PreemptMax = 1, time.Nanosecond
	s.until(s.Now+s.Interval, func() bool { return successor.daemon.busy })
	s.Preempt = 0
	successor.starve(successor.clock.When(successor.reg.HeartbeatAt) + s.Interval*61/10 - s.Now)
	s.expect("the successor leads", func() bool { return s.leader() == successor })
	s.Run(50 * s.Interval)
	if s.failure != nil || len(removals()) != 0 {
		t.Errorf("%v; removals %+v, although %s answers", s.failure, removals(), old.name)
	}
}
