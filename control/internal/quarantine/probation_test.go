package quarantine

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// TestProbationIsShown: a leader shows who asks to come back and is not let in yet, for as long as it asks.
func TestProbationIsShown(t *testing.T) {
	n := &testNode{
		State: &member.State{Cfg: member.Settings{Config: protocol.Config{Quarantine: 3, Interval: time.Second}}, Role: member.Leader, Now: 1},
	}
	for _, name := range []string{"n1", "n2", "n3"} {
		n.gone.Former = append(n.gone.Former, protocol.Past{Name: name, State: n.gone.countRemoval(n.State, name)})
	}
	n.gone.Former[1].State = view.Left
	before := slices.Clone(n.gone.Former)
	states := func(now rules.Time) (l []view.State) {
		for _, p := range n.gone.FormerMembers(n.State, now) {
			l = append(l, p.State)
		}
		return l
	}
	expect := func(now rules.Time, want ...view.State) {
		t.Helper()
		if got := states(now); !slices.Equal(got, want) {
			t.Errorf("shown are %v, want %v", got, want)
		}
	}
	expect(2, view.Gone, view.Left, view.Gone)
	for _, name := range []string{"n2", "n3", "n9"} {
		if why := n.gone.WhyProbationPaused(n.State, name); why != "" {
			t.Errorf("%s was not probed yet, and is suspected: %s", name, why)
		}
	}
	n.gone.RecentRemovals(n.State, "n3").FailProbation(n.Now, &Probation{Sent: 9, Answered: 2})
	expect(2, view.Gone, view.Left, view.Probation)
	if !slices.Equal(n.gone.Former, before) {
		t.Error("what readers may hold was changed")
	}
	expect(n.Now.Add(probationShown+1), view.Gone, view.Left, view.Gone)
	n.Role = member.Follower
	expect(2, view.Gone, view.Left, view.Gone)
}

// TestReadmittedFromProbation: the operator's word ends a probation that failed.
func TestReadmittedFromProbation(t *testing.T) {
	n := &testNode{State: &member.State{Cfg: member.Settings{Config: protocol.Config{Quarantine: 3}}, Role: member.Leader, Now: 1}}
	n.gone.countRemoval(n.State, "n1")
	if n.gone.Readmit(n.State, "n1") {
		t.Error("readmitted, though nothing keeps it out")
	}
	n.gone.RecentRemovals(n.State, "n1").FailProbation(n.Now, &Probation{})
	if n.gone.WhyProbationPaused(n.State, "n1") == "" {
		t.Fatal("a probation that failed keeps nobody out")
	}
	if !n.gone.Readmit(n.State, "n1") || n.gone.WhyProbationPaused(n.State, "n1") != "" || len(n.Out.Events) != 1 {
		t.Errorf("suspected of %q after it was readmitted; told %d events", n.gone.WhyProbationPaused(n.State, "n1"), len(n.Out.Events))
	}
}
