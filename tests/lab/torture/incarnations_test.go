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
	if want := []newIncarnation{{step: "reboot", node: "n02", before: "b", after: "c"}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// TestRemovalExplainsOnlyItsOwnStep checks a scenario in which a stall removed n03 in epoch 11, and in which one
// node has a new incarnation after one step.
func TestRemovalExplainsOnlyItsOwnStep(t *testing.T) {
	type outcome struct {
		violations int
		hasStalled bool
	}
	const stall = 127 * time.Millisecond
	stalledAt := second.Add(-stall)
	gone := installed(second, 10, 11, "bb", "n03")
	gone.LastEvidenceNS = uint64(stalledAt.Add(-8 * time.Millisecond))
	justEnded := outages{{node: "n03", from: 1, until: stalledAt.Add(-3 * time.Millisecond)}}
	viewAt := func(epoch uint64, node, incarnation string) *publish.Document {
		return &publish.Document{Instance: 1, Epoch: epoch, Members: []publish.Member{{Name: node, Incarnation: incarnation}}}
	}
	for name, c := range map[string]struct {
		node          string
		before, after uint64
		outages       outages
		stall         time.Duration
		want          outcome
	}{
		"the step of the removal":            {"n03", 10, 12, nil, stall, outcome{0, true}},
		"a short stall":                      {"n03", 10, 12, nil, 30 * time.Millisecond, outcome{2, false}},
		"another node":                       {"n04", 10, 12, nil, stall, outcome{1, true}},
		"an earlier step":                    {"n03", 4, 6, nil, stall, outcome{1, true}},
		"a later step":                       {"n03", 20, 22, nil, stall, outcome{1, true}},
		"a stall just after an outage":       {"n03", 10, 12, justEnded, stall, outcome{0, true}},
		"a short stall just after an outage": {"n03", 10, 12, justEnded, time.Millisecond, outcome{1, false}},
	} {
		r := &result{scenario: scenario{runsAlone: true}, options: cluster.Options{Interval: strictInterval, Rounds: 5}, outages: c.outages}
		r.stalls = stalls.Recorded(stalls.Lateness{At: stalledAt, By: c.stall})
		r.incarnations = newIncarnations("reboot of n01", viewAt(c.before, c.node, "a"), viewAt(c.after, c.node, "b"), []string{"n01"})
		r.check(map[string][]publish.EventDocument{"n01": {gone}})
		if got := (outcome{len(r.violations), r.hasStalled}); got != c.want {
			t.Errorf("%s: got %+v, want %+v: %q", name, got, c.want, r.violations)
		}
	}
}
