package sim

import (
	"fmt"
	"testing"
	"time"

	"rollcall/control"
)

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
			s.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
				named = named || h == leader && hasEvent(out, control.EventMismatch)
			}
			for round, end := uint64(1), s.Now+time.Minute; s.Now < end && !named; round++ {
				for _, h := range s.hosts {
					h.kernel.Serve(h.Clock(), &control.Frame{
						Kind: control.KindBeat, Cluster: r.Cluster, Instance: r.Instance, From: r.Slot, To: control.ToAll,
						Ballot: r.Promised + 4<<16, Round: round,
						Ask: control.Ask{
							Seq: r.Committed.Seq, Committed: r.Committed.Seq, Digest: 1, Roster: 1, Epoch: r.Committed.Seq, EpochDigest: 1,
							IntervalUS: r.IntervalUS, Rounds: 5, LeaseUS: r.LeaseUS, UpperUS: control.NoUpper,
							New: r.Committed.Members, Old: r.Committed.Members, Heard1: r.Committed.Members,
						},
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
