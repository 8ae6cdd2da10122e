package torture

import (
	"slices"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/stalls"
	"rollcall/view/publish"
)

func TestNewIncarnations(t *testing.T) {
	view := func(first, second string) *publish.Document {
		return &publish.Document{Members: []publish.Member{{Name: "n01", Incarnation: first}, {Name: "n02", Incarnation: second}}}
	}
	if got := newIncarnations("reboot", view("a", "b"), view("a", "c"), []string{"n02"}); len(got) > 0 {
		t.Errorf("got %v, although n02 went down", got)
	}
	got := newIncarnations("reboot", view("a", "b"), view("a", "c"), []string{"n01"})
	if want := []newIncarnation{{"reboot", "n02", "b", "c"}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// TestOnlyRemovalByStallExplainsIncarnation checks a scenario in which the live node n03 was removed once.
func TestOnlyRemovalByStallExplainsIncarnation(t *testing.T) {
	type outcome struct {
		violations int
		hasStalled bool
	}
	for name, c := range map[string]struct {
		stall   time.Duration
		changed []string
		want    outcome
	}{
		"the removed node":       {127 * time.Millisecond, []string{"n03"}, outcome{0, true}},
		"the removed node twice": {127 * time.Millisecond, []string{"n03", "n03"}, outcome{1, true}},
		"another node":           {127 * time.Millisecond, []string{"n03", "n04"}, outcome{1, true}},
		"a short stall":          {30 * time.Millisecond, []string{"n03"}, outcome{2, false}},
	} {
		r := &result{scenario: scenario{runsAlone: true}, options: cluster.Options{Interval: strictInterval, Rounds: 5}}
		r.stalls = stalls.Recorded(stalls.Lateness{At: second.Add(-c.stall), By: c.stall})
		for _, node := range c.changed {
			r.incarnations = append(r.incarnations, newIncarnation{node: node})
		}
		r.check(map[string][]publish.EventDocument{"n01": {installed(second, 2, 3, "bb", "n03")}})
		if got := (outcome{len(r.violations), r.hasStalled}); got != c.want {
			t.Errorf("%s: got %+v, want %+v: %q", name, got, c.want, r.violations)
		}
	}
}
