package nodesync

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/view"
	"rollcall/view/publish"
)

// These are reasons as Slurm shows them.
const (
	confirmedSuffix = " (confirmed)"
	silent          = "Not responding"
	rebooted        = "Node unexpectedly rebooted"
	late            = "ResumeTimeout reached"
)

const rollcallReason = "rollcall: 5 rounds unanswered, gone since epoch 4, 2026-12-21T07:20:13"

// TestJudge checks which nodes are set DOWN, resumed or left alone.
func TestJudge(t *testing.T) {
	yes, no, unheard := &probeResult{answers: true}, &probeResult{}, &probeResult{err: errors.New("too many open files")}
	for _, c := range []struct {
		is            view.State
		state, reason string
		slurmd        *probeResult // slurmd is nil if it was not probed.
		want          Verdict
	}{
		{view.Gone, "IDLE", "", nil, Unprobed},
		{view.Gone, "IDLE", "", unheard, Unprobed},
		{view.Gone, "IDLE", "", no, SetDown},
		{view.Gone, "ALLOCATED", "", yes, SlurmdAnswers},
		{view.Gone, "DOWN", "Not responding", no, OutOfUse},
		{view.Gone, "DOWN", rollcallReason, no, Down},
		{view.Gone, "DOWN", rollcallReason, yes, Down},
		{view.Alive, "DOWN", rollcallReason, nil, Unprobed},
		{view.Alive, "DOWN", rollcallReason, yes, Resume},
		{view.Stale, "DOWN", rollcallReason, yes, Resume},
		{view.Alive, "DOWN", rollcallReason, no, AwaitingSlurmd},
		{view.Alive, "DOWN", "bad DIMM", yes, Fine},
		{view.Alive, "IDLE", "", no, Fine},
		{view.Suspect, "DOWN", rollcallReason, yes, Down},
		{view.Joining, "DOWN", rollcallReason, yes, Down},

		// A node in quarantine or on probation is treated like any other removed node.
		{view.Quarantined, "ALLOCATED", "", no, SetDown},
		{view.Quarantined, "ALLOCATED", "", yes, SlurmdAnswers},
		{view.Quarantined, "DOWN", rollcallReason, yes, Down},
		{view.Probation, "ALLOCATED", "", no, SetDown},

		// Some versions of Slurm keep the reason when they resume a node.
		{view.Gone, "ALLOCATED", rollcallReason, no, SetDown},
		{view.Gone, "IDLE", "bad DIMM", no, SetDown},
		{view.Alive, "IDLE", rollcallReason, yes, Fine},

		// A draining node is set DOWN only if it still has jobs.
		{view.Gone, "ALLOCATED+DRAIN", "bad DIMM", no, SetDown},
		{view.Gone, "ALLOCATED+DRAIN", "bad DIMM", yes, SlurmdAnswers},
		{view.Gone, "IDLE+COMPLETING+DRAIN", "bad DIMM", no, SetDown},
		{view.Gone, "MIXED+REBOOT_REQUESTED", "new kernel", no, SetDown},
		{view.Gone, "IDLE+DRAIN", "bad DIMM", no, OutOfUse},
		{view.Gone, "DOWN+DRAIN", "bad DIMM", no, OutOfUse},
		{view.Alive, "DOWN+DRAIN", "bad DIMM", yes, Fine},

		// A maintenance reservation says nothing about the node's health.
		{view.Gone, "ALLOCATED+MAINTENANCE+RESERVED", "", no, SetDown},
		{view.Gone, "IDLE+MAINTENANCE+RESERVED", "", no, OutOfUse},
		{view.Gone, "DOWN+MAINTENANCE+RESERVED", rollcallReason, no, Down},
		{view.Alive, "DOWN+MAINTENANCE+RESERVED", rollcallReason, yes, Resume},

		// Slurm is waiting for the node to boot.
		{view.Gone, "ALLOCATED+CLOUD+POWERING_UP", "", no, OutOfUse},
		{view.Gone, "ALLOCATED+REBOOT_ISSUED", "", no, OutOfUse},

		// An administrator who edits the reason takes over the node.
		{view.Alive, "DOWN", rollcallReason + "; bad PSU, keep out", yes, Fine},
		{view.Alive, "DOWN", rollcallReason + "\nbad PSU, keep out", yes, Fine},
		{view.Alive, "DOWN", "bad PSU, keep out; " + rollcallReason, yes, Fine},
		{view.Gone, "DOWN", rollcallReason + "; bad PSU, keep out", no, OutOfUse},
		{view.Alive, "DOWN", rollcallReason + " : reboot issued", yes, Fine},
		{view.Alive, "DOWN", rollcallReason + confirmedSuffix, yes, Resume},
		{view.Alive, "DOWN", "rollcall: gone by epoch 4, 2026-12-21T07:20:13", yes, Resume},
	} {
		k := facts{answers: map[string]probeResult{}}
		if c.slurmd != nil {
			k.answers["n1"] = *c.slurmd
		}
		j := JudgedNode{Node: Node{Name: "n1", State: c.state, Reason: c.reason}, MemberState: c.is, mayEndJobs: true}
		if got := j.judge(&k); got != c.want {
			t.Errorf("%v, %s %q, slurmd %+v: %v, want %v", c.is, c.state, c.reason, c.slurmd, got, c.want)
		}
	}
	// Only a removal can cause a node to be set DOWN.
	for is := range view.States {
		j := JudgedNode{Node: Node{Name: "n1", State: "IDLE"}, MemberState: is}
		if got := j.judge(&facts{answers: map[string]probeResult{"n1": {}}}); !is.Removed() && got != Fine {
			t.Errorf("%v and silent: %v", is, got)
		}
	}
}

// TestDrainingNodeKeepsReason checks that a draining node keeps the administrator's reason when it is set DOWN.
func TestDrainingNodeKeepsReason(t *testing.T) {
	d := document(true, map[string]view.State{"n1": view.Gone, "n2": view.Gone, "n3": view.Gone, "n4": view.Gone})
	d.At = time.Now()
	known := facts{answers: map[string]probeResult{"n1": {}, "n2": {}, "n3": {}, "n4": {}}, histories: histories{}}
	known.histories.observe(d)
	assessment := decide([]Node{
		{Name: "n1", State: "ALLOCATED+DRAIN", Reason: "bad DIMM\nin \"slot 3\""}, {Name: "n2", State: "ALLOCATED", Reason: "bad DIMM"},
		{Name: "n3", State: "ALLOCATED+MAINTENANCE", Reason: "bad DIMM"},
		{Name: "n4", State: "ALLOCATED+NEW_WORD", Reason: "bad GPU"},
	}, d, known, Limits{Max: Share{nodes: 4}, GracePeriod: new(time.Duration(0))})
	var got []string
	for _, u := range assessment.updates(true) {
		for _, call := range u.calls() {
			got = append(got, strings.Join(call, " "))
		}
	}
	want := []string{
		"update NodeName=n1 State=DOWN Reason=\"bad DIMM\nin \"slot 3\"\"",
		"update NodeName=n[2-3] State=DOWN Reason=rollcall: gone by epoch 0, " + d.At.Local().Format(timeFormat) + confirmedSuffix,
		"update NodeName=n4 State=DOWN Reason=bad GPU",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func document(valid bool, states map[string]view.State) *publish.Document {
	d := &publish.Document{Valid: valid}
	for name, s := range states {
		d.Members = append(d.Members, publish.Member{Name: name, State: s})
	}
	return d
}

// TestMatch checks that nodes are matched by host name first and by node name second, with or without a domain.
func TestMatch(t *testing.T) {
	d := document(true, map[string]view.State{"cn1.example": view.Gone, "CN2": view.Gone, "cn3": view.Gone})
	assessment := decide([]Node{
		{Name: "a", Host: "cn1"}, {Name: "cn2", Host: "localhost"}, {Name: "cn3", Host: "cn1.example"}, {Name: "login", Host: "login"},
		{Name: "old", Host: "old", State: "DOWN", Reason: rollcallReason}, {Name: "mpi1", Host: "mpi1", State: "IDLE+CLOUD+POWERED_DOWN"},
	}, d, facts{}, Limits{})
	got := ""
	for _, j := range assessment.Nodes {
		got += fmt.Sprintf("%s:%s ", j.Name, j.Member)
	}
	if want := "a:cn1.example cn2:CN2 cn3:cn1.example old: "; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if !slices.Equal(assessment.Unmatched, []string{"login", "old"}) {
		t.Errorf("strangers: %q", assessment.Unmatched)
	}
}

// TestRateLimit checks that a tenth of 40 nodes may be set DOWN within the window, and that confirmed and older ones do
// not count.
func TestRateLimit(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		gone, recent, old, confirmed int
		held                         bool
	}{
		{gone: 4}, {gone: 5, held: true}, {gone: 1, recent: 3}, {gone: 1, recent: 4, held: true}, {gone: 4, old: 9, confirmed: 9}, {recent: 9},
	} {
		var nodes []Node
		states, asked := map[string]view.State{}, map[string]probeResult{}
		uses := map[string]nodeUse{}
		add := func(count int, n Node, is view.State) {
			for range count {
				n.Name = fmt.Sprint("n", len(nodes))
				n.Host = n.Name
				states[n.Name], asked[n.Name] = is, probeResult{}
				uses[n.Name] = nodeUse{isKnown: true}
				nodes = append(nodes, n)
			}
		}
		add(c.gone, Node{State: "IDLE"}, view.Gone)
		add(c.recent, Node{State: "DOWN", Reason: rollcallReason, Set: now.Add(-time.Minute)}, view.Gone)
		add(c.old, Node{State: "DOWN", Reason: rollcallReason, Set: now.Add(-time.Hour)}, view.Gone)
		add(c.confirmed, Node{State: "DOWN", Reason: rollcallReason + confirmedSuffix, Set: now}, view.Gone)
		add(40-len(nodes), Node{State: "IDLE"}, view.Alive)
		limits := Limits{Max: Share{percent: 10}, Window: 5 * time.Minute}
		recent := ledger{}
		recent.update(nodes, limits.Window, now)
		assessment := decide(nodes, document(true, states), facts{answers: asked, recent: recent, uses: uses}, limits)
		held, down := len(assessment.WithVerdict(Held)), len(assessment.WithVerdict(SetDown))
		if held+down != c.gone || (held > 0) != c.held || assessment.RateLimit.Recent != c.recent || assessment.RateLimit.Held != held {
			t.Errorf("%+v: %d held, %d to be set DOWN, %v", c, held, down, assessment.RateLimit)
		}
		if assessment := decide(nodes, document(false, states), facts{answers: asked}, limits); len(assessment.updates(false)) > 0 {
			t.Errorf("%+v: got updates without a valid view", c)
		}
	}
}

func TestReadLimits(t *testing.T) {
	path := filepath.Join(t.TempDir(), "slurm.toml")
	if l, err := ReadLimits(path); err != nil || l.Max.of(101) != 11 || l.Max.of(1) != 1 || l.Window != 5*time.Minute {
		t.Errorf("without a file: %+v, %v", l, err)
	}
	for text, want := range map[string]int{
		"": 10, "most = 32": 32, "most = '32'": 32, "most = \"5%\"": 5, "\ufeff# mine\r\nmost = \" 7 % \"\r\n": 7, "most = 0": 0,
		"most = -1": -1, "most = \"101%\"": -1, "most = \"many\"": -1, "most = 5.5": -1, "mist = 5": -1, "within = \"0s\"": -1,
		"within = \"5\"": -1, "grace_period = \"30s\"": 10, "grace_period = 0": 10, "grace_period = 30": -1, "grace_period = \"-1s\"": -1,
		"grace_period = \"2h\"": -1, "state_dir = \"relative\"": -1,
		"most": -1, strings.Repeat("#", limitsMax+1): -1,
	} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		l, err := ReadLimits(path)
		if (err != nil) != (want < 0) || err == nil && l.Max.of(100) != want {
			t.Errorf("%.40q: %+v, %v", text, l, err)
		}
		if err != nil && !strings.HasPrefix(err.Error(), "read limits: "+path) {
			t.Errorf("%.40q: %v", text, err)
		}
	}
}
