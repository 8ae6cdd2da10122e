package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/control/protocol"
)

// This file checks that a re-formed group admits no removed incarnation (G4).

// startWithLargeGroup returns a cluster and its last group, which has seven hosts and no founder.
func startWithLargeGroup(t *testing.T, seed uint64, multicast bool) (scenario, []*host) {
	o := multiGroup(4, 7)
	o.Seed, o.Kernel, o.Multicast = seed, true, multicast
	s := startCluster(t, o)
	return s, s.hostsIn(3)
}

// TestReformPrefersDecidedViewOfEqualNumber cuts a leader off as it proposes a view. The group removes that leader in a
// view with the same number, and later loses its quorum. All survivors ask the root in time.
func TestReformPrefersDecidedViewOfEqualNumber(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed=", seed+1), func(t *testing.T) {
			s, g := startWithLargeGroup(t, seed+1, false)
			old := s.leaderOf(0, 3)
			rest := without(g, old)
			dead, rest := rest[5], rest[:5]
			dead.powerOff()
			s.onProposal(old, func() { s.partition(old) })
			s.agree(s.except(old, dead), time.Minute)
			s.Run(5 * time.Second)
			if old.reg.Accepted.Seq != rest[4].reg.Committed.Seq {
				t.Fatalf("the scenario needs equal numbers: %d, %d", old.reg.Accepted.Seq, rest[4].reg.Committed.Seq)
			}
			removed := old.reg.Incarnation
			each(rest[:3], (*host).powerOff)
			s.Run(s.intervals(2))
			s.partition()
			s.agree(s.except(dead, rest[0], rest[1], rest[2]), time.Minute)
			if old.reg.Incarnation == removed {
				t.Errorf("G4: the removed incarnation of %s is a member again, in generation %d", old.name, old.reg.Promised.Generation())
			}
		})
	}
}

// TestReformIgnoresNumberOfEarlierGeneration stops one daemon while the rest of its group reboots, so generation 2
// numbers its views from 1. The stopped host's kernel promises that generation, because it hears the multicast
// heartbeats. The daemon resumes when generation 2 has lost its quorum.
func TestReformIgnoresNumberOfEarlierGeneration(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed=", seed+1), func(t *testing.T) {
			s, g := startWithLargeGroup(t, seed+1, true)
			stale, rest := g[6], g[:6]
			for _, h := range g[3:6] { // Advance the number of the view.
				h.powerOff()
				s.agree(s.except(h), time.Minute)
				h.powerOn()
				s.agree(s.hosts, time.Minute)
			}
			removed := stale.reg.Incarnation
			stale.stopDaemon()
			each(rest, (*host).powerOff)
			s.agree(s.except(g...), time.Minute)
			each(rest, (*host).powerOn)
			s.agree(s.except(stale), time.Minute)
			s.Run(5 * time.Second)
			each(rest[:4], (*host).powerOff)
			s.Run(s.intervals(2))
			restartDaemons(stale)
			s.agree(s.except(rest[:4]...), time.Minute)
			if stale.reg.Incarnation == removed {
				t.Errorf("G4: the incarnation of %s from generation 1 is a member again, in generation %d",
					stale.name, stale.reg.Promised.Generation())
			}
		})
	}
}

// TestRemovedNodeDoesNotReformItsGroup reconnects a removed node as its group loses its quorum. That node is already
// asking the root, whereas the survivors begin later. If it asks last instead, it reports the ballot that its own
// candidacy has raised, as the released daemons do.
func TestRemovedNodeDoesNotReformItsGroup(t *testing.T) {
	t.Run("asks first", func(t *testing.T) { reformBesideRemovedNode(t, false, false) })
	t.Run("asks last", func(t *testing.T) { reformBesideRemovedNode(t, true, false) })
	t.Run("released daemon", func(t *testing.T) { reformBesideRemovedNode(t, true, true) })
}

func reformBesideRemovedNode(t *testing.T, asksLast, released bool) {
	s, g := startWithLargeGroup(t, 1, false)
	leader, root := s.leaderOf(0, 3), s.leaderOf(1, 0)
	rest := without(g, leader)
	old, rest := rest[0], rest[1:]
	s.cutOff(old)
	s.Run(5 * time.Second)
	var delayed []protocol.Envelope
	s.afterStep = func(h *host, in *protocol.HostInput, out *protocol.HostOutput) {
		for i := range out.Messages {
			m := &out.Messages[i].Message
			if released && h == old && m.Kind == protocol.MessageJoin && m.Level == 0 && m.Standing != nil && m.Standing.Ballot != 0 {
				m.Standing.Ballot = h.reg.Promised
			}
		}
		if h == old && asksLast {
			delayed, out.Messages = append(delayed, out.Messages...), nil
		}
		if m := in.Message; asksLast && h == root && m != nil && m.Kind == protocol.MessageJoin && m.Level == 0 {
			asksLast = false
			s.After(s.Interval, func() {
				for i := range delayed {
					old.SendMessage(&delayed[i])
				}
			})
		}
	}
	removed, dead := old.reg.Incarnation, []*host{leader, rest[0], rest[1], rest[2]}
	each(dead, (*host).powerOff)
	s.Run(s.intervals(2))
	s.partition()
	for _, h := range rest {
		s.cutBoth(old, h)
	}
	s.within(time.Minute, func() bool { return max(old.reg.Promised, rest[3].reg.Promised, rest[4].reg.Promised).Generation() > 1 })
	s.partition()
	s.agree(s.except(dead...), time.Minute)
	s.expectOtherIncarnation(old, removed)
}

// TestLoneRemovedNodeGetsNewIncarnation reconnects a removed node after the rest of its group has lost power. Only the
// root knows of the removal, and no other node can form the group.
func TestLoneRemovedNodeGetsNewIncarnation(t *testing.T) {
	s, g := startWithLargeGroup(t, 1, false)
	old := without(g, s.leaderOf(0, 3))[0]
	s.cutOff(old)
	removed, dead := old.reg.Incarnation, without(g, old)
	each(dead, (*host).powerOff)
	s.agree(s.except(g...), time.Minute)
	s.partition()
	s.agree(s.except(dead...), time.Minute)
	s.expectOtherIncarnation(old, removed)
}

// TestRemovedNodeHearsFirstView reconnects a removed node while the first view of its re-formed group is
// undecided, because the other survivors have no frames. The node hears that view by multicast. The appointee then
// fails, and the root appoints the removed node.
func TestRemovedNodeHearsFirstView(t *testing.T) {
	o := layout(2, 2, 2, 9)
	o.Founders, o.Contacts, o.Kernel, o.Multicast, o.FoundWait = 3, 3, true, true, 10*time.Second
	s := startCluster(t, o)
	leader := s.leaderOf(0, 3)
	rest := without(s.hostsIn(3), leader)
	old, dead, survivors := rest[7], append([]*host{leader}, rest[:4]...), rest[4:7]
	s.cutOff(old) // The root and all other nodes know of the removal.
	s.Run(5 * time.Second)
	removed := old.reg.Incarnation
	each(dead, (*host).powerOff)
	var appointee *host
	s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		if appointee == nil && h.group == 3 && hasEvent(out, protocol.EventBootstrapped) {
			appointee = h
			s.dropFrames(without(survivors, h), false)
			s.partition()
		}
	}
	if !s.within(time.Minute, func() bool { return old.reg.Accepted.Ballot.Generation() > 1 }) {
		t.Fatal("the removed node has not accepted the first view")
	}
	appointee.powerOff()
	s.agree(s.except(slices.Concat(dead, survivors)...), time.Minute)
	s.expectOtherIncarnation(old, removed)
}
