package member

import (
	"testing"

	"rollcall/control/internal/fixture"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

// TestRecordIgnoresOlderViews checks that a view older than the recorded one leaves a founder's record unchanged (G9).
func TestRecordIgnoresOlderViews(t *testing.T) {
	r := fixture.Roster("a", "b", "c")
	n := newTestNode(protocol.Config{Self: r.Seats[0].Peer, Founders: []string{"a"}})
	n.Reg.Instance = 1
	for _, epoch := range []uint64{5, 4, 6} {
		before := n.Record.Epoch
		n.Record.recordVoters(1, epoch, rules.Of(0, uint16(epoch%3)), []*rules.Roster{r})
		if n.Record.Epoch != max(before, epoch) {
			t.Errorf("after view %d followed view %d, the record has view %d", epoch, before, n.Record.Epoch)
		}
	}
}

// TestRecordKeepsAnchorUntilSettled checks that a founder keeps the voters of the newest view's anchor, even after that
// view has become its own anchor, until it learns that no leader will continue from the earlier view.
func TestRecordKeepsAnchorUntilSettled(t *testing.T) {
	n := afterRemovalOfE("b", 1)
	for _, old := range []rules.Bitmap{rules.Of(0, 1, 2, 3, 4), rules.Of(0, 1, 2, 3)} {
		n.Reg.Accepted.Old = old
		n.Record.NoteDecided(6, rules.Of(0, 1, 2, 3))
		if r := &n.Record; len(r.Voters) != 4 || len(r.Anchor) != 5 || r.Settled {
			t.Errorf("the view's anchor has %d members, and the record is %+v", old.Len(), r)
		}
	}
	if n.Record.Settle(6); len(n.Record.Anchor) != 0 || !n.Record.Settled {
		t.Errorf("the anchor is settled, but the record is %+v", n.Record)
	}
}
