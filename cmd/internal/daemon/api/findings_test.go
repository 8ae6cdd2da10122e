package api

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/tests/must"
	"rollcall/view"
	"rollcall/view/publish"
)

// Programs must be able to distinguish a cluster without findings from a daemon that does not know them.
func TestUnknownFindingsDifferFromNone(t *testing.T) {
	s, _, _ := newSource()
	for _, isKnown := range []bool{false, true} {
		for _, document := range []any{s.View(), reporterOf(s).Findings()} {
			text, err := json.Marshal(document)
			must.Do(t, err)
			if strings.Contains(string(text), `"findings":[]`) != isKnown || strings.Contains(string(text), `"findings":null`) {
				t.Errorf("known %v: %s", isKnown, text)
			}
		}
		if text := scrape(t, s); strings.Contains(text, "\nrollcall_findings{") != isKnown {
			t.Errorf("known %v:\n%s", isKnown, text)
		}
		s.SetFindings([]publish.Finding{}, 0)
	}
}

func TestOnlyFindingsAboutMembersDegradeThem(t *testing.T) {
	s, _, _ := newSource()
	now, own := time.Now(), s.Config.OwnGroup().ID
	s.SetFindings([]publish.Finding{
		{Code: publish.CodeLoss, Scope: publish.ScopeNode, Nodes: []string{"cn001"}, Rail: "ib0", Since: now},
		{Code: publish.CodeMTU, Scope: publish.ScopeNode, Nodes: []string{"cn001"}, Rail: "ib1", Since: now.Add(-time.Hour)},
		{Code: publish.CodeUnreachable, Scope: publish.ScopePath, Nodes: []string{"cn002", "cn003"}},
		{Code: publish.CodeUnsteady, Scope: publish.ScopeNode, Nodes: []string{"cn005"}},
		{Code: publish.CodeLoss, Scope: publish.ScopeUplink, Groups: []string{"own"}, GroupIDs: []uint16{own}},
		{Code: publish.CodeLoss, Scope: publish.ScopeUplink, Groups: []string{"other"}, GroupIDs: []uint16{own + 1}},
	}, 2)
	d := s.View()
	if m := d.Members[0]; m.State != view.Alive || m.Degraded == nil || m.Degraded.Code != publish.CodeMTU || m.Degraded.NextCheck == "" {
		t.Errorf("got %+v, want an alive member with its oldest finding", m)
	}
	if slices.ContainsFunc(d.Members[1:], func(m publish.Member) bool { return m.Degraded != nil }) ||
		len(d.Findings) != 6 || d.FindingsOmitted != 2 {
		t.Errorf("got %+v", d)
	}
	if n, _ := s.Node(t.Context(), "cn002"); len(n.Findings) != 2 || len(s.Status(t.Context()).Findings) != 3 {
		t.Errorf("findings of cn002: %v; of this node: %v", n.Findings, s.Status(t.Context()).Findings)
	}
	s.Host().Status.Group.Role = "follower"
	if text := scrape(t, s); strings.Contains(text, "rollcall_finding_info") || !strings.Contains(text, `rollcall_findings{cluster="tofu"} 8`) {
		t.Errorf("metrics of a follower:\n%s", text)
	}
}

// Clients take a node's last event as the reason for its state, so finding events must not be among them.
func TestFindingEventsDoNotHideRemoval(t *testing.T) {
	s, _, _ := newSource()
	s.Add(publish.EventDocument{Kind: "installed", Removed: []string{"cn005"}})
	for range nodeEventsMax {
		s.Add(publish.EventDocument{Kind: publish.EventCleared, Nodes: []string{"cn005"}, Finding: &publish.Finding{}})
	}
	if n, _ := s.Node(t.Context(), "cn005"); len(n.Events) != 1 || n.Cleared == nil || n.Cleared.Number != nodeEventsMax+1 {
		t.Errorf("events %+v, cleared %+v", n.Events, n.Cleared)
	}
}

func TestLeaderWithoutTCPMakesFindingsOutdated(t *testing.T) {
	for node, want := range map[string]string{"cn001": "cn001", "cn002": ""} { // cn001 leads.
		s, _, _ := newSource()
		s.SetFindings([]publish.Finding{{Code: publish.CodeNoTCP, Scope: publish.ScopeNode, Nodes: []string{node}}}, 0)
		d := s.Status(t.Context())
		warns := strings.Contains(strings.Join(d.Warnings, ""), "travel through "+node)
		if got := reporterOf(s).Findings().BlockedBy; got != want || warns != (want != "") || d.FindingsUnknown != warns {
			t.Errorf("%s: blocked by %q, unknown %t, warnings %q", node, got, d.FindingsUnknown, d.Warnings)
		}
	}
}

func TestNodeBehindLeaderWithoutTCPExportsFindings(t *testing.T) {
	s, _, _ := newSource()
	s.Host().Status.Group.Role, s.Host().Status.Group.Leader = "follower", "cn002"
	for _, acknowledged := range []*publish.Expected{nil, {}} {
		s.SetFindings([]publish.Finding{
			{Code: publish.CodeNoTCP, Scope: publish.ScopeNode, Nodes: []string{"cn002"}, BlocksReports: true, Acknowledged: acknowledged},
			{Code: publish.CodeCheckFailed, Scope: publish.ScopeNode, Nodes: []string{s.Config.Node}},
			{Code: publish.CodeCheckFailed, Scope: publish.ScopeNode, Nodes: []string{"cn003"}},
		}, 0)
		text := scrape(t, s)
		for node, want := range map[string]bool{"cn002": acknowledged == nil, s.Config.Node: true, "cn003": false} {
			if strings.Contains(text, `nodes="`+node+`"`) != want {
				t.Errorf("the finding about %s must be exported: %t\n%s", node, want, text)
			}
		}
	}
}
