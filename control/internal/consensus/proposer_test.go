package consensus

import (
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// TestHeardOnceVouched: a leader below the top hears nobody in a slot before it tells of an epoch that holds the view
// before the one that gave it.
func TestHeardOnceVouched(t *testing.T) {
	known := func(generation uint16, seq uint64) *view.Group {
		return &view.Group{Level: 1, Generation: generation, Seq: seq}
	}
	for _, c := range []struct {
		what    string
		top     bool
		vouched *view.Group
		want    rules.Bitmap
	}{
		{"no epoch is known", false, nil, rules.Of(3, 4)},
		{"it is of another generation", false, known(1, 20), rules.Of(3, 4)},
		{"it holds a view from before the lead", false, known(2, 6), rules.Of(3, 4)},
		{"it holds what the lead began with, and slot 3 was given since", false, known(2, 7), rules.Of(3)},
		{"it holds the view without slot 3", false, known(2, 9), rules.Bitmap{}},
		{"the epoch is the view itself", true, nil, rules.Bitmap{}},
	} {
		n := voter(protocol.Config{Level: 1, Self: rules.Peer{Name: "head"}})
		n.Children.IsTop, n.Children.InEpoch = c.top, c.vouched
		n.leadWith(Proposer{
			Ballot: rules.NewBallot(2, 5, 248), StartSeq: 8, View: rules.Proposal{Seq: 10, New: rules.Of(3, 4, 248)},
			Tenures: map[uint16]Tenure{3: {Seq: 10}},
		})
		if got := n.lead.proposer.ReassignedSlots(n.State); got != c.want {
			t.Errorf("%s: %x, want %x", c.what, got, c.want)
		}
	}
}

// TestAnchorMoves: a view is its own anchor once most founders have it on disk. One that is proposed before skips a
// number.
func TestAnchorMoves(t *testing.T) {
	n := leadsWithoutE()
	for _, wrote := range []string{"nobody", "a", "a", "d"} {
		n.lead.proposer.NoteRecorded(n.State, wrote, 6)
		if seq, anchor := n.lead.proposer.nextAnchor(n.State); seq != 8 || anchor != rules.Of(0, 1, 2, 3, 4) {
			t.Errorf("%s wrote view 6: the next is %d, and its anchor %v", wrote, seq, anchor)
		}
	}
	n.lead.proposer.NoteRecorded(n.State, "b", 6)
	if seq, anchor := n.lead.proposer.nextAnchor(n.State); seq != 7 || anchor != rules.Of(0, 1, 2, 3) {
		t.Errorf("two of three founders wrote view 6: the next is %d, and its anchor %v", seq, anchor)
	}
}

// TestAnchorSettles: founders may forget the earlier anchor once a quorum of the voters knows that the view is its own.
func TestAnchorSettles(t *testing.T) {
	n := leadsWithoutE()
	n.lead.proposer.NoteRecorded(n.State, "a", 6)
	n.lead.proposer.NoteRecorded(n.State, "b", 6)
	for i, s := range []uint16{3, 2, 1} {
		if n.lead.proposer.IsAnchorSettled(n.State) {
			t.Errorf("%d of 4 know it: settled", i)
		}
		n.Tally.Members[s].Accepted = n.lead.proposer.View
	}
	if !n.lead.proposer.IsAnchorSettled(n.State) {
		t.Error("3 of 4 know it: not settled")
	}
}

// TestAnnounces: whoever leads the top tells the contacts that are in no slot of its view, four times in FoundWait.
// That all are in it gives it no reason to wake.
func TestAnnounces(t *testing.T) {
	n := voter(protocol.Config{FoundWait: 8 * time.Second, Contacts: []string{"a:7746", "10.0.0.2:7746", "c:7746", "d:7746", "[fd00::5]:7746"}})
	roster := rosterOf("a", "b", "c", "d", "e")
	for i, rpc := range []string{"10.0.0.1:7746", "10.0.0.2:7746", "10.0.0.3:7746", "10.0.0.4:7746", "[fd00::5]:7746"} {
		roster.Seats[i].RPC = rpc
	}
	n.Role, n.Reg.Instance = member.Leader, 3
	n.leadWith(Proposer{View: rules.Proposal{New: rules.Of(0, 1, 2, 4)}, Decided: true, Roster: roster})
	told := func(after time.Duration) (to []string) {
		n.Now, n.Out = n.Now.Add(after), protocol.Output{}
		n.NextStepAt = n.Now.Add(time.Hour)
		n.lead.proposer.Announce(n.State)
		for i := range n.Out.Messages {
			to = append(to, n.Out.Messages[i].To)
		}
		return to
	}
	for _, after := range []time.Duration{0, 2 * time.Second} {
		if to := told(after); !slices.Equal(to, []string{"d:7746"}) {
			t.Errorf("tells %v, want d alone, which is in no view", to)
		}
	}
	if to := told(time.Second); to != nil || n.NextStepAt != n.Now.Add(time.Second) {
		t.Errorf("a second later tells %v, and wakes in %v", to, n.NextStepAt.Since(n.Now))
	}
	n.lead.proposer.View.New.Set(3)
	if to := told(time.Second); to != nil || n.NextStepAt != n.Now.Add(time.Hour) {
		t.Errorf("with all in the view tells %v, and wakes in %v", to, n.NextStepAt.Since(n.Now))
	}
	n.lead.proposer.View.New.Clear(3)
	n.Upper = new(rules.Register)
	if to := told(0); to != nil {
		t.Errorf("a leader that has others above tells %v", to)
	}
}

// TestTurnKey: the leader's next beat is signed with the newest key when every member, those
// of the view before included, said that it holds that very key.
func TestTurnKey(t *testing.T) {
	const old, next = 0x10, 0x21
	both := rules.KeyIDs{old, next}
	for _, c := range []struct {
		name    string
		reg     rules.Register
		members map[uint16]rules.KeyIDs // what they answered
		want    uint8
	}{
		{"all hold it", rules.Register{Keys: both, Newest: 1}, map[uint16]rules.KeyIDs{1: both, 2: both, 3: both}, 1},
		{"one lacks it", rules.Register{Keys: both, Newest: 1}, map[uint16]rules.KeyIDs{1: both, 2: {old}, 3: both}, 0},
		{"one holds another one of that number", rules.Register{Keys: both, Newest: 1}, map[uint16]rules.KeyIDs{1: both, 2: {old, next + 2}, 3: both}, 0},
		{"one did not answer", rules.Register{Keys: both, Newest: 1}, map[uint16]rules.KeyIDs{1: both, 2: both}, 0},
		{"it signs already", rules.Register{Keys: both, Newest: 1, Key: 1}, nil, 1},
		{"the leader's own is withdrawn", rules.Register{Keys: rules.KeyIDs{old}, Newest: 1}, map[uint16]rules.KeyIDs{1: both, 2: both, 3: both}, 0},
		{"the newest has the lower number", rules.Register{Keys: both, Newest: 0, Key: 1}, map[uint16]rules.KeyIDs{1: both, 2: both, 3: both}, 0},
		{"the leader is told of no keys", rules.Register{}, map[uint16]rules.KeyIDs{1: both, 2: both, 3: both}, 0},
		{"the last view removed one that lacks it", rules.Register{Keys: both, Newest: 1}, map[uint16]rules.KeyIDs{1: both, 2: both, 3: {old}}, 1},
	} {
		n := &testNode{State: &member.State{Reg: c.reg, Tally: &rules.Tally{}, Role: member.Leader}}
		n.lead.proposer.View = rules.Proposal{New: rules.Of(0, 1, 2), Old: rules.Of(0, 1, 3)}
		n.lead.proposer.Decided = strings.HasPrefix(c.name, "the last view")
		for slot, keys := range c.members {
			n.Tally.Heard[slot].Answered, n.Tally.Members[slot].Keys = 1, keys
		}
		if got := n.lead.proposer.SigningKey(n.State); got != c.want {
			t.Errorf("%s: signs with %d, want %d", c.name, got, c.want)
		}
	}
}
