package sim

import (
	"fmt"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// This file checks that pings and the frames of other clusters change nothing (G10, G14), and that a node reports a
// duplicate cluster only if one exists.

// TestForeignFramesAndPingsChangeNothing precedes requests of random runs with a ping, and with frames of every kind
// from another cluster (G10, G14).
func TestForeignFramesAndPingsChangeNothing(t *testing.T) {
	for seed := range uint64(4) {
		o, requests := drawVotes(seed), 0
		o.beforeRequest = func(h *host, f *rules.Frame) {
			if requests++; requests%7 != 0 {
				return
			}
			k := h.kernel
			registers, tally, relays, wakes := *h.registers(), *k.Tallies[f.Level], *k.Relays[f.Level], k.Wakes
			for kind := range rules.Kind(9) {
				foreign := *f
				foreign.Kind, foreign.Cluster, foreign.Instance = kind, f.Cluster+1, f.Instance+uint32(requests%2)
				if _, got := k.Serve(h.Clock(), &foreign); got.Reply || got.PassOn {
					t.Fatalf("G10: %s answers a foreign frame of kind %d", h.name, kind)
				}
			}
			ping := rules.NewPing(f.Cluster, f.Key, f.Ballot+1, f.Round+1)
			if _, got := k.Serve(h.Clock(), &ping); !got.Reply {
				t.Fatalf("G14: %s does not answer a ping", h.name)
			}
			if registers != *h.registers() || tally != *k.Tallies[f.Level] || relays != *k.Relays[f.Level] || wakes != k.Wakes {
				t.Fatalf("the state of %s has changed", h.name)
			}
		}
		if r := Run(o, nil); r.Violation != nil || requests == 0 {
			t.Errorf("seed %d, %d requests: %v", seed, requests, r.Violation)
		}
	}
}

// TestForeignHeartbeatsExtendNoLease sends an isolated node heartbeats that differ from its leader's only in the
// cluster (G10).
func TestForeignHeartbeatsExtendNoLease(t *testing.T) {
	s := startGroup(t, 5, 3)
	victim := s.followers(1)[0]
	var last rules.Frame
	s.beforeRequest = func(h *host, f *rules.Frame) {
		if h == victim {
			last = *f
		}
	}
	s.Run(s.intervals(3))
	s.isolate(victim.id, true)
	for i := range uint64(30) {
		s.Run(s.Interval)
		foreign, before := last, *victim.registers()
		foreign.Cluster, foreign.Round = last.Cluster+1, last.Round+i+1
		if _, got := victim.kernel.Serve(victim.Clock(), &foreign); got.Reply || before != *victim.registers() {
			t.Fatalf("foreign heartbeat %d has an effect: %+v", i, got)
		}
	}
	if last.Round == 0 || victim.hasValidView() {
		t.Errorf("the node's last round is %d, and its view is valid: %v", last.Round, victim.hasValidView())
	}
}

// TestPingIsHarmlessWithoutMembership pings nodes that have left, are cut off or have no daemon (G14).
func TestPingIsHarmlessWithoutMembership(t *testing.T) {
	s := startCluster(t, multiGroup(3, 3))
	cluster := s.root().reg.Cluster
	s.isolate(s.root().id, true)
	s.hosts[4].command(protocol.CommandLeave, 0)
	powerCycle(s.hosts[8])
	s.hosts[8].killDaemon()
	for range 50 {
		s.Run(s.Interval)
		for _, h := range s.hosts {
			ping, before := rules.NewPing(cluster, 0, h.reg.Promised+1, h.reg.HeartbeatRound+1), *h.registers()
			if _, got := h.kernel.Serve(h.Clock(), &ping); !got.Reply || got.Wake != 0 || before != *h.registers() {
				t.Fatalf("%s ignores a ping or changes its state: %+v", h.name, got)
			}
		}
	}
}

// twinView returns the body of a duplicate cluster's heartbeat. Its view has the same number and slots as the decided
// view of r, but another digest.
func twinView(r rules.Register) rules.Ask {
	return rules.Ask{
		Seq: r.Committed.Seq, Committed: r.Committed.Seq, Digest: 1, Roster: 1, Epoch: r.Committed.Seq, EpochDigest: 1,
		IntervalUS: r.IntervalUS, Rounds: 5, LeaseUS: r.LeaseUS, UpperUS: rules.NoUpper,
		New: r.Committed.Members, Old: r.Committed.Members, Heard1: r.Committed.Members,
	}
}

// TestHeartbeatOfTwinExtendsNoLease cuts a member off from its own cluster. It then gets the heartbeats of another
// cluster with the same name, key and instance number, whose view has the same number but other nodes.
func TestHeartbeatOfTwinExtendsNoLease(t *testing.T) {
	s := startGroup(t, 5, 3)
	member := s.followers(4)[3]
	s.isolate(member.id, true)
	r := *member.reg
	for round := uint64(1); round <= 100; round++ {
		member.kernel.Serve(member.Clock(), &rules.Frame{
			Kind: rules.KindHeartbeat, Cluster: r.Cluster, Instance: r.Instance, To: rules.ToAll, Ballot: r.Promised + 1<<16, Round: round,
			Ask: twinView(r),
		})
		s.Run(10 * time.Millisecond)
	}
	if s.agree(s.except(member), time.Second); member.reg.Valid(member.Clock()) {
		t.Error("the member was removed from its own cluster, but the twin keeps its lease running")
	}
}

// TestRedirectedNodeBlamesNoOtherCluster re-forms a group without one node, whose slot number goes to the new leader.
// That node then hears the heartbeats, but its requests reach only daemons that cannot decide on them.
func TestRedirectedNodeBlamesNoOtherCluster(t *testing.T) {
	for _, reach := range []string{"no node", "all but the leader", "other groups", "one contact"} {
		t.Run(reach, func(t *testing.T) {
			o := layout(3, 3, 3, 4)
			o.Kernel, o.Multicast = true, true
			s := startCluster(t, o)
			old := s.leaderOf(0, 3)
			rest := without(s.hostsIn(3), old)
			s.isolate(old.id, true)
			each(rest, (*host).powerOff)
			s.Run(15 * time.Second)
			each(rest, (*host).powerOn)
			s.agree(s.except(old), time.Minute)
			next := s.leaderOf(0, 3)
			if next == old || next.reg.Slot != old.reg.Slot {
				t.Fatal("invalid test setup: the slot was not reassigned")
			}
			s.partition()
			for _, h := range s.except(old) {
				s.cut(old.id, h.id, reach == "no node" || h == next ||
					reach == "other groups" && h.group == 3 || reach == "one contact" && h != s.ranked[1])
			}
			s.Run(time.Minute)
			s.partition()
			s.agree(s.hosts, time.Minute)
		})
	}
}

// TestFormerLeaderNamesDuplicate sends a leader the heartbeats of a duplicate cluster whose leader has the same slot.
func TestFormerLeaderNamesDuplicate(t *testing.T) {
	for _, size := range []int{1, 2, 3} {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) {
			o := defaults(1)
			o.Kernel, o.Hosts, o.Founders, o.Contacts = true, size, 1, 1
			s := startGroupWith(t, o)
			leader := s.leader()
			r := *leader.reg
			named := false
			s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
				named = named || h == leader && hasEvent(out, protocol.EventMismatch)
			}
			for round, end := uint64(1), s.Now+time.Minute; s.Now < end && !named; round++ {
				for _, h := range s.hosts {
					h.kernel.Serve(h.Clock(), &rules.Frame{
						Kind: rules.KindHeartbeat, Cluster: r.Cluster, Instance: r.Instance, From: r.Slot, To: rules.ToAll,
						Ballot: r.Promised + 4<<16, Round: round,
						Ask: twinView(r),
					})
					h.Wake()
				}
				s.Run(s.Interval)
				s.takeViolation() // The checkers do not expect a duplicate cluster.
			}
			if !named {
				t.Errorf("no duplicate is named; valid view: %v, status: %q", leader.hasValidView(), leader.status().AwaitingCode)
			}
		})
	}
}
