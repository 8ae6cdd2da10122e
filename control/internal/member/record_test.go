package member

import (
	"testing"

	"rollcall/control/record"
	"rollcall/control/rules"
)

// TestRecordIgnoresOlderViews checks that a view older than the recorded one leaves a founder's record unchanged (G9).
func TestRecordIgnoresOlderViews(t *testing.T) {
	n := afterRemovalOfE("b", 1)
	for _, epoch := range []uint64{5, 4, 6} {
		before := n.Record.Epoch
		n.Reg.Accepted.Seq, n.Reg.Committed.Seq = epoch, epoch
		if n.Record.Settle(epoch); n.Record.Epoch != max(before, epoch) {
			t.Errorf("after view %d followed view %d, the record has view %d", epoch, before, n.Record.Epoch)
		}
	}
}

// TestRecordTakesOnlyCompleteViews checks that a founder records no view whose anchor it does not know.
func TestRecordTakesOnlyCompleteViews(t *testing.T) {
	for what, change := range map[string]func(*rules.Register){
		"the next view is already accepted": func(r *rules.Register) { r.Accepted.Seq += 2 },
		"the anchor has already moved":      func(r *rules.Register) { r.Accepted.Old = r.Accepted.New },
	} {
		n := afterRemovalOfE("b", 1)
		change(&n.Reg)
		if n.Record.FollowRegister(); n.Record.Epoch != 0 {
			t.Errorf("%s, but the record is %+v", what, n.Record.InstanceRecord)
		}
	}
}

// TestRecordKeepsAnchorUntilSettled checks that a founder keeps the voters of the newest view's anchor, even after that
// view has become its own anchor, until it learns that no leader will continue from the earlier view.
func TestRecordKeepsAnchorUntilSettled(t *testing.T) {
	n := afterRemovalOfE("b", 1)
	for _, old := range []rules.Bitmap{rules.Of(0, 1, 2, 3, 4), rules.Of(0, 1, 2, 3)} {
		n.Reg.Accepted.Old = old
		n.Record.FollowRegister()
		if r := &n.Record; len(r.Voters) != 4 || len(r.Anchor) != 5 || r.Settled {
			t.Errorf("the view's anchor has %d members, and the record is %+v", old.Len(), r)
		}
	}
	if n.Record.Settle(6); len(n.Record.Anchor) != 0 || !n.Record.Settled {
		t.Errorf("the anchor is settled, but the record is %+v", n.Record)
	}
}

// TestRecordKeepsItsVote checks that a founder's vote survives when the founder records a view of the old generation.
func TestRecordKeepsItsVote(t *testing.T) {
	n, next := afterRemovalOfE("b", 1), record.NewLifetime(1, 2)
	n.Record.VoteFor(next, "a", n.AcceptedRoster())
	if n.Record.FollowRegister(); n.Record.Epoch == 0 || !record.HasVote(&n.Record.InstanceRecord, next, "a") {
		t.Errorf("the record lacks the view or the vote: %+v", n.Record.InstanceRecord)
	}
}
