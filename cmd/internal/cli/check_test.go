package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"rollcall/cmd/internal/cli/clitest"
	"rollcall/view"
	"rollcall/view/publish"
)

// TestCheckIgnoresUncreatedVMs checks that VMs that were never created do not count as missing.
func TestCheckIgnoresUncreatedVMs(t *testing.T) {
	f := clitest.Start(t)
	f.Set(func(d *publish.Document) {
		for i := range 252 {
			d.Members = append(d.Members, publish.Member{Name: fmt.Sprintf("mpi%d", i+5), State: view.Absent})
		}
	})
	f.IsVM = true
	r := invoke(t.Context(), f.Socket, "check", "--warning", "0", "--critical", "50%")
	if r.Code != int(healthWarning) || !strings.HasPrefix(r.Stdout, "ROLLCALL WARNING: 1 of 4 nodes missing: cn004;") {
		t.Error(r)
	}
}

func TestCheckIgnoresNodesThatAreOff(t *testing.T) {
	f := clitest.Start(t)
	f.Set(func(d *publish.Document) {
		d.Members = append(d.Members, publish.Member{Name: "cloud1", State: view.Absent, Off: true},
			publish.Member{Name: "cloud2", State: view.Left, Off: true}, publish.Member{Name: "cn005", State: view.Absent})
	})
	r := invoke(t.Context(), f.Socket, "check", "--warning", "0")
	if r.Code != int(healthWarning) || !strings.HasPrefix(r.Stdout, "ROLLCALL WARNING: 2 of 5 nodes missing: cn[004-005];") {
		t.Error(r)
	}
}

// TestCheckWarnsOfFailedVMs checks that a host warns about VMs that should run on it but do not.
func TestCheckWarnsOfFailedVMs(t *testing.T) {
	f := clitest.Start(t)
	f.VMProblems = []string{"mpi1: no room for its disk", "mpi3: cn001 gave up: Kernel panic"}
	r := invoke(t.Context(), f.Socket, "check")
	if r.Code != int(healthWarning) || !strings.HasPrefix(r.Stdout, "ROLLCALL WARNING: ") ||
		!strings.Contains(r.Stdout, "VMs are not running: mpi1: no room for its disk; mpi3: cn001 gave up") {
		t.Error(r)
	}
	if r := invoke(t.Context(), f.Socket, "status"); !strings.Contains(r.Stdout, "mpi1: no room for its disk") {
		t.Error(r)
	}
}

func TestCheckWarnsAtThreeQuartersOfTheGenerations(t *testing.T) {
	for used, want := range map[float64]health{0.74: healthOK, 0.75: healthWarning} {
		f := clitest.Start(t)
		f.Generations = used
		r := invoke(t.Context(), f.Socket, "check")
		if r.Code != int(want) || strings.Contains(r.Stdout, "has used 75% of its generations") != (want == healthWarning) {
			t.Errorf("with %v of the generations used: %v", used, r)
		}
	}
}

func TestCheckIsNotCriticalDuringAnnouncedRebootOfHead(t *testing.T) {
	for want, until := range map[health]time.Time{healthCritical: {}, healthWarning: time.Now().Add(time.Hour)} {
		f := clitest.Start(t)
		f.Set(func(d *publish.Document) { d.Valid = false })
		f.LeaseExpired, f.AwayUntil = true, until
		if r := invoke(t.Context(), f.Socket, "check"); r.Code != int(want) || !strings.Contains(r.Stdout, "has no valid view") {
			t.Errorf("with an announcement until %v: %v", until, r)
		}
	}
}

// FuzzLimit checks that an accepted limit prints as it was given and is never negative.
func FuzzLimit(f *testing.F) {
	for _, s := range []string{"5", "2.5%", "100%", "-1", "1e3", "NaN", "Inf%", "", "%", "0x10", "9999999999999999999"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		var l limit
		if l.Set(s) != nil {
			return
		}
		if n := l.of(64); l.String() != s || n < 0 || l.percent && n > 64 {
			t.Errorf("%q is %d of 64 nodes", s, n)
		}
	})
}

func TestCheckWarnsAboutWhatNoFindingNames(t *testing.T) {
	failed := []publish.CheckResult{{Name: "/gpu", Result: publish.CheckFailed, Message: "7 of 8"}}
	pending := []publish.CheckResult{{Name: "/home", Result: publish.CheckPending}}
	wide := publish.Finding{Scope: publish.ScopeGroup, Check: "/gpu"}
	acknowledged := wide
	acknowledged.Acknowledged = &publish.Expected{}
	for name, c := range map[string]struct {
		status publish.StatusDocument
		want   health
	}{
		"wide finding":          {publish.StatusDocument{Checks: failed, Findings: []publish.Finding{wide}}, healthWarning},
		"acknowledged":          {publish.StatusDocument{Checks: failed, Findings: []publish.Finding{acknowledged}}, healthOK},
		"pending check":         {publish.StatusDocument{Checks: pending}, healthWarning},
		"unknown findings":      {publish.StatusDocument{FindingsUnknown: true}, healthWarning},
		"unknown after a start": {publish.StatusDocument{FindingsUnknown: true, Started: time.Now()}, healthOK},
	} {
		var f checkResult
		if f.judgeChecks(&c.status, &publish.Document{Members: []publish.Member{{}}}); f.worst != c.want {
			t.Errorf("%s: %v %q", name, f.worst, f.parts)
		}
	}
}

// A finding that does not blame this node is a warning only for the check that covers the cluster.
func TestCheckWarnsOfOtherFindingsOnlyWithThreshold(t *testing.T) {
	f := clitest.Start(t)
	for _, c := range []struct {
		about     string
		threshold bool
		want      health
	}{
		{"none", true, healthOK}, {"uplink", true, healthWarning},
		{"uplink", false, healthOK}, {"cn003", true, healthWarning}, {"cn003", false, healthOK},
	} {
		f.Set(func(d *publish.Document) {
			d.Members[1].State = view.Alive
			d.SetFindings(clitest.FindingsAbout([]string{c.about}))
		})
		args := []string{"check"}
		if c.threshold {
			args = append(args, "--warning", "1")
		}
		if r := invoke(t.Context(), f.Socket, args...); r.Code != int(c.want) {
			t.Errorf("%+v: %v", c, r)
		}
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
		f := clitest.Start(t)
		f.Set(func(d *publish.Document) { d.Members, d.Findings = c.members, []publish.Finding{c.finding} })
		if r := invoke(t.Context(), f.Socket, "check", "--warning", "0"); r.Code != int(c.want) {
			t.Errorf("%s: got %v, want %v", name, r, c.want)
		}
	}
}
