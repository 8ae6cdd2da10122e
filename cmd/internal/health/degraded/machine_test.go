package degraded

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/view"
)

func TestOutdatedVerdictIsIgnored(t *testing.T) {
	m := testMachine("n5")
	for _, c := range []struct {
		from      string
		seq       int64
		installed bool
	}{{"n4", 7, true}, {"n4", 8, true}, {"n0", 5, true}, {"n0", 4, false}, {"n4", 9, false}, {"n0", 6, true}} {
		msg := &Message{Kind: kindVerdict, From: c.from, Seq: c.seq, Verdict: Verdict{Omitted: int(c.seq)}}
		if out := m.Step(Input{Now: testStart, Message: msg}); out.Changed != c.installed {
			t.Errorf("D4: verdict %d of %s: installed is %t, want %t", c.seq, c.from, out.Changed, c.installed)
		}
	}
}

func TestVerdictBeforeFirstViewIsIgnored(t *testing.T) {
	m := New(testMachine("n5").config)
	if out := m.Step(Input{Now: testStart, Message: &Message{Kind: kindVerdict, From: "n0", Seq: 1}}); out.Changed {
		t.Error("a node without a view installed a verdict")
	}
}

// TestPingsWithoutResultAreNoEvidence runs a node whose prober reports nothing, or only unknown IDs.
func TestPingsWithoutResultAreNoEvidence(t *testing.T) {
	m, now := testMachine("n5"), testStart
	for range 100 {
		out := m.Step(Input{Now: now, Results: []Result{{ID: m.nextID + 7, Outcome: Lost}}})
		if len(m.trials) > 0 || len(m.batches) > 1 {
			t.Fatalf("%d trials and %d batches are in progress", len(m.trials), len(m.batches))
		}
		now = out.Wake
	}
}

func TestFarPeersAreFewAndStable(t *testing.T) {
	var c Cluster
	for g := range uint16(40) {
		c.Groups = append(c.Groups, Group{Number: g})
		for slot := range uint16(250) {
			c.Groups[g].Members = append(c.Groups[g].Members, view.Identity{Name: fmt.Sprintf("n%d-%d", g, slot), Group: g, Slot: slot})
		}
	}
	r := newRoster(c, "n7-7", 0)
	before := r.farPeers()
	g := &c.Groups[before[0].Group]
	g.Members = slices.Delete(g.Members, int(before[0].Slot), int(before[0].Slot)+1)
	r = newRoster(c, "n7-7", 7)
	added := slices.DeleteFunc(slices.Clone(r.farPeers()), func(p view.Identity) bool { return slices.Contains(before, p) })
	if len(before) != farMax || len(added) != 1 {
		t.Errorf("D5: %d far peers, and %d new ones after one has left", len(before), len(added))
	}
}

// TestEveryOtherGroupIsScreened uses the smallest groups whose members can divide all other groups among themselves.
func TestEveryOtherGroupIsScreened(t *testing.T) {
	for groups, size := range map[uint16]uint16{14: 2, 97: 8, 248: 21} {
		var c Cluster
		for g := range groups {
			c.Groups = append(c.Groups, Group{Number: g})
			for slot := range size {
				c.Groups[g].Members = append(c.Groups[g].Members, view.Identity{Name: fmt.Sprintf("n%d-%d", g, slot), Group: g, Slot: slot})
			}
		}
		screened := map[uint16]bool{}
		for _, member := range c.Groups[7].Members {
			r := newRoster(c, member.Name, 7)
			for _, peer := range r.farPeers() {
				screened[peer.Group] = true
			}
		}
		if len(screened) != int(groups)-1 {
			t.Errorf("D1: %d members screen %d of %d other groups", size, len(screened), groups-1)
		}
	}
}

// BenchmarkScreen measures one wake-up of a member at rest.
func BenchmarkScreen(b *testing.B) {
	m, in := testMachine("n5"), Input{Now: testStart.Add(time.Minute), Message: &Message{Kind: kindVerdict, From: "n0"}}
	b.ReportAllocs()
	for b.Loop() {
		out := m.Step(in)
		in = Input{Now: out.Wake, Results: in.Results[:0]}
		for _, p := range out.Pings {
			in.Results = append(in.Results, Result{p.ID, Answered})
		}
	}
}

func TestBackgroundLossDoesNotProlongAStall(t *testing.T) {
	var s series
	for tick := range 140 {
		if tick < 99 {
			s.add(count{sent: 64, lost: 64})
		} else {
			s.add(count{sent: 64, lost: tick % 2})
		}
	}
	if !s.paused {
		t.Error("D3: a stall and the light loss after it count as steady loss")
	}
}

func TestUnreachedLeaderStepsDownOnce(t *testing.T) {
	m, now := testMachine("n0"), testStart
	m.Step(Input{Now: now, Message: &Message{Kind: kindVerdict, From: "n0", Seq: 1}})
	for _, step := range []struct {
		event            string
		screens          int
		in               Input
		stepsDown, known bool
	}{
		{"one peer cannot connect", connectEvery, Input{Accepted: 1, LeadsUnreached: true}, false, true},
		{"another peer can", connectEvery, Input{Accepted: 2, LeadsUnreached: true}, false, true},
		{"no peer can", connectEvery, Input{Accepted: 2, LeadsUnreached: true}, true, false},
		{"the election runs", 1, Input{Accepted: 2}, true, false},
		{"the successor leads", 1, Input{Accepted: 2, AnotherLeads: true}, false, false},
		{"the leadership returns", 100, Input{Accepted: 2, LeadsUnreached: true}, false, false},
		{"the port is repaired", 1, Input{Accepted: 3}, false, true},
		{"the port fails again", 2 * connectEvery, Input{Accepted: 3, LeadsUnreached: true}, true, false},
	} {
		for range step.screens {
			now = now.Add(ScreenInterval)
			step.in.Now = now
			if before := m.StepsDown(); !m.Step(step.in).Changed && m.StepsDown() != before {
				t.Errorf("%s: the change is not reported", step.event)
			}
		}
		if m.StepsDown() != step.stepsDown || m.Known() != step.known {
			t.Errorf("%s: steps down %t, known %t", step.event, m.StepsDown(), m.Known())
		}
	}
}

// TestLeaderAmongSilentMembersStays runs a leader whose members accept connections but never open one, as 0.4 does.
func TestLeaderAmongSilentMembersStays(t *testing.T) {
	m, in := testMachine("n0"), Input{Now: testStart}
	for in.Now.Sub(testStart) < 5*time.Minute {
		out := m.Step(in)
		in = Input{Now: out.Wake}
		for _, peer := range out.Connects {
			in.Connections = append(in.Connections, Connection{Peer: peer, Accepted: true})
		}
		if m.StepsDown() {
			t.Fatalf("D3: the leader steps down after %s", in.Now.Sub(testStart))
		}
	}
}
