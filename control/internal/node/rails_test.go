package node

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/internal/leader"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// newNodeWithRails returns node a with the given number of rails, in a group of three. The roster lists two rails for a
// and b, and one for c.
func newNodeWithRails(rails int) *Node {
	n := New(protocol.Config{Self: rules.Peer{Name: "a", Rails: make([]rules.Endpoint, rails)}, Rounds: 5})
	r := &rules.Roster{}
	for s, name := range []string{"a", "b", "c"} {
		seat := rules.Entry{Slot: uint16(s), Peer: rules.Peer{Name: name, Incarnation: uint64(s + 1), Rails: make([]rules.Endpoint, 2)}}
		if s == 2 {
			seat.Rails = make([]rules.Endpoint, 1)
		}
		r.Entries = append(r.Entries, seat)
	}
	n.Rosters = []member.HeldRoster{member.NewHeldRoster(r)}
	n.ResetLeader(leader.Term{Ballot: rules.NewBallot(1, 1, 0), Roster: r, View: rules.Proposal{New: rules.Of(0, 1, 2)}})
	n.Reg.State, n.Reg.Accepted.Roster, n.Reg.HeartbeatBallot = rules.RegisterMember, r.Version(), rules.NewBallot(1, 1, 1)
	n.Tally = &rules.Tally{Asking: rules.Asking{Ballot: n.Leader.Ballot()}}
	return n
}

// railEventsAt checks the node's rails at the given time, and returns the resulting events.
func (n *Node) railEventsAt(at time.Duration) []protocol.Event {
	n.Now, n.Out = rules.Time(at), protocol.Output{}
	n.watchRails()
	return n.Out.Events
}

func isRailEvent(events []protocol.Event, kind protocol.EventKind, rail uint8, slots ...string) bool {
	return len(events) == 1 && events[0].Kind == kind && events[0].Rail == rail && slices.Equal(events[0].Nodes, slots)
}

// TestLeaderReportsLostRails checks that a leader reports a rail as lost after k rounds without a reply on it. It must
// consider only rails that both ends have, and check at most once a second.
func TestLeaderReportsLostRails(t *testing.T) {
	n := newNodeWithRails(2)
	n.Role = member.Leader
	b, c := &n.Tally.Heard[1], &n.Tally.Heard[2]
	b.Round, b.Rails, b.Entered = 24, [rules.RailsMax]uint64{24, 0}, 20
	c.Round, c.Rails = 24, [rules.RailsMax]uint64{24}
	if e := n.railEventsAt(10 * time.Second); e != nil {
		t.Fatalf("unexpected events four rounds after b joined: %+v", e)
	}
	b.Round, b.Rails[0] = 25, 25
	if e := n.railEventsAt(10*time.Second + railCheckInterval - 1); e != nil {
		t.Fatalf("unexpected events within a second of the last check: %+v", e)
	}
	if e := n.railEventsAt(12 * time.Second); !isRailEvent(e, protocol.EventRailLost, 1, "b") {
		t.Fatalf("wrong events after five rounds without rail 1: %+v", e)
	}
	b.Round, c.Round = 90, 90
	b.Rails, c.Rails = [rules.RailsMax]uint64{85, 90}, [rules.RailsMax]uint64{90}
	events := n.railEventsAt(14 * time.Second)
	if len(events) != 2 || !isRailEvent(events[:1], protocol.EventRailLost, 0, "b") || !isRailEvent(events[1:], protocol.EventRailBack, 1, "b") {
		t.Fatalf("wrong events after rail 1 returned and rail 0 failed: %+v", events)
	}
	n.Leader.Proposal().New = rules.Of(0, 2)
	if e := n.railEventsAt(16 * time.Second); e != nil || n.Status(n.Now, &n.Reg).LostRails != [rules.RailsMax]rules.Bitmap{} {
		t.Fatalf("unexpected events or lost rails after b was removed: %+v, %+v", e, n.rails)
	}
}

// TestFollowerReportsLostRails checks that a follower names the leader whose heartbeats it misses on a rail.
func TestFollowerReportsLostRails(t *testing.T) {
	n := newNodeWithRails(2)
	n.Role = member.Follower
	n.Reg.HeartbeatRound, n.Reg.HeartbeatRails = 30, [rules.RailsMax]uint64{30, 25}
	if e := n.railEventsAt(10 * time.Second); !isRailEvent(e, protocol.EventRailLost, 1, "b") {
		t.Fatalf("wrong events after five rounds without rail 1: %+v", e)
	}
	n.Reg.HeartbeatRound, n.Reg.HeartbeatRails = 50, [rules.RailsMax]uint64{50, 49}
	if e := n.railEventsAt(12 * time.Second); !isRailEvent(e, protocol.EventRailBack, 1, "b") {
		t.Fatalf("wrong events after rail 1 returned: %+v", e)
	}
	n.Reg.HeartbeatBallot, n.Reg.HeartbeatRails = rules.NewBallot(1, 2, 2), [rules.RailsMax]uint64{50, 0}
	if e := n.railEventsAt(14 * time.Second); e != nil {
		t.Fatalf("unexpected events under a leader that has no rail 1: %+v", e)
	}
	one := newNodeWithRails(1)
	one.Role = member.Follower
	if e := one.railEventsAt(10 * time.Second); e != nil || one.rails != nil {
		t.Fatalf("unexpected events or state on a node with one rail: %+v, %+v", e, one.rails)
	}
}

// TestNewMemberInheritsNoLostRail gives the slot of a member with a lost rail to another node between two checks.
func TestNewMemberInheritsNoLostRail(t *testing.T) {
	n := newNodeWithRails(2)
	n.Role = member.Leader
	n.Tally.Heard[1] = rules.Heard{Round: 30, Rails: [rules.RailsMax]uint64{30, 10}}
	if e := n.railEventsAt(10 * time.Second); !isRailEvent(e, protocol.EventRailLost, 1, "b") {
		t.Fatalf("wrong events after 20 rounds without rail 1: %+v", e)
	}
	next := *n.Leader.Roster().At(1)
	next.Name, next.Incarnation = "d", 9
	n.ResetLeader(leader.Term{Ballot: n.Leader.Ballot(), Roster: n.Leader.Roster().With(next), View: *n.Leader.Proposal()})
	n.Tally.Heard[1].Entered = 40
	if e := n.railEventsAt(12 * time.Second); e != nil || !n.rails.lost[1].Empty() {
		t.Errorf("the new member inherits a lost rail; events: %+v", e)
	}
}

// TestNewBallotRestoresNoDeadRail reelects a leader, which resets the rounds in its tally and in all registers.
func TestNewBallotRestoresNoDeadRail(t *testing.T) {
	// A register counts from the round before its first heartbeat of a ballot, which here is round 3.
	for role, reset := range map[member.Role]uint64{member.Leader: 0, member.Follower: 2} {
		n := newNodeWithRails(2)
		n.Role = role
		check := func(round, onSecondRail uint64) []protocol.Event {
			n.Reg.HeartbeatRound, n.Reg.HeartbeatRails = round, [rules.RailsMax]uint64{round, onSecondRail}
			n.Tally.Heard[1] = rules.Heard{Round: round, Rails: n.Reg.HeartbeatRails}
			return n.railEventsAt(n.Now.Since(0) + railCheckInterval)
		}
		if e := check(30, 10); !isRailEvent(e, protocol.EventRailLost, 1, "b") {
			t.Fatalf("%v: wrong events after 20 rounds without rail 1: %+v", role, e)
		}
		n.Reg.HeartbeatBallot = rules.NewBallot(1, 2, 1)
		for round := uint64(3); round < 10; round++ {
			if e := check(round, reset); e != nil {
				t.Fatalf("%v: the dead rail causes events in round %d: %+v", role, round, e)
			}
		}
		if e := check(10, 10); !isRailEvent(e, protocol.EventRailBack, 1, "b") {
			t.Errorf("%v: wrong events after rail 1 returned: %+v", role, e)
		}
	}
}
