package nodesync

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/view"
	"rollcall/view/publish"
)

// watchedNode is one node with a job, as the service sees it over a series of views.
type watchedNode struct {
	histories histories
	limits    Limits
	epoch     uint64
	use       nodeUse
}

// watch returns a node whose job has given it up.
func watch() *watchedNode {
	return &watchedNode{histories: histories{}, limits: Limits{Max: Share{nodes: 1}}, use: nodeUse{isKnown: true, hasOccupants: true}}
}

// see passes the next view to the service, and returns its assessment.
func (w *watchedNode) see(m publish.Member, slurmdAnswers bool) *Assessment {
	w.epoch++
	m.Name = "n1"
	d := &publish.Document{Valid: true, Epoch: w.epoch, At: time.Now(), Members: []publish.Member{m}}
	w.histories.observe(d)
	nodes := []Node{{Name: "n1", State: "ALLOCATED"}}
	k := facts{answers: map[string]probeResult{}, histories: w.histories, uses: map[string]nodeUse{"n1": w.use}}
	assessment := decide(nodes, d, k, w.limits)
	if assessment.Nodes[0].Verdict == Unprobed {
		k.answers["n1"] = probeResult{answers: slurmdAnswers}
		w.histories["n1"].noteAnswer(slurmdAnswers, time.Now())
		assessment = decide(nodes, d, k, w.limits)
	}
	w.histories.forgetReboots(assessment)
	return assessment
}

func alive(boot string) publish.Member {
	return publish.Member{State: view.Alive, Incarnation: boot + "00000001", Boot: boot}
}

func away(state view.State, ago time.Duration) publish.Member {
	return publish.Member{State: state, Since: time.Now().Add(-ago)}
}

func TestIrreversibleActionsWaitForGracePeriodOrReboot(t *testing.T) {
	const first, second, silent, answers = "0000000a", "0000000b", false, true
	announced := func(m publish.Member) publish.Member { m.Outage = &publish.Expected{Outage: true}; return m }
	expectedDown := publish.Member{State: view.Planned, Expected: &publish.Expected{}}
	type step struct {
		member publish.Member
		slurmd bool
		want   Verdict
	}
	for name, steps := range map[string][]step{
		"a short outage":          {{away(view.Gone, time.Second), silent, InGrace}, {alive(first), silent, Fine}},
		"a crash":                 {{away(view.Gone, time.Minute), silent, SetDown}},
		"an unknown removal time": {{publish.Member{State: view.Gone}, silent, InGrace}},
		"a second outage": {{away(view.Gone, time.Minute), answers, SlurmdAnswers},
			{alive(first), answers, Fine}, {away(view.Gone, 0), silent, InGrace}},
		"an outage in quarantine": {{away(view.Quarantined, time.Minute), answers, SlurmdAnswers},
			{away(view.Quarantined, time.Minute), silent, InGrace}},
		"a quick reboot":           {{away(view.Gone, time.Second), silent, InGrace}, {alive(second), silent, SetDown}},
		"a reboot within one view": {{alive(second), silent, SetDown}},
		"a reboot that Slurm sees": {{alive(second), answers, Fine}, {alive(second), silent, Fine}},
		"a graceful reboot":        {{away(view.Left, time.Second), silent, Fine}, {alive(second), silent, Fine}, {alive(first), silent, SetDown}},
		"an announced reboot":      {{expectedDown, silent, Fine}, {alive(second), silent, Fine}},
		"an unknown boot":          {{alive(""), silent, Fine}, {alive(second), silent, Fine}},
		"an announced outage": {
			{announced(away(view.Planned, time.Hour)), silent, InOutage}, {announced(away(view.Quarantined, time.Hour)), silent, InOutage},
			{announced(alive(second)), silent, InOutage}, {alive(second), silent, SetDown},
		},
	} {
		w := watch()
		w.see(alive(first), answers)
		for i, s := range steps {
			if got := w.see(s.member, s.slurmd).Nodes[0].Verdict; got != s.want {
				t.Errorf("%s, step %d: the node is %q, want %q", name, i+1, got, s.want)
			}
		}
	}
}

func TestGracePeriodOfZeroSetsDownImmediately(t *testing.T) {
	w := watch()
	w.limits.GracePeriod = new(time.Duration(0))
	if got := w.see(away(view.Gone, 0), false).Nodes[0].Verdict; got != SetDown {
		t.Errorf("the node is %q", got)
	}
}

// TestJobsEndOnlyAfterRebootOrSiteGracePeriod also checks that a node whose jobs are left alone gets no new ones.
func TestJobsEndOnlyAfterRebootOrSiteGracePeriod(t *testing.T) {
	needed := nodeUse{isKnown: true, hasOccupants: true, neededBy: []string{"7"}}
	for name, c := range map[string]struct {
		use       nodeUse
		member    publish.Member
		siteGrace *time.Duration
		want      string
	}{
		"a job":                       {needed, away(view.Gone, time.Hour), nil, cordonState},
		"no answer from squeue":       {nodeUse{}, away(view.Gone, time.Hour), nil, cordonState},
		"a job that squeue hides":     {nodeUse{isKnown: true}, away(view.Gone, time.Hour), nil, cordonState},
		"a job that has given up":     {nodeUse{isKnown: true, hasOccupants: true}, away(view.Gone, time.Hour), nil, "DOWN"},
		"a reboot":                    {needed, alive("0000000b"), nil, "DOWN"},
		"within the site's period":    {needed, away(view.Gone, 30*time.Second), new(time.Minute), cordonState},
		"after the site's period":     {needed, away(view.Gone, 2*time.Minute), new(time.Minute), "DOWN"},
		"within the cluster's period": {needed, away(view.Gone, time.Second), new(time.Minute), ""},
	} {
		w := watch()
		w.use, w.limits.GracePeriod = c.use, c.siteGrace
		w.see(alive("0000000a"), true)
		got := ""
		for _, u := range w.see(c.member, false).updates(false) {
			got += u.state
			if u.limited != (u.state == "DOWN") {
				t.Errorf("%s: %s counts against the rate limit: %t", name, u.state, u.limited)
			}
		}
		if got != c.want {
			t.Errorf("%s: the node gets the state %q, want %q", name, got, c.want)
		}
	}
}

// TestCordonLastsWhileNodeIsLost also checks that the service leaves the drain of an administrator alone.
func TestCordonLastsWhileNodeIsLost(t *testing.T) {
	ours := reason{epoch: 2, at: time.Now()}.String()
	for _, c := range []struct {
		member              view.State
		state, reason, want string
		hasJob              bool
	}{
		{view.Gone, "MIXED", "", "FAIL", true},
		{view.Gone, "MIXED+FAIL", ours, "", true},
		{view.Gone, "MIXED+DRAIN", "bad DIMM", "", true},
		{view.Gone, "IDLE+FAIL", ours, "DOWN", false},
		{view.Gone, "DOWN+FAIL", ours, "", false},
		{view.Alive, "MIXED+FAIL", ours, "RESUME", true},
		{view.Alive, "DOWN+FAIL", ours, "RESUME", false},
		{view.Alive, "DOWN+FAIL", ours + " : Not responding : Node unexpectedly rebooted", "RESUME", false},
		{view.Alive, "DOWN+FAIL", ours + " : Not responding : bad DIMM", "", false},
		{view.Alive, "MIXED+FAIL", ours + "; keep out", "", true},
		{view.Alive, "MIXED+FAIL+REBOOT_REQUESTED", ours, "", true},
		// An epilog has failed, or a health check has drained the node. Both keep the reason.
		{view.Alive, "IDLE+DRAIN+FAIL", ours, "", false},
		{view.Alive, "DOWN+DRAIN", ours, "", false},
		{view.Alive, "MIXED+DRAIN", ours, "", true},
	} {
		known := facts{answers: map[string]probeResult{"n1": {answers: c.member == view.Alive}}, uses: map[string]nodeUse{"n1": {isKnown: true}}}
		if c.hasJob {
			known.uses["n1"] = nodeUse{isKnown: true, hasOccupants: true, neededBy: []string{"7"}}
		}
		d := &publish.Document{Members: []publish.Member{{Name: "n1", State: c.member}}}
		d.Valid = true
		if got := updatesOf(decide([]Node{{Name: "n1", State: c.state, Reason: c.reason}}, d, known, defaultLimits())); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

// updatesOf returns the states that an assessment sets.
func updatesOf(assessment *Assessment) (states string) {
	for _, u := range assessment.updates(false) {
		states += u.state
	}
	return states
}

func TestCordonEndsOnlyWhenSlurmdAnswers(t *testing.T) {
	nodes := []Node{{Name: "n1", State: "MIXED+" + cordonState, Reason: rollcallReason}}
	for _, member := range []view.State{view.Alive, view.Planned, view.Left, view.Joining} {
		d := document(true, map[string]view.State{"n1": member})
		if got := decide(nodes, d, facts{}, defaultLimits()).Nodes[0].Verdict; got != Unprobed {
			t.Errorf("%v: got the verdict %q without a probe", member, got)
		}
		for answers, want := range map[bool]string{true: "RESUME", false: ""} {
			known := facts{answers: map[string]probeResult{"n1": {answers: answers}}}
			if got := updatesOf(decide(nodes, d, known, defaultLimits())); got != want {
				t.Errorf("%v, slurmd answers %t: got %q", member, answers, got)
			}
		}
	}
	spared := &Assessment{Nodes: []JudgedNode{{Node: nodes[0], Verdict: Fine}}}
	if got := updatesOf(spared); got != "" {
		t.Errorf("a withdrawn verdict with a silent slurmd causes %q", got)
	}
}

func TestFailingNodeWithoutReasonIsNotClaimed(t *testing.T) {
	node := JudgedNode{Node: Node{Name: "n1", State: "IDLE+" + cordonState}, Verdict: SetDown}
	updates := (&Assessment{Nodes: []JudgedNode{node}}).updates(false)
	if len(updates) != 1 || updates[0].state != "DOWN" {
		t.Fatalf("got %+v, want DOWN", updates)
	}
	if _, isOurs := parseReason(updates[0].reason); isOurs || updates[0].reason == "" {
		t.Errorf("the node gets the reason %q", updates[0].reason)
	}
}

// TestCordonOutlastsNoCommandUnnoticed uses the reasons that Slurm leaves after an administrator's commands.
func TestCordonOutlastsNoCommandUnnoticed(t *testing.T) {
	type outcome struct {
		Verdict Verdict
		Updates string
	}
	for reason, want := range map[string]outcome{
		rollcallReason + " : reboot issued": {Fine, "RESUME"},
		"":                                  {OutOfUse, ""},
		"new DIMMs":                         {OutOfUse, ""},
	} {
		nodes, d := []Node{{Name: "n1", State: "IDLE+" + cordonState, Reason: reason}}, document(true, map[string]view.State{"n1": view.Alive})
		assessment := decide(nodes, d, facts{answers: map[string]probeResult{"n1": {answers: true}}}, defaultLimits())
		if diff := cmp.Diff(want, outcome{assessment.Nodes[0].Verdict, updatesOf(assessment)}); diff != "" {
			t.Errorf("the reason %q (-want +got):\n%s", reason, diff)
		}
	}
}

// TestNodeIsResumedWithoutItsDaemon lets only slurmd return, for which ReturnToService=1 would be enough.
func TestNodeIsResumedWithoutItsDaemon(t *testing.T) {
	for name, c := range map[string]struct {
		member     view.State
		bootedLate bool
		answers    []bool // answers holds the results of probes that are rejoinTime apart.
		want       string
	}{
		"back":        {view.Gone, false, []bool{true, true}, "RESUME"},
		"just back":   {view.Gone, false, []bool{false, true}, ""},
		"interrupted": {view.Gone, false, []bool{true, false, true}, ""},
		"rebooted":    {view.Gone, true, []bool{true, true}, ""},
		"planned":     {view.Planned, false, []bool{true, true}, ""},
		"left":        {view.Left, false, []bool{true, true}, ""},
		"quarantined": {view.Quarantined, false, []bool{true, true}, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := Node{Name: "n1", State: "DOWN+" + cordonState, Reason: reason{epoch: 2, at: time.Now()}.String() + " : Not responding"}
			if c.bootedLate {
				n.BootedAt = time.Now().Add(time.Second)
			}
			d, all, got := document(true, map[string]view.State{"n1": c.member}), histories{}, ""
			all.observe(d)
			for _, answers := range c.answers {
				time.Sleep(rejoinTime)
				decide([]Node{n}, d, facts{histories: all}, defaultLimits()) // Each pass first decides without probes.
				known := facts{answers: map[string]probeResult{"n1": {answers: answers}}, histories: all}
				got += updatesOf(decide([]Node{n}, d, known, defaultLimits()))
			}
			if got != c.want {
				t.Errorf("%s: got %q, want %q", name, got, c.want)
			}
		})
	}
}

func TestHeldNodeGetsNoNewJobs(t *testing.T) {
	assessment := &Assessment{Nodes: []JudgedNode{
		{Node: Node{Name: "n1", State: "IDLE"}, Verdict: Held}, {Node: Node{Name: "n2", State: "IDLE+NOT_RESPONDING"}, Verdict: Held},
	}}
	if diff := cmp.Diff([]*update{{nodes: []string{"n1"}, state: "NoResp"}}, assessment.updates(false), cmp.AllowUnexported(update{})); diff != "" {
		t.Error(diff)
	}
}

// The reason for a reboot has the form by which every release recognizes the nodes that it may resume.
func TestReasonNamesTheReboot(t *testing.T) {
	w := watch()
	w.see(alive("0000000a"), true)
	w.see(away(view.Gone, 0), false)
	reason := w.see(alive("0000000b"), false).updates(false)[0].reason
	if !strings.HasPrefix(reason, "rollcall: rebooted, gone since epoch 2, ") || !isOurs(reason) {
		t.Errorf("the reason is %q", reason)
	}
}

func TestRateLimitCountsANodeOnce(t *testing.T) {
	limits, recent := Limits{Max: Share{nodes: 1}}, ledger{"n1": time.Now()}
	for name, want := range map[string]Verdict{"n1": SetDown, "n2": Held} {
		nodes := []JudgedNode{{Node: Node{Name: name}, Verdict: SetDown}}
		if applyRateLimit(nodes, recent, limits); nodes[0].Verdict != want {
			t.Errorf("%s is %q, want %q", name, nodes[0].Verdict, want)
		}
	}
}
