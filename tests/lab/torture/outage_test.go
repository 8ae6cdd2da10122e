package torture

import (
	"testing"
	"time"

	"rollcall/control/rules"
	"rollcall/view"
)

// TestOutagesExplain checks that an outage explains a removal only if the evidence begins during the outage.
func TestOutagesExplain(t *testing.T) {
	const silence = 40 * time.Millisecond
	list := append(flips("n04", second, second.Add(4*time.Second), time.Second), outage{node: "n05", from: second})
	for _, tc := range []struct {
		node string
		last time.Duration // last is the time of the last reply, relative to the start of the scenario.
		want bool
	}{
		{"n04", -50 * time.Millisecond, false},
		{"n04", -10 * time.Millisecond, true},
		{"n04", 900 * time.Millisecond, true},
		{"n04", 1100 * time.Millisecond, false},
		{"n04", 2500 * time.Millisecond, true},
		{"n05", time.Hour, true},
		{"n06", 10 * time.Millisecond, false},
	} {
		r := removal{node: tc.node}
		r.LastEvidenceNS = uint64(second.Add(tc.last))
		if got := list.explain(&r, silence); got != tc.want {
			t.Errorf("%s, last reply at %v: explained is %v", tc.node, tc.last, got)
		}
	}
	if !list.has("n05") || list.has("n06") || len(list.nodes()) != 2 {
		t.Errorf("nodes %v", list.nodes())
	}
}

// A stall does not excuse a removal that a leader decided on after the network was back, even if the evidence is older.
func TestVerdictAfterStallIsNotExcused(t *testing.T) {
	list := outages{{node: "n04", from: second, until: second.Add(time.Second)}}
	for after, want := range map[time.Duration]bool{
		-time.Millisecond: false, 500 * time.Millisecond: true, 1050 * time.Millisecond: true, 3 * time.Second: false,
	} {
		r := removal{node: "n04"}
		r.VerdictNS = uint64(second.Add(after))
		if got := list.lastUntilVerdict(&r, 100*time.Millisecond); got != want {
			t.Errorf("a verdict %v after the stall began is excused: %v, want %v", after, got, want)
		}
	}
}

// TestEndOutage checks that endOutage ends only the current outages of the named nodes.
func TestEndOutage(t *testing.T) {
	f := new(trial)
	f.beginOutage("n01", "n02")
	f.endOutage("n02", "n03")
	f.beginOutage("n02")
	ended := map[string]int{}
	for _, o := range f.outages {
		if o.until != rules.Time(0) {
			ended[o.node]++
		}
	}
	if len(f.outages) != 3 || ended["n01"] != 0 || ended["n02"] != 1 || !f.isAffected("n01") {
		t.Errorf("%+v", f.outages)
	}
}

// TestCheckStaysOut checks that a node that was removed for a lossy link must stay out of the view while the loss
// continues.
func TestCheckStaysOut(t *testing.T) {
	for _, tc := range []struct {
		removals int
		state    view.State
		ok       bool
	}{
		{1, view.Gone, true}, {1, view.Probation, true}, {1, view.Alive, false}, {1, view.Joining, false},
		{2, view.Probation, false}, {3, view.Quarantined, true},
	} {
		if err := checkStaysOut("n04", tc.removals, tc.state); (err == nil) != tc.ok {
			t.Errorf("%+v: %v", tc, err)
		}
	}
}
