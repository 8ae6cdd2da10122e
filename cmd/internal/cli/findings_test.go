package cli

import (
	"strings"
	"testing"
	"time"

	"rollcall/view"
	"rollcall/view/publish"
)

// A finding that does not blame this node is a warning only for the check that covers the cluster.
func TestCheckWarnsOfOtherFindingsOnlyWithThreshold(t *testing.T) {
	f := start(t)
	for _, c := range []struct {
		about     string
		threshold bool
		want      health
	}{
		{"none", true, healthOK}, {"uplink", true, healthWarning},
		{"uplink", false, healthOK}, {"cn003", true, healthWarning}, {"cn003", false, healthOK},
	} {
		f.set(func(d *publish.Document) {
			d.Members[1].State = view.Alive
			d.SetFindings(findingsAbout([]string{c.about}))
		})
		args := []string{"check"}
		if c.threshold {
			args = append(args, "--warning", "1")
		}
		if r := invoke(t.Context(), f.socket, args...); r.code != int(c.want) {
			t.Errorf("%+v: %v", c, r)
		}
	}
}

func TestWhyShowsClearedFinding(t *testing.T) {
	var out strings.Builder
	a := &app{environment: environment{stdout: &out}}
	n := &publish.NodeDocument{
		GroupEntry: publish.GroupEntry{Name: "cn002", State: view.Alive, EchoAgeMS: -1},
		Cleared:    &publish.EventDocument{At: second(9).Truncate(time.Second), Why: "cn002: removed repeatedly"},
	}
	const want = "node     cn002\nstate    alive\ncleared  2026-11-22T10:20:09.000Z: cn002: removed repeatedly\n"
	if err := a.printExplanation(explain(n)); err != nil || out.String() != want {
		t.Errorf("got %q, %v", out.String(), err)
	}
}

func TestDoctorListsFindings(t *testing.T) {
	link := publish.Finding{Scope: publish.ScopeNode, Nodes: []string{"cn003"}, NextCheck: "the cable"}
	found := checkDegraded(&publish.StatusDocument{Findings: []publish.Finding{link}})
	if want := (finding{"degraded", verdictNote, link.String(), "the cable"}); len(found) != 1 || found[0] != want {
		t.Errorf("got %+v, want %+v", found, want)
	}
}

func TestBlockedFindingsAreListedAndFail(t *testing.T) {
	f := start(t)
	f.blockedBy = "cn001"
	f.set(func(d *publish.Document) {
		d.SetFindings([]publish.Finding{{Code: publish.CodeNoTCP, Scope: publish.ScopeNode, Nodes: []string{"cn001"}}})
	})
	r := invoke(t.Context(), f.socket, "findings")
	if r.code != exitNoView || !strings.Contains(r.out, "no_tcp") || !strings.Contains(r.errors, "through cn001") {
		t.Errorf("got %v", r)
	}
}

func TestCheckExcusesFindingsAboutAnnouncedGroups(t *testing.T) {
	announced := &publish.Expected{}
	members := []publish.Member{
		{Name: "a1", Group: 1, State: view.Alive, Outage: announced},
		{Name: "b1", Group: 2, State: view.Alive, Expected: announced},
		{Name: "c1", Group: 3, State: view.Alive, Outage: announced},
		{Name: "c2", Group: 3, State: view.Alive},
		{Name: "d1", Group: 4, State: view.Absent, Off: true},
	}
	about := func(groups ...uint16) publish.Finding {
		return publish.Finding{Scope: publish.ScopeGroupPath, GroupIDs: groups}
	}
	fabric := publish.Finding{Scope: publish.ScopeFabric}
	for name, c := range map[string]struct {
		finding publish.Finding
		members []publish.Member
		want    health
	}{
		"whole group":                {about(1), members, healthOK},
		"part of a group":            {about(3), members, healthWarning},
		"both groups":                {about(1, 2), members, healthOK},
		"one of two groups":          {about(1, 3), members, healthWarning},
		"group that is normally off": {about(4), members, healthWarning},
		"unknown group":              {about(5), members, healthWarning},
		"whole cluster":              {fabric, members[:2], healthOK},
		"part of a cluster":          {fabric, members, healthWarning},
		"cluster that is off":        {fabric, members[4:], healthWarning},
	} {
		f := start(t)
		f.set(func(d *publish.Document) { d.Members, d.Findings = c.members, []publish.Finding{c.finding} })
		if r := invoke(t.Context(), f.socket, "check", "--warning", "0"); r.code != int(c.want) {
			t.Errorf("%s: got %v, want %v", name, r, c.want)
		}
	}
}
