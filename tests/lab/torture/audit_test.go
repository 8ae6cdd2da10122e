package torture

import (
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control/rules"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/flood"
	"rollcall/tests/lab/peers"
	"rollcall/tests/lab/stalls"
	"rollcall/view/publish"
)

// second is one second as a rules.Time. The scenarios of these tests start at that time.
const second = rules.Time(time.Second)

func installed(at rules.Time, from, to uint64, hash string, removed ...string) publish.EventDocument {
	return publish.EventDocument{
		Kind: "installed", Top: true, AtNS: uint64(at), Instance: 1, From: from, To: to, Hash: hash, Removed: removed,
		LastEvidenceNS: uint64(at) - 50e6, VerdictNS: uint64(at) - 1e6, CommitNS: uint64(at), InstallNS: uint64(at), Leader: "n01",
	}
}

func TestAudit(t *testing.T) {
	follower := func(e publish.EventDocument) publish.EventDocument { // A follower's event has no evidence.
		e.LastEvidenceNS, e.VerdictNS, e.CommitNS = 0, 0, 0
		e.InstallNS += 5e5
		return e
	}
	before := installed(second-1, 1, 2, "aa", "n09")
	crashed := installed(second+60e6, 2, 3, "bb", "n08")
	alive := installed(second+200e6, 3, 5, "cc", "n03") // Epoch 4 is never used.
	cut := installed(second+300e6, 5, 6, "dd", "n04")
	late := installed(second+900e6, 2, 6, "dd", "n08", "n03", "n04") // This node skips several epochs.
	elected := publish.EventDocument{Kind: "elected", AtNS: uint64(second + 1), Instance: 1, Ballot: "0.2.1"}
	a := audit(map[string][]publish.EventDocument{
		"n01": {before, elected, crashed, alive, cut},
		"n02": {follower(crashed), follower(alive), elected, follower(cut)},
		"n05": {late},
	}, second, []crash{{victim: "n08", fault: second + 1e6, rebooted: second + 100e6}}, func(r *removal) bool { return r.node == "n04" })
	if len(a.live) != 1 || a.live[0].node != "n03" || a.live[0].VerdictNS == 0 || len(a.excused) != 1 || a.excused[0].node != "n04" {
		t.Errorf("live %+v, excused %+v", a.live, a.excused)
	}
	if a.views != 3 || len(a.elected) != 1 || len(a.splits) != 0 {
		t.Errorf("%d views, %d elections, splits %v; want 3, 1, none", a.views, len(a.elected), a.splits)
	}
}

// TestAuditOfGroups checks that a group's removal and the cluster epoch that follows it count as one removal. Views
// with the same number do not conflict if they belong to different groups or generations.
func TestAuditOfGroups(t *testing.T) {
	in := func(group uint16, e publish.EventDocument) publish.EventDocument {
		e.Top, e.Group = false, group
		return e
	}
	atop := installed(second+61e6, 7, 8, "ee", "n08")
	atop.Level, atop.LastEvidenceNS = 1, 0
	events := map[string][]publish.EventDocument{
		"n05": {in(1, installed(second+60e6, 2, 3, "bb", "n08"))},
		"n01": {in(0, installed(second+60e6, 2, 3, "cc")), atop},
		"n06": {in(1, installed(second+90e6, 2, 3, "dd"))},
	}
	events["n05"][0].Ballot, events["n06"][0].Ballot = "1.1.0", "2.1.1"
	a := audit(events, second, []crash{{victim: "n08", fault: second + 1e6}}, func(*removal) bool { return false })
	if len(a.live) != 0 || len(a.splits) != 0 || a.views != 1 {
		t.Errorf("live %+v, splits %v, %d views; want none, none, 1", a.live, a.splits, a.views)
	}
	a = audit(events, second, nil, func(r *removal) bool { return r.LastEvidenceNS == uint64(second+10e6) })
	if len(a.excused) != 1 {
		t.Errorf("the removal lacks the evidence of the group's leader: %+v", a.live)
	}
}

// TestCrashExplains checks that a crash only explains removals between the fault and shortly after the reboot.
func TestCrashExplains(t *testing.T) {
	c := crash{victim: "n08", fault: second, rebooted: second.Add(time.Second)}
	for _, tc := range []struct {
		node string
		at   rules.Time
		want bool
	}{
		{"n08", second + 50e6, true},
		{"n08", second - 1, false},
		{"n07", second + 50e6, false},
		{"n08", second.Add(2 * time.Second), true},
		{"n08", second.Add(time.Minute), false},
	} {
		r := removal{tc.node, installed(tc.at, 2, 3, "bb", tc.node)}
		if got := c.explains(&r); got != tc.want {
			t.Errorf("%s at %d: %v", tc.node, tc.at, got)
		}
	}
}

// TestAuditAfterReturn checks that a crash explains only one removal, so that a second one counts as the removal of a
// live node.
func TestAuditAfterReturn(t *testing.T) {
	gone, again := installed(second+60e6, 1, 2, "bb", "n08"), installed(second+900e6, 3, 4, "dd", "n08")
	a := audit(map[string][]publish.EventDocument{"n01": {gone, again}}, second,
		[]crash{{victim: "n08", fault: second + 1e6, rebooted: second + 100e6}}, func(*removal) bool { return false })
	if len(a.live) != 1 || a.live[0].To != 4 {
		t.Errorf("live %+v", a.live)
	}
}

func TestAuditSeesSplits(t *testing.T) {
	a := audit(map[string][]publish.EventDocument{
		"n01": {installed(second-1, 1, 2, "aa")},
		"n02": {installed(second-1, 1, 2, "ab")},
		"n03": {installed(second+1, 2, 3, "bb")},
	}, second, nil, func(*removal) bool { return false })
	if len(a.splits) != 1 || !strings.Contains(a.splits[0], "view 1.2") {
		t.Errorf("splits %v", a.splits)
	}
}

// checkedResult returns the result of a scenario in which n08 crashed, and both n08 and the live node n03 were removed.
func checkedResult(o cluster.Options, late ...stalls.Lateness) *result {
	r := &result{options: o, began: second, stalls: stalls.Recorded(late...)}
	r.crashes = []crash{{victim: "n08", fault: second, removed: second.Add(9 * o.Interval)}}
	gone := installed(second.Add(9*o.Interval), 2, 3, "bb", "n08")
	gone.Removed = append(gone.Removed, "n03")
	gone.LastEvidenceNS = uint64(second.Add(4 * o.Interval))
	r.check(map[string][]publish.EventDocument{"n01": {gone}})
	return r
}

// TestCheckAllowsForHostStalls checks when a stall of the host turns a violation into a note. A removal needs a stall
// of at least k-1 intervals. A late removal needs a stall as long as the delay, unless the interval is short.
func TestCheckAllowsForHostStalls(t *testing.T) {
	quick, slow := cluster.Options{Interval: time.Millisecond, Rounds: 5}, cluster.Options{Interval: 10 * time.Millisecond, Rounds: 5}
	for name, tc := range map[string]struct {
		got               *result
		violations, notes int
	}{
		"1 ms, no stall":             {checkedResult(quick), 1, 1},
		"1 ms, short stall":          {checkedResult(quick, stalls.Lateness{At: second.Add(5 * time.Millisecond), By: time.Millisecond}), 1, 1},
		"1 ms, stall of k-2 rounds":  {checkedResult(quick, stalls.Lateness{At: second.Add(5 * time.Millisecond), By: 3 * time.Millisecond}), 1, 1},
		"1 ms, stall of k-1 rounds":  {checkedResult(quick, stalls.Lateness{At: second.Add(5 * time.Millisecond), By: 4 * time.Millisecond}), 0, 2},
		"1 ms, earlier stall":        {checkedResult(quick, stalls.Lateness{At: second - 9e6, By: 4 * time.Millisecond}), 1, 1},
		"10 ms, short stall":         {checkedResult(slow, stalls.Lateness{At: second.Add(50 * time.Millisecond), By: 9 * time.Millisecond}), 2, 0},
		"10 ms, stall of k-2 rounds": {checkedResult(slow, stalls.Lateness{At: second.Add(50 * time.Millisecond), By: 30 * time.Millisecond}), 1, 1},
		"10 ms, stall of k-1 rounds": {checkedResult(slow, stalls.Lateness{At: second.Add(50 * time.Millisecond), By: 40 * time.Millisecond}), 0, 2},
		"10 ms, earlier stall":       {checkedResult(slow, stalls.Lateness{At: second.Add(-time.Millisecond), By: 40 * time.Millisecond}), 1, 1},
		"10 ms, no stall":            {checkedResult(slow), 2, 0},
	} {
		if len(tc.got.violations) != tc.violations || len(tc.got.notes) != tc.notes || len(tc.got.excuses) != tc.notes {
			t.Errorf("%s: violations %q, notes %q", name, tc.got.violations, tc.got.notes)
		}
	}
}

// TestCheckWithoutEvidence checks a removal that a new leader completed. Its event has no evidence, so the check must
// consider stalls in the preceding k rounds.
func TestCheckWithoutEvidence(t *testing.T) {
	o := cluster.Options{Interval: 10 * time.Millisecond, Rounds: 5}
	for endedBefore, violations := range map[time.Duration]int{time.Millisecond: 0, 49 * time.Millisecond: 0, 51 * time.Millisecond: 1} {
		const lasts = 100 * time.Millisecond
		r := &result{scenario: scenario{runsAlone: true}, options: o}
		r.stalls = stalls.Recorded(stalls.Lateness{At: second.Add(-endedBefore - lasts), By: lasts})
		gone := installed(second, 2, 3, "bb", "n03")
		gone.VerdictNS, gone.LastEvidenceNS = 0, 0
		if r.check(map[string][]publish.EventDocument{"n01": {gone}}); len(r.violations) != violations {
			t.Errorf("stall that ended %v before the removal: violations %q", endedBefore, r.violations)
		}
	}
}

// TestCheckRequiresCrash checks that a scenario fails if no node was crashed, because it then proves nothing about
// detection.
func TestCheckRequiresCrash(t *testing.T) {
	r := &result{options: cluster.Options{Interval: 10 * time.Millisecond, Rounds: 5}, began: second, stalls: stalls.Recorded()}
	if r.check(nil); len(r.violations) != 1 {
		t.Errorf("violations %q", r.violations)
	}
}

// TestCheckFlood checks that a flood fails if too few of its frames were rejected, which means that they were lost or
// accepted.
func TestCheckFlood(t *testing.T) {
	for _, tc := range []struct {
		sent, refused, taken uint64
		ok                   bool
	}{{100, 100, 7, true}, {100, 96, 0, true}, {100, 80, 0, false}, {100, 0, 100, false}, {0, 0, 9, false}} {
		r := flood.Result{Sent: tc.sent, Counted: map[string]uint64{"bad_tag": tc.refused, "beat_taken": tc.taken}}
		if err := checkFlood("forged", &r); (err == nil) != tc.ok {
			t.Errorf("%+v: %v", tc, err)
		}
	}
}

func TestRequiredRestarts(t *testing.T) {
	for during, want := range map[time.Duration]int{
		time.Hour: 100, time.Minute: 100, 31500 * time.Millisecond: 50, 5 * time.Second: 3, time.Second: 1,
	} {
		if got := requiredRestarts(during); got != want {
			t.Errorf("requiredRestarts(%v) = %d, want %d", during, got, want)
		}
	}
}

// TestVerdictWaitsForLeader checks that an election excuses a limited delay, but only if the fault or a stall caused
// the election.
func TestVerdictWaitsForLeader(t *testing.T) {
	o := cluster.Options{Interval: 10 * time.Millisecond, Rounds: 5}
	for intervals, violations := range map[time.Duration]int{20: 0, 40: 1} {
		for _, tc := range []struct {
			elected       rules.Time
			changesLeader bool
			stall         time.Duration
			excused       bool
		}{
			{second + 50e6, true, 0, true},
			{second - 50e6, true, 0, false},
			{second + 50e6, false, 0, false},
			{second + 50e6, false, 40 * time.Millisecond, true},
		} {
			r := &result{scenario: scenario{changesLeader: tc.changesLeader}, options: o, began: second - 100e6}
			r.stalls = stalls.Recorded(stalls.Lateness{At: second + 45e6, By: tc.stall})
			r.crashes = []crash{{victim: "n08", fault: second, removed: second.Add(intervals * o.Interval)}}
			r.check(map[string][]publish.EventDocument{"n01": {{Kind: "elected", AtNS: uint64(tc.elected), Instance: 1, Ballot: "1.2.1"}}})
			want := violations
			if !tc.excused {
				want = 1
			}
			if len(r.violations) != want {
				t.Errorf("after %d intervals, %+v: %q", intervals, tc, r.violations)
			}
		}
	}
}

func TestScenariosHaveNames(t *testing.T) {
	var names []string
	for _, s := range allScenarios() {
		if s.run == nil || s.name == "" || slices.Contains(names, s.name) {
			t.Errorf("scenario %q", s.name)
		}
		names = append(names, s.name)
	}
}

func TestResultLine(t *testing.T) {
	r := checkedResult(cluster.Options{Interval: time.Millisecond, Rounds: 5})
	r.name, r.counters = "example", map[string]int{"restarts": 3}
	var b strings.Builder
	r.print(&b, true)
	for _, want := range []string{
		"example", "9.0", "FAILED, 3 restarts; removal of n08 was 1.00 ms late (not checked at 1ms)",
		"n03 removed from view 1.3 by n01", "was committed after 9.0 intervals",
	} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("no %q in\n%s", want, &b)
		}
	}
}

func TestFailureIsOneLine(t *testing.T) {
	r := &result{scenario: scenario{name: "example"}, violations: []string{"crash: not noticed; log:\nline", "split"}}
	if got, want := r.failure(), "example: crash: not noticed; log: (and 1 more)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestQuarantines checks that only nodes whose removal is justified may be quarantined, and that a node must be
// quarantined when it reaches the limit.
func TestQuarantines(t *testing.T) {
	event := func(kind, node string) publish.EventDocument {
		return publish.EventDocument{Kind: kind, AtNS: uint64(second + 1), Nodes: []string{node}}
	}
	removed := func(n int) *findings {
		a := findings{live: []removal{{node: "n06"}}}
		for range n {
			a.excused = append(a.excused, removal{"n04", publish.EventDocument{CommitNS: uint64(10 * second)}})
		}
		return &a
	}
	held, again := event("quarantined", "n04"), event("readmitted", "n04")
	early := held
	early.AtNS = uint64(second - 1)
	for _, c := range []struct {
		what       string
		events     []publish.EventDocument
		removals   int
		flapped    int
		violations string
	}{
		{"removed twice", nil, 2, 0, ""},
		{"held", []publish.EventDocument{held, held}, 3, 1, ""},
		{"quarantined for earlier removals", []publish.EventDocument{held}, 1, 1, ""},
		{"not quarantined", []publish.EventDocument{early}, 3, 0, "not quarantined"},
		{"quarantined and removed again", []publish.EventDocument{held}, 4, 1, "though"},
		{"quarantined and readmitted", []publish.EventDocument{held, again}, 4, 1, ""},
		{"crashed node quarantined", []publish.EventDocument{event("quarantined", "n08")}, 0, 0, ""},
		{"quarantined after a removal that is checked separately", []publish.EventDocument{event("quarantined", "n06")}, 0, 0, ""},
		{"probation failed", []publish.EventDocument{event("probation", "n04")}, 1, 0, ""},
		{"readmitted but never quarantined", []publish.EventDocument{event("readmitted", "n05")}, 0, 0, ""},
		{"healthy node quarantined", []publish.EventDocument{event("quarantined", "n05")}, 0, 0, "n05 was quarantined"},
	} {
		list, violations := checkQuarantines(map[string][]publish.EventDocument{"n01": c.events, "n02": nil},
			second, 3, removed(c.removals), []crash{{victim: "n08"}}, []string{"n04"})
		if len(list) != c.flapped || (c.violations == "") != (len(violations) == 0) ||
			!strings.Contains(strings.Join(violations, ";"), c.violations) {
			t.Errorf("%s: quarantined %v, violations %q", c.what, list, violations)
		}
	}
}

func TestSharedRemovalsNeedNoQuarantine(t *testing.T) {
	r := removal{"n04", publish.EventDocument{CommitNS: uint64(10 * second)}}
	a := &findings{excused: []removal{r, r, r}}
	if _, violations := checkQuarantines(nil, second, 3, a, []crash{{victim: "n08", removed: 11 * second}}, []string{"n04"}); violations != nil {
		t.Errorf("n04 was removed within a second of a crashed node, so it needs no quarantine; got violations %q", violations)
	}
}

func TestDescribeQuarantinedNode(t *testing.T) {
	for removals, want := range map[int]string{
		1: "n05 quarantined after 3 removals, 1 of them in this scenario",
		3: "n05 quarantined after 3 removals",
		5: "n05 quarantined after 3 removals, removed 5 times in all",
	} {
		if got := (quarantinedNode{"n05", removals}).describe(3); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// TestAuditPeers checks that removals of crashed and unreachable nodes are accepted, and that removals by affected
// agents are ignored.
func TestAuditPeers(t *testing.T) {
	at := func(d time.Duration) rules.Time { return second.Add(d) }
	crashes := []crash{{victim: "n08", fault: at(0), rebooted: at(time.Second)}}
	got := auditPeers([]peers.Removal{
		{By: "n01", Node: "n08", At: at(500 * time.Millisecond)},
		{By: "n01", Node: "n08", At: at(time.Minute)}, // This is long after the reboot.
		{By: "n08", Node: "n02", At: at(500 * time.Millisecond)},
		{By: "n01", Node: "n04", At: at(1)},
		{By: "n05", Node: "n06", At: at(1)},
		{By: "n01", Node: "n03", At: at(1)},
		{By: "n02", Node: "n03", At: at(2)},
	}, crashes, func(n string) bool { return n == "n05" }, func(n string) bool { return n == "n04" })
	if want := []string{"n03", "n08"}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
