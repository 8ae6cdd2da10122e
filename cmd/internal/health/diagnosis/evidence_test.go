package diagnosis

import (
	"strings"
	"testing"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/health/degraded"
	"rollcall/view/publish"
)

func unacknowledged(string) *publish.Expected { return nil }

func TestPublicFindingsContainEvidence(t *testing.T) {
	hung := degraded.Symptom{Code: "check_hung", Rail: degraded.NoRail, Check: "disk", Detail: "no result after 10s"}
	for want, f := range map[string]degraded.Finding{
		"no result after 10s": {Symptom: hung, Scope: degraded.ScopeNode, Reporters: 1},
		"reported by 30 nodes; one of them: no result after 10s": {Symptom: hung, Scope: degraded.ScopeGroup, Reporters: 30},
		"9.8% of full-size probes got no reply, as reported by 1 node; the lossy paths all end at this node": {
			Symptom: degraded.Symptom{Code: degraded.CodeLoss, Loss: 0.0976}, Scope: degraded.ScopeNode, Reporters: 1,
		},
		"25.0% of full-size probes got no reply, as reported by 40 nodes; the loss depends on the source port; " +
			"most groups are affected; only paths between groups are lossy": {
			Symptom: degraded.Symptom{Code: degraded.CodeFlows, Loss: 0.25}, Scope: degraded.ScopeCluster, Reporters: 40, BetweenGroups: true,
		},
	} {
		if got := publicFindings(&config.Config{}, []degraded.Finding{f}, unacknowledged)[0].Evidence; got != want {
			t.Errorf("got  %q\nwant %q", got, want)
		}
	}
}

// TestScatteredFaultIsNotDescribedAsTotalLoss uses a finding whose loss was measured only between the affected nodes.
func TestScatteredFaultIsNotDescribedAsTotalLoss(t *testing.T) {
	scattered := degraded.Symptom{Code: degraded.CodeFlows, Loss: 1, Detail: "only some pairs"}
	findings := []degraded.Finding{{Symptom: scattered, Scope: degraded.ScopeCluster}}
	f := publicFindings(&config.Config{Interfaces: []string{"eth0"}}, findings, unacknowledged)[0]
	if f.Symptom() != "some flows are lost on eth0" || !strings.Contains(f.Evidence, scattered.Detail) {
		t.Errorf("the symptom is %q, and the evidence is %q", f.Symptom(), f.Evidence)
	}
}
