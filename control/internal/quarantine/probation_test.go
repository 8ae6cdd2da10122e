package quarantine

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// TestProbationIsShown checks that a leader shows a removed node as on probation for as long as the node asks to
// rejoin.
func TestProbationIsShown(t *testing.T) {
	n := &testNode{
		State: &member.State{Cfg: member.Settings{Config: protocol.Config{Quarantine: 3, Interval: time.Second}}, Role: member.Leader, Now: 1},
	}
	for _, name := range []string{"n1", "n2", "n3"} {
		n.tracker.Former = append(n.tracker.Former, protocol.Past{Name: name, State: n.tracker.countRemoval(n.State, name)})
	}
	n.tracker.Former[1].State = view.Left
	before := slices.Clone(n.tracker.Former)
	states := func(now rules.Time) (l []view.State) {
		for _, p := range n.tracker.FormerMembers(n.State, now) {
			l = append(l, p.State)
		}
		return l
	}
	expect := func(now rules.Time, want ...view.State) {
		t.Helper()
		if got := states(now); !slices.Equal(got, want) {
			t.Errorf("the states are %v, want %v", got, want)
		}
	}
	expect(2, view.Gone, view.Left, view.Gone)
	for _, name := range []string{"n2", "n3", "n9"} {
		if why := n.tracker.WhyProbationPaused(n.State, name); why != "" {
			t.Errorf("%s must wait although it has not failed a probation: %s", name, why)
		}
	}
	n.tracker.RecentRemovals(n.State, "n3").FailProbation(n.Now, &Probation{Sent: 9, Answered: 2})
	expect(2, view.Gone, view.Left, view.Probation)
	if !slices.Equal(n.tracker.Former, before) {
		t.Error("FormerMembers modified a slice that readers may hold")
	}
	expect(n.Now.Add(probationShownFor+1), view.Gone, view.Left, view.Gone)
	n.Role = member.Follower
	expect(2, view.Gone, view.Left, view.Gone)
}

// TestReadmittedFromProbation checks that the readmit command ends the pause after a failed probation.
func TestReadmittedFromProbation(t *testing.T) {
	n := &testNode{State: &member.State{Cfg: member.Settings{Config: protocol.Config{Quarantine: 3}}, Role: member.Leader, Now: 1}}
	n.tracker.countRemoval(n.State, "n1")
	if n.tracker.Readmit(n.State, "n1") {
		t.Error("Readmit returned true for a node that is not excluded")
	}
	n.tracker.RecentRemovals(n.State, "n1").FailProbation(n.Now, &Probation{})
	if n.tracker.WhyProbationPaused(n.State, "n1") == "" {
		t.Fatal("the node need not wait after a failed probation")
	}
	if !n.tracker.Readmit(n.State, "n1") || n.tracker.WhyProbationPaused(n.State, "n1") != "" || len(n.Out.Events) != 1 {
		t.Errorf("after Readmit, the reason to wait is %q and there are %d events, want no reason and 1 event",
			n.tracker.WhyProbationPaused(n.State, "n1"), len(n.Out.Events))
	}
}

func TestPausesAfterFailedProbations(t *testing.T) {
	var seconds []int
	for failures := range 12 {
		seconds = append(seconds, int((&ProbationHistory{failures: failures + 1}).pause()/time.Second))
	}
	if want := []int{1, 1, 1, 1, 1, 10, 20, 40, 80, 160, 320, 320}; !slices.Equal(seconds, want) {
		t.Errorf("the pauses are %v seconds, want %v", seconds, want)
	}
}
