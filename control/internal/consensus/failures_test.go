package consensus

import (
	"testing"

	"rollcall/control/rules"
)

// TestTrouble: members that failed are well again once they answer, but for one whose kernel is no more; the wait for
// others begins with the first that fails and ends with the last; and a slot's next owner is not held to account.
func TestTrouble(t *testing.T) {
	var l Failures
	expect := func(when string, failed rules.Bitmap, removeBy uint64) {
		t.Helper()
		if l.Failed != failed || l.RemoveBy != removeBy {
			t.Errorf("%s: failed are %v, removed by round %d; want %v by %d", when, l.Failed, l.RemoveBy, failed, removeBy)
		}
	}
	l.Fail(1, "5 rounds unanswered", 8)
	l.Fail(2, "5 rounds unanswered", 9)
	expect("two failed", rules.Of(1, 2), 8)
	l.FailRebooted(3, 9)
	l.KeepFailed(rules.Of(2))
	expect("1 and 3 answered", rules.Of(2, 3), 8)
	l.Reassign(rules.Of(3))
	l.KeepFailed(rules.Bitmap{})
	expect("3 is another node, and 2 answered", rules.Bitmap{}, 0)

	l.Fail(4, "5 rounds unanswered", 20)
	l.Suspects, l.Leaving = rules.Of(4, 5), rules.Of(6)
	if l.All() != rules.Of(4, 5, 6) {
		t.Errorf("not well, or leaving, are %v", l.All())
	}
	l.remain(rules.Of(1, 5))
	expect("the view without 4 is decided", rules.Bitmap{}, 0)
	if !l.Leaving.Empty() {
		t.Errorf("goodbyes of former members are kept: %v", l.Leaving)
	}
}
