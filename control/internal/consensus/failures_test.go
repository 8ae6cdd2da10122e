package consensus

import (
	"testing"

	"rollcall/control/rules"
)

// TestFailuresClearWhenMembersAnswer checks that an answer clears a failure unless the member has rebooted, that the
// first failure sets the removal deadline and the last one to clear resets it, and that a slot's next holder inherits
// no verdict.
func TestFailuresClearWhenMembersAnswer(t *testing.T) {
	var l Failures
	expect := func(when string, failed rules.Bitmap, removeBy uint64) {
		t.Helper()
		if l.Failed != failed || l.RemoveBy != removeBy {
			t.Errorf("%s: the failed members are %v with deadline round %d, want %v with %d", when, l.Failed, l.RemoveBy, failed, removeBy)
		}
	}
	l.Fail(1, "5 rounds unanswered", 8)
	l.Fail(2, "5 rounds unanswered", 9)
	expect("after two failures", rules.Of(1, 2), 8)
	l.FailRebooted(3, 9)
	l.KeepFailed(rules.Of(2))
	expect("after 1 and 3 answered", rules.Of(2, 3), 8)
	l.Reassign(rules.Of(3))
	l.KeepFailed(rules.Bitmap{})
	expect("after slot 3 was reassigned and 2 answered", rules.Bitmap{}, 0)

	l.Fail(4, "5 rounds unanswered", 20)
	l.Suspects, l.Leaving = rules.Of(4, 5), rules.Of(6)
	if l.All() != rules.Of(4, 5, 6) {
		t.Errorf("All() = %v, want slots 4, 5 and 6", l.All())
	}
	l.keepMembers(rules.Of(1, 5))
	expect("after the view without 4 was decided", rules.Bitmap{}, 0)
	if !l.Leaving.Empty() {
		t.Errorf("former members are still marked as leaving: %v", l.Leaving)
	}
}
