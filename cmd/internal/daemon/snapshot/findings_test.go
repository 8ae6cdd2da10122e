package snapshot

import (
	"fmt"
	"strings"
	"testing"

	"rollcall/view/publish"
)

// Every change wakes the watchers, but only another fault is reported as a change.
func TestSetFindingsReportsFaultsOnce(t *testing.T) {
	loss := publish.Finding{Code: publish.CodeLoss, Scope: publish.ScopeNode, Nodes: []string{"cn7"}, Rail: "ib0", Loss: 0.05}
	worse := loss
	worse.Code, worse.Loss = publish.CodeFlapping, 0.5
	disk := publish.Finding{Code: publish.CodeCheckHung, Scope: publish.ScopeGroup, Groups: []string{"rack1"}, Check: "disk"}
	var state State
	for i, step := range []struct {
		list  []publish.Finding
		wakes bool
		want  string
	}{
		{[]publish.Finding{}, true, "{[] []}"},
		{[]publish.Finding{loss, loss}, true, "{[cn7: 5% packet loss on ib0] []}"},
		{[]publish.Finding{loss}, false, "{[] []}"},
		{[]publish.Finding{worse, disk}, true, "{[most nodes of rack1: host check disk hangs] []}"},
		{nil, true, "{[] []}"}, // The findings are unknown for a while.
		{[]publish.Finding{disk}, true, "{[] [cn7: flapping with 50% packet loss on ib0]}"},
	} {
		changed := state.Changed()
		got := fmt.Sprint(state.SetFindings(step.list, 0))
		if woke := changed != state.Changed(); got != step.want || woke != step.wakes || (state.KnownFindings().List == nil) != (step.list == nil) {
			t.Errorf("step %d: %s, woke %v; want %s, %v", i, got, woke, step.want, step.wakes)
		}
	}
}

// A stateless firewall that accepts UDP only to Rollcall's port drops the replies to all probes.
func TestAdviceForLostProbesNamesTheSourcePort(t *testing.T) {
	advice := nextCheck(&publish.Finding{Code: publish.CodeUnreachable, Scope: publish.ScopeGroup, Groups: []string{"rack0"}, Rail: "eth0"})
	if !strings.Contains(advice, "firewalls") || !strings.Contains(advice, "source port") {
		t.Errorf("got %q", advice)
	}
}
