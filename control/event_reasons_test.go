package control

import "testing"

func TestViewNamesEveryReasonForItsRemovals(t *testing.T) {
	evidence := []Evidence{{Why: "5 rounds unanswered"}, {Why: "5 rounds unanswered"}, {Why: "said goodbye"}}
	if got, want := reasonsOf(evidence), "5 rounds unanswered, said goodbye"; got != want {
		t.Errorf("the reason is %q, want %q", got, want)
	}
}
