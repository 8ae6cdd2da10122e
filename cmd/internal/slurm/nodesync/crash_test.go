package nodesync

import (
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/view"
	"rollcall/view/publish"
)

// assessDown judges the node n1, which Slurm has set DOWN at the given time, and whose slurmd answers.
func assessDown(reason string, set time.Time, d *publish.Document, known facts) *Assessment {
	known.answers = map[string]probeResult{"n1": {answers: true}}
	return decide([]Node{{Name: "n1", State: "DOWN", Reason: reason, Set: set}}, d, known, Limits{})
}

// crashAndReturn returns a view and the events of a cluster that has never been away, and in which n1 was out.
func crashAndReturn(crash, back time.Time, hasLeft bool) (*publish.Document, facts) {
	evidence := []publish.Evidence{{Name: "n1", Why: "5 rounds unanswered", Left: hasLeft}}
	d := &publish.Document{Valid: true, Instance: 1, Members: []publish.Member{{Name: "n1", State: view.Alive, Since: back}}}
	return d, facts{removed: collectRemovals([]publish.EventDocument{
		{Top: true, Kind: "installed", At: crash, To: 4, Removed: []string{"n1"}, Evidence: evidence},
		{Top: true, Kind: "installed", At: back, To: 5, Joined: []string{"n1"}},
	})}
}

// TestNodeDownedBySlurmIsResumedAfterCrash checks that a node that Slurm itself set DOWN is resumed like any other
// crashed node. That requires a record of a crash that precedes Slurm's reason.
func TestNodeDownedBySlurmIsResumedAfterCrash(t *testing.T) {
	crash := time.Date(2026, 12, 21, 7, 0, 0, 900, time.Local)
	back := crash.Add(10 * time.Minute)
	for _, c := range []struct {
		reason string
		set    time.Time
		left   bool
		want   Verdict
	}{
		{reason: rebooted, set: back.Add(time.Minute), want: Resume},
		{reason: rebooted, set: crash.Truncate(time.Second), want: Resume},
		// An administrator has left it DOWN since then.
		{reason: rebooted, set: crash.Add(-time.Hour), want: OutOfUse},
		{reason: rebooted, set: back.Add(time.Minute), left: true, want: OutOfUse},
		{reason: silent, set: crash.Add(5 * time.Minute), want: Resume},
		{reason: silent, set: back.Add(time.Minute), want: OutOfUse}, // Only its slurmd is dead.
		{reason: "bad DIMM", set: back, want: Fine},
	} {
		d, known := crashAndReturn(crash, back, c.left)
		if got := assessDown(c.reason, c.set, d, facts{}).Nodes[0].Verdict; c.want != Fine && got != OutOfUse {
			t.Errorf("%+v, without a record: %v, want %v", c, got, OutOfUse)
		}
		if got := assessDown(c.reason, c.set, d, known).Nodes[0].Verdict; got != c.want {
			t.Errorf("%+v: %v, want %v", c, got, c.want)
		}
	}
}

// TestNodeIsResumedAfterPowerFailureOfSite checks the nodes that rebooted while the cluster was down.
func TestNodeIsResumedAfterPowerFailureOfSite(t *testing.T) {
	const day = 24 * time.Hour
	boot := time.Date(2026, 12, 21, 7, 0, 0, 0, time.Local)
	join := func(instance uint32, from uint64, uptime time.Duration, names ...string) publish.EventDocument {
		return publish.EventDocument{
			Top: true, Kind: "installed", Node: "head", Instance: instance, From: from, To: from + 1,
			At: boot.Add(uptime), AtNS: uint64(uptime), Joined: names,
		}
	}
	restart, back, left := join(2, 0, time.Minute, "head"), join(2, 3, 5*time.Minute, "n1"), join(2, 4, time.Hour)
	left.Removed, left.Evidence = []string{"n1"}, []publish.Evidence{{Name: "n1", Left: true}}
	// If the service's host has a UPS, the cluster re-forms, and one epoch replaces the other nodes' incarnations.
	first, reformed := join(1, 0, time.Minute, "head", "n1"), join(1, 2, day, "n1")
	reformed.To, reformed.Removed = 1000000000001, reformed.Joined
	skipped := reformed
	skipped.From, skipped.To = 42, 44
	// If another host has a UPS, the first instance restarts. In one group, the leader's first event has a From.
	resumed, resumedAsLeader := first, join(1, 1000000000000, day, "head", "n1")
	resumed.To, resumedAsLeader.To = 1000000000003, 1000000000001
	// The node reboots gracefully, and Slurm sets it DOWN. The cluster restarts ten minutes later.
	const repair = day - 10*time.Minute
	repaired, again := join(2, 5, repair, "n1"), reformed
	again.Instance = 2
	third := join(3, 0, day, "head", "n1")
	type events = []publish.EventDocument
	for _, c := range []struct {
		name   string
		events events
		set    time.Duration // set is the time from the boot until Slurm set the node DOWN.
		want   Verdict
	}{
		{"in the first view", events{join(2, 0, time.Minute, "head", "n1")}, 30 * time.Second, Resume},
		{"in a later view", events{restart, back}, 6 * time.Minute, Resume},
		{"DOWN before the failure", events{restart, back}, -time.Hour, OutOfUse},
		{"left after the failure", events{restart, back, left, join(2, 5, 2*time.Hour, "n1")}, 2 * time.Hour, OutOfUse},
		{"a large site has displaced the first view", events{back}, 6 * time.Minute, Resume},
		{"a large site has displaced the node's return", events{join(2, 900, 5*time.Minute, "n2")}, 6 * time.Minute, Resume},
		{"the events of a day are lost", events{join(2, 900, day, "n1")}, day, OutOfUse},
		{"the cluster forms a day later", events{join(2, 0, day, "head", "n1")}, day - time.Minute, Resume},
		{"DOWN long before this host became a node", events{join(2, 0, 30*day, "head", "n1")}, day, OutOfUse},
		{"DOWN after the cluster re-formed", events{first, reformed}, day + time.Minute, Resume},
		{"DOWN while the cluster had no quorum", events{first, reformed}, day - time.Minute, Resume},
		{"DOWN long before it lost the quorum", events{first, reformed}, time.Hour, OutOfUse},
		{"DOWN before an epoch that merely skips a number", events{first, skipped}, day - time.Minute, OutOfUse},
		{"this host outlasted the instance", events{first, join(2, 0, day, "head", "n1")}, day, Resume},
		{"left and returned before the failure", events{restart, back, left, join(2, 5, 2*time.Hour, "n1"), third}, day, Resume},
		{"left before the failure", events{restart, back, left, third}, day, OutOfUse},
		{"another host outlasted the failure", events{resumed}, 2 * time.Minute, Resume},
		{"another host outlasted it, and this one leads a day later", events{resumedAsLeader}, day, Resume},
		{"DOWN for a repair before a restart", events{restart, left, repaired, third}, repair + time.Minute, OutOfUse},
		{"DOWN for a repair before the cluster re-formed", events{restart, left, repaired, again}, repair + time.Minute, OutOfUse},
		{"DOWN for a repair before both", events{restart, left, repaired, again, third}, repair + time.Minute, OutOfUse},
		{"in use after a repair, and DOWN after a restart", events{restart, left, repaired, third}, day, Resume},
		{"the cluster is new", events{first}, 6 * time.Minute, OutOfUse},
	} {
		// The service's host has joined a minute after its boot, unless an event says otherwise.
		last, joinedAt := c.events[len(c.events)-1], boot.Add(time.Minute)
		for _, e := range c.events {
			if slices.Contains(e.Joined, "head") {
				joinedAt = e.At
			}
		}
		d := &publish.Document{Valid: true, Instance: last.Instance, Epoch: last.To, Members: []publish.Member{
			{Name: "head", State: view.Alive, Since: joinedAt}, {Name: "n1", State: view.Alive, Since: last.At},
		}}
		if got := assessDown(rebooted, boot.Add(c.set), d, facts{removed: collectRemovals(c.events)}).Nodes[0].Verdict; got != c.want {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}

// TestStateAfterClusterWasAwayDecidesOnResume gives the service no event about the node, and shows it the states that
// the daemon reports until the node returns. A daemon of 0.7 reports only absent.
func TestStateAfterClusterWasAwayDecidesOnResume(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		late   time.Duration // late is the time from the cluster's return to the node's.
		states []view.State
		want   Verdict
	}{
		{time.Minute, nil, Resume},
		{time.Minute, []view.State{view.Unknown}, Resume},
		{time.Minute, []view.State{view.Left, view.Joining}, OutOfUse},
		{time.Hour, []view.State{view.Absent, view.Gone, view.Joining}, Resume},
		{time.Hour, []view.State{view.Absent}, Resume},
		{time.Hour, []view.State{view.Unknown, view.Left}, OutOfUse},
		{time.Hour, nil, OutOfUse},
	} {
		known := facts{histories: histories{}, removed: removals{self: "head"}}
		d := &publish.Document{Valid: true, Instance: 2, Members: []publish.Member{{Name: "head", State: view.Alive, Since: now.Add(-c.late)}, {}}}
		for _, state := range c.states {
			d.Members[1] = publish.Member{Name: "n1", State: state}
			known.histories.observe(d)
		}
		d.Members[1] = publish.Member{Name: "n1", State: view.Alive, Incarnation: "1", Since: now}
		known.histories.observe(d)
		known.histories.observe(d)
		if got := assessDown(rebooted, now, d, known).Nodes[0].Verdict; got != c.want {
			t.Errorf("%+v: %v, want %v", c, got, c.want)
		}
	}
}

// TestResumeReplacesSlurmsReason checks that resuming replaces Slurm's own reason, which would hide the next crash.
func TestResumeReplacesSlurmsReason(t *testing.T) {
	crash := time.Date(2026, 12, 21, 7, 0, 0, 0, time.Local)
	back := crash.Add(time.Minute)
	d, known := crashAndReturn(crash, back, false)
	const why = "rollcall: 5 rounds unanswered, gone since epoch 4, 2026-12-21T07:00:00"
	for reason, want := range map[string][]string{
		rebooted:       {"update", "NodeName=n1", "State=RESUME", "Reason=" + why},
		rollcallReason: {"update", "NodeName=n1", "State=RESUME"},
	} {
		var got [][]string
		for _, u := range assessDown(reason, back, d, known).updates(false) {
			got = append(got, u.calls()...)
		}
		if diff := cmp.Diff([][]string{want}, got); diff != "" {
			t.Errorf("the calls for the reason %q differ (-want +got):\n%s", reason, diff)
		}
	}
	if !isOurs(why) {
		t.Errorf("the service does not recognize the reason %q", why)
	}
}
