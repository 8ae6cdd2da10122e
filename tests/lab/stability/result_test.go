package stability

import (
	"strings"
	"testing"
	"time"

	"rollcall/control/rules"
	"rollcall/view/publish"
)

func TestMeasureSeparatesFaultyAndHealthyNodes(t *testing.T) {
	const second = uint64(time.Second)
	view := func(at, from, to uint64, removed, joined string) publish.EventDocument {
		return publish.EventDocument{Kind: "installed", Top: true, AtNS: at * second, From: from, To: to,
			Removed: strings.Fields(removed), Joined: strings.Fields(joined)}
	}
	finding := func(node string) publish.EventDocument {
		return publish.EventDocument{Kind: publish.EventDegraded, AtNS: 20 * second,
			Finding: &publish.Finding{Scope: publish.ScopeNode, Nodes: []string{node}}}
	}
	r := measure([]publish.EventDocument{
		view(9, 1, 2, "early", ""), view(11, 2, 3, "a", ""), view(12, 3, 5, "b c", ""), view(17, 5, 6, "", "a c"),
		finding("a"), finding("c"),
	}, rules.Time(10*second), []string{"a", "b"})
	var row strings.Builder
	r.print(&row, "x")
	if want := "| x | 2.0 s | 4 | 7.0 s | 1 | 1 | 1 | 1 | 1 |\n"; row.String() != want || r.check("x") == nil {
		t.Errorf("got %q and %v, want %q and an error", &row, r.check("x"), want)
	}
}
