package leader

import (
	"testing"

	"rollcall/control/rules"
)

// TestFailuresClearWhenMembersAnswer checks that an answer clears a failure unless the member has rebooted, that the
// first failure sets the removal deadline and the last one to clear resets it, and that a slot's next holder inherits
// no verdict.
func TestFailuresClearWhenMembersAnswer(t *testing.T) {
	l := failures{reasons: map[uint16]string{}}
	expect := func(when string, failed rules.Bitmap, removeBy rules.Time) {
		t.Helper()
		if l.failed != failed || l.removeBy != removeBy {
			t.Errorf("%s: the failed members are %v with the deadline %d, want %v with %d", when, l.failed, l.removeBy, failed, removeBy)
		}
	}
	l.fail(1, "5 rounds unanswered", 8)
	l.fail(2, "5 rounds unanswered", 9)
	expect("after two failures", rules.Of(1, 2), 8)
	l.failRebooted(3, 9)
	l.keepFailed(rules.Of(2))
	expect("after 1 and 3 answered", rules.Of(2, 3), 8)
	l.reassign(rules.Of(3))
	l.keepFailed(rules.Bitmap{})
	expect("after slot 3 was reassigned and 2 answered", rules.Bitmap{}, 0)

	l.fail(4, "5 rounds unanswered", 20)
	l.suspects, l.leaving = rules.Of(4, 5), rules.Of(6)
	if l.all() != rules.Of(4, 5, 6) {
		t.Errorf("All() = %v, want slots 4, 5 and 6", l.all())
	}
	l.keepMembers(rules.Of(1, 5))
	expect("after the view without 4 was decided", rules.Bitmap{}, 0)
	if !l.leaving.Empty() {
		t.Errorf("former members are still marked as leaving: %v", l.leaving)
	}
}

// TestNextHolderOfSlotIsNotLeaving gives away the slot of a group that the leader was about to remove at its request.
func TestNextHolderOfSlotIsNotLeaving(t *testing.T) {
	l := failures{leaving: rules.Of(1, 2), retired: rules.Of(3, 4)}
	l.reassign(rules.Of(1, 3))
	if l.all() != rules.Of(2, 4) {
		t.Errorf("the leader would remove the slots %v, want 2 and 4", l.all())
	}
}
