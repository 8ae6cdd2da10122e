package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"rollcall/view"
	"rollcall/view/publish"
)

// TestCheckIgnoresUncreatedVMs checks that VMs that were never created do not count as missing.
func TestCheckIgnoresUncreatedVMs(t *testing.T) {
	f := start(t)
	f.set(func(d *publish.Document) {
		for i := range 252 {
			d.Members = append(d.Members, publish.Member{Name: fmt.Sprintf("mpi%d", i+5), State: view.Absent})
		}
	})
	f.isVM = true
	r := invoke(t.Context(), f.socket, "check", "--warning", "0", "--critical", "50%")
	if r.code != int(healthWarning) || !strings.HasPrefix(r.out, "ROLLCALL WARNING: 1 of 4 nodes missing: cn004;") {
		t.Error(r)
	}
}

func TestCheckIgnoresNodesThatAreOff(t *testing.T) {
	f := start(t)
	f.set(func(d *publish.Document) {
		d.Members = append(d.Members, publish.Member{Name: "cloud1", State: view.Absent, Off: true},
			publish.Member{Name: "cloud2", State: view.Left, Off: true}, publish.Member{Name: "cn005", State: view.Absent})
	})
	r := invoke(t.Context(), f.socket, "check", "--warning", "0")
	if r.code != int(healthWarning) || !strings.HasPrefix(r.out, "ROLLCALL WARNING: 2 of 5 nodes missing: cn[004-005];") {
		t.Error(r)
	}
}

// TestCheckWarnsOfFailedVMs checks that a host warns about VMs that should run on it but do not.
func TestCheckWarnsOfFailedVMs(t *testing.T) {
	f := start(t)
	f.vmProblems = []string{"mpi1: no room for its disk", "mpi3: cn001 gave up: Kernel panic"}
	r := invoke(t.Context(), f.socket, "check")
	if r.code != int(healthWarning) || !strings.HasPrefix(r.out, "ROLLCALL WARNING: ") ||
		!strings.Contains(r.out, "VMs are not running: mpi1: no room for its disk; mpi3: cn001 gave up") {
		t.Error(r)
	}
	if r := invoke(t.Context(), f.socket, "status"); !strings.Contains(r.out, "mpi1: no room for its disk") {
		t.Error(r)
	}
}

func TestCheckWarnsAtThreeQuartersOfTheGenerations(t *testing.T) {
	for used, want := range map[float64]health{0.74: healthOK, 0.75: healthWarning} {
		f := start(t)
		f.generations = used
		r := invoke(t.Context(), f.socket, "check")
		if r.code != int(want) || strings.Contains(r.out, "has used 75% of its generations") != (want == healthWarning) {
			t.Errorf("with %v of the generations used: %v", used, r)
		}
	}
}

func TestCheckIsNotCriticalDuringAnnouncedRebootOfHead(t *testing.T) {
	for want, until := range map[health]time.Time{healthCritical: {}, healthWarning: time.Now().Add(time.Hour)} {
		f := start(t)
		f.set(func(d *publish.Document) { d.Valid = false })
		f.leaseExpired, f.awayUntil = true, until
		if r := invoke(t.Context(), f.socket, "check"); r.code != int(want) || !strings.Contains(r.out, "has no valid view") {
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
