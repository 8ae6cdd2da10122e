package torture

import (
	"testing"
	"time"

	"rollcall/view/publish"
)

func TestOnlyFaultsExplainVerdicts(t *testing.T) {
	began := time.Unix(1000, 0)
	lossy, stalled := damage{"lossy": began}, damage{anyPart: began}
	for name, tc := range map[string]struct {
		damage  damage
		code    publish.FindingCode
		scope   publish.FindingScope
		node    string
		after   time.Duration
		isWrong bool
	}{
		"the lossy link":       {lossy, publish.CodeLoss, publish.ScopeNode, "lossy", 0, false},
		"long after the fault": {lossy, publish.CodeLoss, publish.ScopeNode, "lossy", time.Minute, true},
		"a path instead":       {lossy, publish.CodeLoss, publish.ScopePath, "lossy", 0, true},
		"a healthy link":       {lossy, publish.CodeLoss, publish.ScopeNode, "healthy", 0, true},
		"an earlier scenario":  {lossy, publish.CodeLoss, publish.ScopeNode, "healthy", -time.Second, false},
		"a crash as loss":      {lossy, publish.CodeLoss, publish.ScopeNode, "crashed", 0, true},
		"repeated crashes":     {lossy, publish.CodeUnsteady, publish.ScopeNode, "crashed", 0, false},
		"never removed":        {lossy, publish.CodeUnsteady, publish.ScopeNode, "lossy", 0, true},
		"a long stall":         {stalled, publish.CodeUnreachable, publish.ScopeFabric, "", 0, false},
		"a host check":         {stalled, publish.CodeCheckHung, publish.ScopeNode, "healthy", 0, true},
	} {
		f := &publish.Finding{Code: tc.code, Scope: tc.scope, Nodes: []string{tc.node}, Since: began.Add(tc.after)}
		events := map[string][]publish.EventDocument{
			"n01": {{Kind: "installed", AtNS: 1, Removed: []string{"crashed"}}, {Kind: publish.EventDegraded, Finding: f}},
		}
		if wrong := tc.damage.wrongVerdicts(events, began); (len(wrong) > 0) != tc.isWrong {
			t.Errorf("%s: %q", name, wrong)
		}
	}
}
