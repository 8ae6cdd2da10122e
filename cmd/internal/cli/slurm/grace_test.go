package slurm

import (
	"strings"
	"testing"
	"time"

	"rollcall/view"
	"rollcall/view/publish"
)

// watchedNode is one node with a job, as the service sees it over a series of views.
type watchedNode struct {
	histories histories
	limits    Limits
	epoch     uint64
}

func watch() *watchedNode {
	return &watchedNode{histories: histories{}, limits: Limits{Max: Share{nodes: 1}}}
}

// see passes the next view to the service, and returns its assessment.
func (w *watchedNode) see(m publish.Member, slurmdAnswers bool) *Assessment {
	w.epoch++
	m.Name = "n1"
	d := &publish.Document{Valid: true, Epoch: w.epoch, At: time.Now(), Members: []publish.Member{m}}
	w.histories.observe(d)
	nodes := []Node{{Name: "n1", State: "ALLOCATED"}}
	k := facts{answers: map[string]probeResult{}, histories: w.histories}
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
