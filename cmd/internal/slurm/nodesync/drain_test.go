package nodesync

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/view"
	"rollcall/view/publish"
)

const drainedReason = "rollcall: 5% packet loss on ib0, degraded since 2026-12-21T07:20:13"

// lossSince returns a finding of the given age.
func lossSince(age time.Duration) *publish.Finding {
	return &publish.Finding{Code: publish.CodeLoss, Scope: publish.ScopeNode, Rail: "ib0", Loss: 0.05, Since: time.Now().Add(-age)}
}

func drainingLimits() Limits {
	l := defaultLimits()
	l.DrainDegraded = true
	return l
}

// drainCase is one node whose slurmd answers. The service has seen it without a finding for an hour before this view.
type drainCase struct {
	member publish.Member
	node   Node
	view   publish.Document
	limits Limits
	silent bool // silent is true if the node's slurmd does not answer.
	fresh  bool // fresh is true if the service has just started.
}

func (c *drainCase) verdict() Verdict {
	c.view.Members = []publish.Member{c.member}
	known := facts{answers: map[string]probeResult{"n1": {answers: !c.silent}}, histories: histories{}}
	known.uses = map[string]nodeUse{"n1": {isKnown: true, hasOccupants: true}} // A job has given the node up.
	if !c.fresh {
		known.histories["n1"] = &history{healthySince: time.Now().Add(-time.Hour)}
	}
	known.histories.observe(&c.view)
	return decide([]Node{c.node}, &c.view, known, c.limits).Nodes[0].Verdict
}

func TestDrainVerdicts(t *testing.T) {
	old, young := lossSince(time.Minute), lossSince(time.Second)
	gone := func(c *drainCase) { c.member.State, c.member.Incarnation, c.silent = view.Gone, "", true }
	wider := func(scope publish.FindingScope, groups ...uint16) func(*drainCase) {
		return func(c *drainCase) { c.view.Findings = []publish.Finding{{Scope: scope, GroupIDs: groups}} }
	}
	noTCP := func(leads bool) func(*drainCase) {
		f := publish.Finding{Code: publish.CodeNoTCP, Scope: publish.ScopeNode, Nodes: []string{"n2"}, BlocksReports: leads}
		return func(c *drainCase) { c.view.Findings = []publish.Finding{f} }
	}
	for i, row := range []struct {
		state, reason string
		finding       *publish.Finding
		change        func(*drainCase)
		want          Verdict
	}{
		{"IDLE", "", nil, nil, Fine},
		{"IDLE", "", old, nil, Drain},
		{"ALLOCATED", "", old, func(c *drainCase) { c.silent = true }, Drain},
		{"IDLE", drainedReason, old, nil, Drain}, // An administrator resumed the node, and Slurm kept the reason.
		{"DOWN", rollcallReason, old, nil, Drain},
		{"IDLE", "", young, nil, Degraded},
		{"IDLE", "", old, func(c *drainCase) { c.limits = defaultLimits() }, Degraded},
		{"IDLE", "", old, func(c *drainCase) { c.member.Outage = &publish.Expected{} }, Degraded},
		{"IDLE", "", old, func(c *drainCase) { c.member.Expected = &publish.Expected{} }, Degraded},
		{"IDLE", "", old, func(c *drainCase) { c.view.Valid = false }, Fine},
		{"IDLE", "", old, func(c *drainCase) { c.limits.Max = Share{} }, HeldDrain},

		// The state and the reason that an administrator set are kept.
		{"IDLE+DRAIN", "bad DIMM", old, nil, OutOfUse},
		{"DOWN", "bad DIMM", old, nil, OutOfUse},
		{"IDLE+MAINTENANCE+RESERVED", "", old, nil, OutOfUse},
		{"IDLE+DRAIN", "bad DIMM", nil, nil, Fine},
		{"IDLE+DRAIN", drainedReason + "; keep out", nil, nil, Fine},
		{"ALLOCATED+DRAIN+REBOOT_REQUESTED", drainedReason, nil, nil, Fine},
		{"IDLE+DRAIN+INVALID_REG", drainedReason, nil, nil, Fine},
		{"DOWN", drainedReason, nil, nil, Fine},

		// A drain ends only if the node is known to be healthy.
		{"IDLE+DRAIN", drainedReason, nil, nil, Resume},
		{"MIXED+DRAIN", drainedReason + confirmedSuffix, nil, nil, Resume},
		{"DOWN+DRAIN", drainedReason, nil, nil, Resume},
		{"IDLE+DRAIN", drainedReason, nil, func(c *drainCase) { c.limits = defaultLimits() }, Resume},
		{"IDLE+DRAIN", drainedReason, nil, func(c *drainCase) { c.silent = true }, AwaitingSlurmd},
		{"IDLE+DRAIN", drainedReason, young, nil, Drained},
		{"IDLE+DRAIN", drainedReason, old, nil, Drained},
		{"IDLE+DRAIN", drainedReason, nil, func(c *drainCase) { c.fresh = true }, Drained},
		{"IDLE+DRAIN", drainedReason, nil, func(c *drainCase) { c.view.Findings = nil }, Drained},
		{"IDLE+DRAIN", drainedReason, nil, func(c *drainCase) { c.member.State = view.Stale }, Drained},
		{"IDLE+DRAIN", drainedReason, nil, func(c *drainCase) { c.view.FindingsOmitted = 1 }, Drained},
		{"IDLE+DRAIN", drainedReason, nil, func(c *drainCase) { c.member.Expected = &publish.Expected{} }, Drained},
		{"IDLE+DRAIN", drainedReason, nil, wider(publish.ScopeFabric), Drained},
		{"IDLE+DRAIN", drainedReason, nil, wider(publish.ScopeGroup, 0), Drained},
		{"IDLE+DRAIN", drainedReason, nil, wider(publish.ScopeGroup, 1), Resume},
		{"IDLE+DRAIN", drainedReason, nil, noTCP(true), Drained},
		{"IDLE+DRAIN", drainedReason, nil, noTCP(false), Resume},
		{"IDLE+DRAIN", drainedReason, nil, gone, Drained},
		{"ALLOCATED+DRAIN", drainedReason, nil, gone, SetDown},
	} {
		c := drainCase{
			member: publish.Member{Name: "n1", State: view.Alive, Incarnation: "1", Degraded: row.finding},
			node:   Node{Name: "n1", State: row.state, Reason: row.reason},
			view:   publish.Document{Valid: true, Findings: []publish.Finding{}},
			limits: drainingLimits(),
		}
		if row.change != nil {
			row.change(&c)
		}
		if got := c.verdict(); got != row.want {
			t.Errorf("row %d, %s %q: %v, want %v", i, row.state, row.reason, got, row.want)
		}
	}
}

// Drains share the rate limit with crashes, but drains that are only due hold no crashed node.
func TestCrashesPrecedeDrains(t *testing.T) {
	limits := drainingLimits()
	limits.Max = Share{nodes: 2}
	nodes := []JudgedNode{{Verdict: Drain}, {Verdict: Drain}, {Verdict: SetDown}}
	if state := applyRateLimit(nodes, ledger{}, limits); state.Held != 2 || nodes[0].Verdict != HeldDrain || nodes[2].Verdict != SetDown {
		t.Errorf("%v: %+v", state, nodes)
	}
	recent, now := ledger{}, time.Now()
	recent.update([]Node{
		{Name: "n1", State: "IDLE+DRAIN", Reason: drainedReason, Set: now},
		{Name: "n2", State: "IDLE+DRAIN", Reason: drainedReason + confirmedSuffix, Set: now},
		{Name: "n3", State: "IDLE+DRAIN", Reason: "bad DIMM", Set: now},
	}, limits.Window, now)
	if len(recent) != 1 || recent["n1"].IsZero() {
		t.Errorf("the ledger counts %v, want n1", recent)
	}
}

func TestDrainKeysAreValidated(t *testing.T) {
	for _, key := range []string{"drain_delay", "resume_delay"} {
		for _, value := range []string{"30", `"-1s"`, `"25h"`, `"0s"`, `"5m"`} {
			l := defaultLimits()
			err := l.parse(fmt.Appendf(nil, "%s = %s", key, value))
			if isValid := slices.Contains([]string{`"0s"`, `"5m"`}, value); isValid != (err == nil) {
				t.Errorf("%s = %s: %v", key, value, err)
			}
		}
	}
}

// The reason of a drain is recognized for any name of a check, and never passes for the reason of a DOWN node.
func FuzzDrainReason(f *testing.F) {
	f.Add("/lustre", false)
	f.Add("x, gone since epoch 4, 2026-12-21T07:20:13\n\xff", true)
	f.Fuzz(func(t *testing.T, check string, confirmed bool) {
		text := drainReason(&publish.Finding{Code: publish.CodeCheckHung, Check: check, Since: time.Now()}, confirmed)
		_, isDown := parseReason(text)
		if ours, got := parseDrainReason(text); !ours || got != confirmed || isDown || strings.Contains(text, "\n") {
			t.Errorf("%q: ours %v, confirmed %v, reason of a DOWN node %v", text, ours, got, isDown)
		}
	})
}

func TestAcknowledgedFindingStartsAndEndsNoDrain(t *testing.T) {
	d := &publish.Document{Valid: true, Members: []publish.Member{{Name: "n1", State: view.Alive, Incarnation: "1"}}}
	d.SetFindings([]publish.Finding{{Scope: publish.ScopeNode, Nodes: []string{"n1"}, Acknowledged: &publish.Expected{}}})
	if m := &d.Members[0]; m.Degraded != nil || isHealthy(m, d) {
		t.Errorf("degraded: %v, healthy: %v", m.Degraded, isHealthy(m, d))
	}
}
