package node

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

// railed is a node with a number of rails, in a group of three whose slot 2 has one rail more than the others.
func railed(rails int) *Node {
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
	n.Leader.Proposer.Roster, n.Leader.Proposer.Ballot, n.Leader.Proposer.View.New = r, rules.NewBallot(1, 1, 0), rules.Of(0, 1, 2)
	n.Reg.State, n.Reg.Accepted.Roster, n.Reg.BeatBallot = rules.RegisterMember, r.Version(), rules.NewBallot(1, 1, 1)
	n.Tally = &rules.Tally{Asking: rules.Asking{Ballot: n.Leader.Proposer.Ballot}}
	return n
}

// tells lets a node look at its rails at a time, and returns what it says.
func (n *Node) tells(at time.Duration) []protocol.Event {
	n.Now, n.Out = rules.Time(at), protocol.Output{}
	n.watchRails()
	return n.Out.Events
}

func isAbout(events []protocol.Event, kind protocol.EventKind, rail uint8, who ...string) bool {
	return len(events) == 1 && events[0].Kind == kind && events[0].Rail == rail && slices.Equal(events[0].Nodes, who)
}

// TestLeaderTellsOfLostRails: by rounds, of rails that both ends have, at most once a second.
func TestLeaderTellsOfLostRails(t *testing.T) {
	n := railed(2)
	n.Role = member.Leader
	b, c := &n.Tally.Heard[1], &n.Tally.Heard[2]
	b.Round, b.Rails, b.Entered = 24, [rules.RailsMax]uint64{24, 0}, 20
	c.Round, c.Rails = 24, [rules.RailsMax]uint64{24}
	if e := n.tells(10 * time.Second); e != nil {
		t.Fatalf("four rounds after b came: %+v", e)
	}
	b.Round, b.Rails[0] = 25, 25
	if e := n.tells(10*time.Second + judgeRails - 1); e != nil {
		t.Fatalf("too soon after the last look: %+v", e)
	}
	if e := n.tells(12 * time.Second); !isAbout(e, protocol.EventRailLost, 1, "b") {
		t.Fatalf("five rounds without rail 1: %+v", e)
	}
	b.Round, c.Round = 90, 90
	b.Rails, c.Rails = [rules.RailsMax]uint64{85, 90}, [rules.RailsMax]uint64{90}
	events := n.tells(14 * time.Second)
	if len(events) != 2 || !isAbout(events[:1], protocol.EventRailLost, 0, "b") || !isAbout(events[1:], protocol.EventRailBack, 1, "b") {
		t.Fatalf("the other rail instead: %+v", events)
	}
	n.Leader.Proposer.View.New = rules.Of(0, 2)
	if e := n.tells(16 * time.Second); e != nil || n.Status(n.Now, &n.Reg).LostRails != [rules.RailsMax]rules.Bitmap{} {
		t.Fatalf("b is no member any more: %+v, %+v", e, n.rails)
	}
}

// TestMemberTellsOfLostRails: of its own, by the leader's beats.
func TestMemberTellsOfLostRails(t *testing.T) {
	n := railed(2)
	n.Role = member.Follower
	n.Reg.BeatRound, n.Reg.BeatRails = 30, [rules.RailsMax]uint64{30, 25}
	if e := n.tells(10 * time.Second); !isAbout(e, protocol.EventRailLost, 1, "a") {
		t.Fatalf("five rounds without rail 1: %+v", e)
	}
	n.Reg.BeatRails = [rules.RailsMax]uint64{30, 29}
	if e := n.tells(12 * time.Second); !isAbout(e, protocol.EventRailBack, 1, "a") {
		t.Fatalf("rail 1 again: %+v", e)
	}
	n.Reg.BeatBallot, n.Reg.BeatRails = rules.NewBallot(1, 2, 2), [rules.RailsMax]uint64{30, 0}
	if e := n.tells(14 * time.Second); e != nil {
		t.Fatalf("a leader without rail 1 led: %+v", e)
	}
	one := railed(1)
	one.Role = member.Follower
	if e := one.tells(10 * time.Second); e != nil || one.rails != nil {
		t.Fatalf("a node with one rail: %+v, %+v", e, one.rails)
	}
}
