package cluster

import (
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/cmd/internal/job/policy"
	"rollcall/view/publish"
)

// show gives the findings to the watch of a job that runs on a and b in group 1, and has the spare c in group 2. It
// returns the messages without their advice.
func show(w *FindingsWatch, findings ...publish.Finding) string {
	w.update(&jobFindings{concerns: findConcerns(findings, map[string]int{"a": 0, "b": 1, "c": 2}, map[uint16][]int{1: {0, 1}, 2: {2}})})
	messages := w.Report(&policy.Plan{Nodes: []int{0, 1}}, true)
	for i := range messages {
		messages[i], _, _ = strings.Cut(strings.TrimPrefix(messages[i], "warning: "), ";")
	}
	return strings.Join(messages, "\n")
}

func lossOn(loss float64, nodes ...string) publish.Finding {
	return publish.Finding{Code: publish.CodeLoss, Scope: publish.ScopeNode, Nodes: nodes, Loss: loss}
}

func TestFindingIsReportedOnceAndWhenItClears(t *testing.T) {
	var w FindingsWatch
	for i, step := range []struct {
		findings []publish.Finding
		want     string
		degraded []int
	}{
		{[]publish.Finding{lossOn(0.05, "b", "other")}, "degraded: b: 5% packet loss", []int{1}},
		{[]publish.Finding{lossOn(0.07, "b")}, "", []int{1}},
		{[]publish.Finding{lossOn(0.07, "a", "b", "c")}, "degraded: a: 7% packet loss", []int{0, 1, 2}},
		{[]publish.Finding{{Code: publish.CodeLoss, Scope: publish.ScopeFabric, Loss: 0.07}}, "finding: most nodes: 7% packet loss", nil},
		{nil, "cleared: most nodes: 7% packet loss\ncleared: a: 7% packet loss\ncleared: b: 5% packet loss", nil},
		{[]publish.Finding{lossOn(0.01, "a", "b")}, "degraded: a,b: 1% packet loss", []int{0, 1}},
		{nil, "cleared: a,b: 1% packet loss", nil},
		{nil, "", nil},
	} {
		if got := show(&w, step.findings...); got != step.want || !slices.Equal(w.Degraded, step.degraded) {
			t.Errorf("step %d: got %q and the degraded nodes %v, want %q and %v", i, got, w.Degraded, step.want, step.degraded)
		}
	}
}

// The nodes notice a stalled file server one after the other, so its first victim looks like a single sick node.
func TestYoungHostFindingIsReportedButNotAvoided(t *testing.T) {
	for age, want := range map[time.Duration][]int{time.Minute: nil, 2 * time.Minute: {1}} {
		var w FindingsWatch
		f := publish.Finding{
			Code: publish.CodeCheckHung, Scope: publish.ScopeNode, Nodes: []string{"b"}, Check: "/lustre", Since: time.Now().Add(-age),
		}
		if got := show(&w, f); got != "degraded: b: host check /lustre hangs" || !slices.Equal(w.Degraded, want) {
			t.Errorf("after %v: got %q and the degraded nodes %v, want %v", age, got, w.Degraded, want)
		}
	}
}

func TestUnknownFindingsNeitherClearNorRestart(t *testing.T) {
	var w FindingsWatch
	show(&w, lossOn(0.05, "b"))
	for _, answer := range []*jobFindings{nil, {isPartial: true}} {
		w.update(answer)
		if messages := w.Report(&policy.Plan{Nodes: []int{0, 1}}, true); messages != nil || w.Degraded != nil {
			t.Errorf("after the answer %v: got %q and the degraded nodes %v", answer, messages, w.Degraded)
		}
	}
	if got := show(&w, lossOn(0.05, "b")); got != "" {
		t.Errorf("the finding was reported again: %q", got)
	}
}

func TestOnlyFindingsAboutUsedPartsAreReported(t *testing.T) {
	for _, c := range []struct {
		scope      publish.FindingScope
		nodes      []string
		groups     []uint16
		isReported bool
	}{
		{publish.ScopePath, []string{"a", "b"}, nil, true},
		{publish.ScopePath, []string{"a", "c"}, nil, false},
		{publish.ScopePath, []string{"a", "other"}, nil, false},
		{publish.ScopeGroup, nil, []uint16{1}, true},
		{publish.ScopeUplink, nil, []uint16{3}, false},
		{publish.ScopeGroupPath, nil, []uint16{1, 2}, false},
		{publish.ScopeFabric, nil, nil, true},
	} {
		var w FindingsWatch
		got := show(&w, publish.Finding{Code: publish.CodeMTU, Scope: c.scope, Nodes: c.nodes, GroupIDs: c.groups})
		if (got != "") != c.isReported || w.Degraded != nil {
			t.Errorf("%+v: got %q and the degraded nodes %v", c, got, w.Degraded)
		}
	}
}
