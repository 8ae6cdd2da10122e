package leader

import (
	"testing"

	"rollcall/control/internal/fixture"
	"rollcall/control/rules"
	"rollcall/view"
)

// TestLostProposalRemovesNoLiveGroup covers a root that inherits an epoch with unknown contents, loses its next
// proposal, and is elected again. A group whose representative then retires must get time for an election (G11).
func TestLostProposalRemovesNoLiveGroup(t *testing.T) {
	n := newRoot(rules.Entry{Slot: 3, Peer: fixture.Peer("a", 5), Below: rules.NewBallot(1, 1, 0)})
	l, c, members := &n.lead, n.Children, rules.Of(3, 248)
	l.Proposal().New, l.Proposal().Old = members, members
	c.Learn(2, view.Compose("story", 2, 1, 0, 1, 5, []*view.Group{fixture.Leaf(3, 1, 2, "a", "b", "c")}))
	inherited := &rules.Proposal{Seq: 6, Digest: 0xbad, New: members, Old: members}
	c.Adopt(inherited, l.Roster(), true)
	c.Compose(2, 1, 7, members, members, 0, func(uint16) *rules.Report { return &rules.Report{Generation: 1, Seq: 2} })
	c.Adopt(inherited, l.Roster(), true)
	l.noteRetired(n.State, 3)
	if l.releaseRetired(n.State); l.failures.leaving.Has(3) {
		t.Errorf("the root removes the group without waiting for an election; it knows the state %v", c.At(3))
	}
}
