package leader

import (
	"testing"

	"rollcall/control/internal/fixture"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// TestReturningGroupBringsNoOlderView covers a group that an unpublished epoch has removed. The next root receives the
// delayed request and state of a former leader, although the last published epoch contains a later view.
func TestReturningGroupBringsNoOlderView(t *testing.T) {
	n := newRoot(rules.Entry{Slot: 3, Peer: fixture.Peer("b", 6), Below: rules.NewBallot(1, 2, 1)})
	l := &n.lead
	n.Children.Learn(2, view.Compose("story", 2, 1, 0, 1, 7, []*view.Group{fixture.Leaf(3, 1, 4, "b", "c")}))
	n.Children.Adopt(l.Proposal(), l.Roster(), true)
	request := protocol.Message{
		Instance: 2, From: fixture.Peer("a", 5), Standing: &protocol.Standing{Slot: 3, Ballot: rules.NewBallot(1, 1, 0)},
	}
	l.AdmitAbove(n.State, &request, func(protocol.AnswerStatus, string) {})
	l.Slot(3).OfferState(n.State, fixture.Leaf(3, 1, 3, "a", "b", "c"), "a")
	if l.AssignSlots(n.State); !l.InProgress() {
		return
	}
	l.batch.noteHolder(3, n.Now)
	l.proposeJoiners(n.State)
	if g := n.Children.Proposed.Find(0, 3); g != nil && g.Seq < 4 {
		t.Errorf("the next epoch contains view %d of the group, but the last published epoch contained view 4", g.Seq)
	}
}
