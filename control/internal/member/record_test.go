package member

import (
	"testing"

	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

// TestRecordGoesForward: what a founder is told of an earlier view than the one on record changes nothing (G9).
func TestRecordGoesForward(t *testing.T) {
	r := rosterOf("a", "b", "c")
	n := newTestNode(protocol.Config{Self: r.Seats[0].Peer, Founders: []string{"a"}})
	n.Reg.Instance = 1
	for _, epoch := range []uint64{5, 4, 6} {
		before := n.Record.Epoch
		n.Record.keepVoters(1, epoch, rules.Of(0, uint16(epoch%3)), []*rules.Roster{r})
		if n.Record.Epoch != max(before, epoch) {
			t.Errorf("told of view %d after view %d: has view %d on record", epoch, before, n.Record.Epoch)
		}
	}
}

// TestAnchorOnRecord: a founder keeps who voted in the anchor of the newest view, also when the view has become its
// own, until it hears that nobody goes on from the earlier one.
func TestAnchorOnRecord(t *testing.T) {
	n := withoutE("b", 1)
	for _, old := range []rules.Bitmap{rules.Of(0, 1, 2, 3, 4), rules.Of(0, 1, 2, 3)} {
		n.Reg.Accepted.Old = old
		n.Record.NoteDecided(6, rules.Of(0, 1, 2, 3))
		if r := &n.Record; len(r.Voters) != 4 || len(r.Anchor) != 5 || r.Settled {
			t.Errorf("the view's anchor has %d members; on record: %+v", old.Len(), r)
		}
	}
	if n.Record.Settle(6); len(n.Record.Anchor) != 0 || !n.Record.Settled {
		t.Errorf("nobody goes on from the earlier one; on record: %+v", n.Record)
	}
}
