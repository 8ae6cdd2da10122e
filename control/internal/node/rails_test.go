package node

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/internal/leader"
	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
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
		r.Seats = append(r.Seats, seat)
	}
	n.Rosters = []member.HeldRoster{member.NewHeldRoster(r)}
	n.ResetLeader(leader.Term{Ballot: rules.NewBallot(1, 1, 0), Roster: r, View: rules.Proposal{New: rules.Of(0, 1, 2)}})
	n.Reg.State, n.Reg.Accepted.Roster, n.Reg.BeatBallot = rules.RegisterMember, r.Version(), rules.NewBallot(1, 1, 1)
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
	n.Reg.BeatRound, n.Reg.BeatRails = 30, [rules.RailsMax]uint64{30, 25}
	if e := n.railEventsAt(10 * time.Second); !isRailEvent(e, protocol.EventRailLost, 1, "b") {
		t.Fatalf("wrong events after five rounds without rail 1: %+v", e)
	}
	n.Reg.BeatRails = [rules.RailsMax]uint64{30, 29}
	if e := n.railEventsAt(12 * time.Second); !isRailEvent(e, protocol.EventRailBack, 1, "b") {
		t.Fatalf("wrong events after rail 1 returned: %+v", e)
	}
	n.Reg.BeatBallot, n.Reg.BeatRails = rules.NewBallot(1, 2, 2), [rules.RailsMax]uint64{30, 0}
	if e := n.railEventsAt(14 * time.Second); e != nil {
		t.Fatalf("unexpected events under a leader that has no rail 1: %+v", e)
	}
	one := newNodeWithRails(1)
	one.Role = member.Follower
	if e := one.railEventsAt(10 * time.Second); e != nil || one.rails != nil {
		t.Fatalf("unexpected events or state on a node with one rail: %+v, %+v", e, one.rails)
	}
}
