package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/cmd/internal/health/degraded"
)

func (w *world) failChecks(n *node, checks ...string) {
	in := degraded.Input{HostChecked: true}
	for _, c := range checks {
		in.Host = append(in.Host, degraded.HostFault{Code: "check_hung", Check: c, Detail: "no answer"})
	}
	w.step(n, in)
}

// keeps fails the test if any node that knows the verdict shows anything but want during the given time.
func (w *world) keeps(t *testing.T, d time.Duration, want ...string) {
	t.Helper()
	if after, ok := w.until(d, func() bool { return !w.shows(want, func(n *node) bool { return n.machine.Known() }) }); ok {
		t.Fatalf("D4: after %s, a node no longer shows %q", after, want)
	}
}

func TestHostFaultReachesAllNodesAndClears(t *testing.T) {
	w := newWorld(racks, 1)
	w.failChecks(w.nodes[6], "disk")
	w.expect(t, "D1", 2*second, "node n6 check_hung")
	w.keeps(t, 5*time.Minute, "node n6 check_hung")
	w.failChecks(w.nodes[6])
	w.expect(t, "D4", 3*second)
}

func TestCheckThatFailsEverywhereIsOneFinding(t *testing.T) {
	w := newWorld(shape{4, 16, 1}, 1)
	for _, n := range w.nodes {
		w.after(w.between(0, time.Minute), func() { w.failChecks(n, "/lustre") })
	}
	w.run(70 * second)
	clear(w.seen)
	w.expect(t, "D6", second, "fabric check_hung")
}

func TestFindingsAreLimited(t *testing.T) {
	w := newWorld(shape{10, 8, 1}, 1)
	for _, n := range w.nodes {
		w.failChecks(n, "a", "b", "c", "d", "e")
	}
	w.run(time.Minute)
	v := w.nodes[77].machine.Verdict()
	if all := len(w.nodes) * degraded.HostFaultsMax; len(v.Findings) != degraded.FindingsMax || v.Omitted != all-degraded.FindingsMax {
		t.Errorf("D6: %d findings and %d omitted, of %d", len(v.Findings), v.Omitted, all)
	}
}

func TestFindingsSurviveFailovers(t *testing.T) {
	want := []string{"node n10 check_hung", "node n11 check_hung", "node n6 loss"}
	for name, event := range map[string]func(w *world){
		"the root crashes":           func(w *world) { w.disconnect(time.Minute, true, w.nodes[0]) },
		"the leaders crash":          func(w *world) { w.disconnect(time.Minute, true, w.nodes[4], w.nodes[8]) },
		"all three crash":            func(w *world) { w.disconnect(time.Minute, true, w.nodes[0], w.nodes[4], w.nodes[8]) },
		"the root's daemon restarts": func(w *world) { w.start(w.nodes[0], true) },
		"a leader's daemon restarts": func(w *world) { w.start(w.nodes[8], true) },
		"its leader restarts":        func(w *world) { w.start(w.nodes[4], true) },
		"the lossy node restarts":    func(w *world) { w.start(w.nodes[6], true) },
		"a leader is elected again":  func(w *world) { w.reelect(w.nodes[8]) },
		"the root is elected again":  func(w *world) { w.reelect(w.nodes[0]) },
		"a tenth of the RPCs fail":   func(w *world) { w.rpcLoss = 0.1 },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(racks, 1)
			w.faults = []fault{drop(0.05, atLink(6))}
			w.nodes[11].forgetful = true // Its check is not lasting, so only its reports keep the finding.
			w.failChecks(w.nodes[10], "disk")
			w.failChecks(w.nodes[11], "disk")
			w.expect(t, "D1", time.Minute, want...)
			since := w.nodes[1].machine.Verdict().Findings[0].Since
			w.run(16 * second) // The next repetition of the reports is as far away as possible.
			event(w)
			w.keeps(t, 150*second, want...)
			w.expect(t, "D4", second, want...)
			if got := w.nodes[1].machine.Verdict().Findings[0].Since; !got.Equal(since) {
				t.Errorf("D4: the finding's time changed from %s to %s", since, got)
			}
		})
	}
}

// TestNewLeaderAwaitsReports uses several seeds, because a report may also arrive before the new leader's view.
func TestNewLeaderAwaitsReports(t *testing.T) {
	for seed := range uint64(10) {
		w := newWorld(shape{2, 4, 1}, seed)
		w.nodes[7].forgetful = true // Its check is not lasting, so only its reports keep the finding.
		w.failChecks(w.nodes[7], "disk")
		w.run(10 * second)
		w.disconnect(time.Minute, true, w.nodes[4])
		w.keeps(t, 20*second, "node n7 check_hung")
	}
}

// reelect lets a leader lose its roles and regain them so quickly that no other node notices.
func (w *world) reelect(n *node) {
	c := degraded.Cluster{Root: w.cluster.Root, Groups: slices.Clone(w.cluster.Groups)}
	if c.Groups[n.Group].Leader = ""; c.Root == n.Name {
		c.Root = ""
	}
	w.step(n, degraded.Input{Cluster: &c})
	w.after(viewJitter, func() { w.step(n, degraded.Input{Cluster: w.cluster}) })
}

// TestFindingsReturnWithTheirGroup stalls an uplink. The group keeps its leader, and never sees a view without itself.
func TestFindingsReturnWithTheirGroup(t *testing.T) {
	w := newWorld(racks, 1)
	w.failChecks(w.nodes[14], "disk")
	w.expect(t, "D1", 2*second, "node n14 check_hung")
	w.run(10 * second)
	for _, c := range []*degraded.Cluster{{Root: w.cluster.Root, Groups: w.cluster.Groups[:3]}, w.cluster} {
		w.run(2 * second)
		for _, n := range w.nodes[:12] {
			w.step(n, degraded.Input{Cluster: c})
		}
	}
	w.expect(t, "D4", 3*second, "node n14 check_hung")
}

func TestRootReportsAfterItsClockWasSetBack(t *testing.T) {
	w := newWorld(racks, 1)
	w.nodes[0].behind = time.Hour
	w.start(w.nodes[0], true)
	w.run(2 * time.Minute)
	w.failChecks(w.nodes[6], "disk")
	w.expect(t, "D1", 2*second, "node n6 check_hung")
}

// TestFindingLastsWithSlowHeartbeats uses the reply timeout for an interval of 1 s and five rounds.
func TestFindingLastsWithSlowHeartbeats(t *testing.T) {
	w := newWorld(small, 1)
	w.timeout = 7 * second
	for _, n := range w.nodes {
		w.start(n, false)
	}
	w.faults = []fault{drop(0.05, atLink(2))}
	w.expect(t, "D1", 2*time.Minute, "node n2 loss")
	w.keeps(t, 3*time.Minute, "node n2 loss")
}

// TestFindingsExpireWithTheirSource stops a daemon that keeps its role. A failed check must not expire, so a list
// either contains it or is unknown.
func TestFindingsExpireWithTheirSource(t *testing.T) {
	const failed = "node n6 check_hung"
	for name, c := range map[string]struct {
		stopped int
		want    []string // want is nil if the list must be unknown.
	}{"its leader": {4, []string{failed}}, "the root": {0, nil}} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(racks, 1)
			w.faults = []fault{cutNodes(5, 7)}
			w.failChecks(w.nodes[6], "disk")
			w.expect(t, "D1", time.Minute, failed, "path n5 n7 unreachable")
			w.nodes[c.stopped].machine = nil
			w.run(110 * second)
			for _, n := range w.nodes {
				want := c.want
				if n.Group == w.nodes[c.stopped].Group {
					want = nil
				}
				if n.machine != nil && (!slices.Equal(n.labels(), want) || n.machine.Known() != (want != nil)) {
					t.Fatalf("D4: %s shows %q (known: %t)", n.Name, n.labels(), n.machine.Known())
				}
			}
		})
	}
}

func TestRepairWithARestartClearsTheFinding(t *testing.T) {
	w := newWorld(racks, 1)
	w.failChecks(w.nodes[6], "disk")
	w.expect(t, "D1", 2*second, "node n6 check_hung")
	w.start(w.nodes[6], true)
	w.keeps(t, 40*second, "node n6 check_hung") // A check that still hangs needs this time to fail again.
	clear(w.seen)
	w.expect(t, "D4", 15*second)
}

// TestLostWithdrawalIsRepeated loses the report of a repair, and its first repetition.
func TestLostWithdrawalIsRepeated(t *testing.T) {
	w := newWorld(racks, 1)
	w.failChecks(w.nodes[6], "disk")
	w.expect(t, "D1", 2*second, "node n6 check_hung")
	w.rpcLoss = 1
	w.failChecks(w.nodes[6])
	w.run(10 * second)
	w.rpcLoss = 0
	clear(w.seen)
	w.expect(t, "D4", 30*second)
}

// TestRebootedRootClearsItsPredecessorsFinding makes a node the root before it has learned the verdict.
func TestRebootedRootClearsItsPredecessorsFinding(t *testing.T) {
	w := newWorld(racks, 1)
	w.failChecks(w.nodes[6], "disk")
	w.expect(t, "D1", 2*second, "node n6 check_hung")
	w.start(w.nodes[0], false)
	w.failChecks(w.nodes[6])
	w.run(15 * second)
	if !w.shows(nil, anyNode) {
		t.Errorf("D4: 15 s after the repair, n15 shows %q", w.nodes[15].labels())
	}
}

func TestRestartedDaemonLearnsTheVerdict(t *testing.T) {
	w := newWorld(racks, 1)
	for _, i := range []int{5, 8} {
		if w.start(w.nodes[i], true); w.nodes[i].machine.Known() {
			t.Errorf("n%d knows a verdict before it has received one", i)
		}
	}
	w.expect(t, "D4", second)
}

// TestNodesThatFailTogetherAreUnsteady is the flip-flop experiment, in which two nodes are out for 20 s in every 40 s.
func TestNodesThatFailTogetherAreUnsteady(t *testing.T) {
	w := newWorld(shape{2, 8, 1}, 1)
	for i := range 3 {
		w.expect(t, "D3", second)
		if i == 2 {
			w.disconnect(2*second, true, w.nodes[8]) // The count survives a change of leader.
			w.run(3 * second)
		}
		w.disconnect(20*second, false, w.nodes[11], w.nodes[12])
		w.run([]time.Duration{40 * second, 40 * second, 20 * second}[i])
	}
	w.expect(t, "D1", 3*second, "node n11 unsteady", "node n12 unsteady")
	w.keeps(t, 9*time.Minute, "node n11 unsteady", "node n12 unsteady")
	w.expect(t, "D4", 70*second)
}

// TestBriefSharedOutagesAddUp removes two nodes together for less than the grace period. Quarantine never stops them,
// so they must be named if that continues. A few such stalls, or rare ones, are no fault.
func TestBriefSharedOutagesAddUp(t *testing.T) {
	w := newWorld(small, 1)
	flap := func(times int, pause time.Duration) {
		for range times {
			w.disconnect(6*second, false, w.nodes[6], w.nodes[7])
			w.run(6*second + pause)
		}
	}
	flap(8, 11*time.Minute)
	flap(5, 9*second)
	w.expect(t, "D3", second)
	flap(1, 0)
	w.expect(t, "D1", 10*second, "node n6 unsteady", "node n7 unsteady")
	w.expect(t, "D4", 11*time.Minute)
}

func TestLinkIsNamedDuringAFaultBetweenGroups(t *testing.T) {
	w := newWorld(shape{3, 16, 1}, 1)
	w.faults = []fault{drop(0.05, betweenGroups)}
	w.expect(t, "D1", time.Minute, "fabric loss")
	w.faults = append(w.faults, drop(0.05, atLink(25)))
	w.expect(t, "D1", time.Minute, "fabric loss", "node n25 loss")
}

// TestEndsOfACutAreNotBlamedForTheFabric adds a wide fault to a cut, so that both ends of the cut lose pings to
// all peers and have an accuser.
func TestEndsOfACutAreNotBlamedForTheFabric(t *testing.T) {
	for _, delay := range []time.Duration{0, 8 * second, 16 * second, 24 * second} {
		w := newWorld(racks, 1)
		w.faults = []fault{cutNodes(1, 2)}
		w.expect(t, "D1", time.Minute, "path n1 n2 unreachable")
		w.run(delay)
		w.faults = append(w.faults, drop(0.05, everywhere))
		w.run(time.Minute)
		if wrong := w.wrong([]string{"path n1 n2 unreachable", "fabric loss"}); wrong != nil {
			t.Errorf("after %s: D2: wrong findings %q", delay, wrong)
		}
	}
}

// TestSpreadingLossBlamesNoNode lets congestion begin at one link, and reach the whole fabric within the grace period.
// By then, the first trials have stopped pinging their controls.
func TestSpreadingLossBlamesNoNode(t *testing.T) {
	for _, share := range []float64{0.05, 0.2} {
		for seed := range uint64(10) {
			w := newWorld(racks, seed)
			w.run(w.between(0, 5*second))
			w.faults = []fault{drop(share, atLink(2))}
			w.run(9 * second)
			w.faults = []fault{drop(share, everywhere)}
			w.run(45 * second)
			if wrong := w.wrong([]string{"fabric loss"}); wrong != nil {
				t.Errorf("loss %g, seed %d: D2: wrong findings %q", share, seed, wrong)
			}
		}
	}
}

// TestDeadECMPPathBlamesNoUplink uses seeds with which one group notices the fault well before the others.
func TestDeadECMPPathBlamesNoUplink(t *testing.T) {
	for _, seed := range []uint64{1467, 1713, 1720, 1813, 2107, 2336, 2353, 2568, 2762, 2897, 3837, 3862} {
		w := newWorld(racks, seed)
		w.run(w.between(0, 5*second))
		w.faults = []fault{drop(1, betweenGroups, oneOf(16, true))}
		w.run(40 * second)
		if wrong := w.wrong([]string{"fabric flows"}); wrong != nil {
			t.Errorf("seed %d: D2: wrong findings %q", seed, wrong)
		}
		if !w.shows([]string{"fabric flows"}, anyNode) {
			t.Errorf("seed %d: D1: the fault is not named", seed)
		}
	}
}

// rates returns the pings, messages and steps per node and second during the given time.
func (w *world) rates(d time.Duration) (pings, messages, steps float64) {
	w.pings, w.messages, w.steps = 0, 0, 0
	w.run(d)
	per := float64(len(w.nodes)) * d.Seconds()
	return float64(w.pings) / per, float64(w.messages) / per, float64(w.steps) / per
}

func TestCostAtRestIsConstant(t *testing.T) {
	shapes := []shape{tiny, racks, {16, 64, 1}}
	if *long {
		shapes = append(shapes, shape{40, 250, 1})
	}
	for _, s := range shapes {
		w := newWorld(s, 1)
		w.noise = 0
		w.run(time.Minute) // After a stray loss, a node needs this long to return to its turn.
		if pings, messages, steps := w.rates(30 * second); pings != 6.4 || messages != 0 || steps != 0.2 {
			t.Errorf("D5: %v: %g pings, %g messages and %g wake-ups per node and second", s, pings, messages, steps)
		}
	}
}

// TestFabricFaultCausesNoStorm checks the load on the average node while the fault is being named, and afterwards.
func TestFabricFaultCausesNoStorm(t *testing.T) {
	s := shape{3, 100, 1}
	if *long {
		s = shape{40, 250, 1}
	}
	for name, f := range map[string]fault{
		"loss":  drop(0.05, everywhere),
		"flows": drop(1, betweenGroups, oneOf(16, true)),
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(s, 1)
			w.faults, w.pings, w.messages = []fault{f}, 0, 0
			took := w.expect(t, "D6", time.Minute, "fabric "+name)
			w.run(70*second - took)
			nodes := float64(len(w.nodes))
			firstPings, firstMessages := float64(w.pings)/nodes, float64(w.messages)/nodes
			pings, messages, _ := w.rates(2 * time.Minute)
			report := fmt.Sprintf(
				"%d nodes: named after %.0f s; per node %.0f pings and %.1f messages in the first 70 s, then %.1f pings and %.3f messages per second",
				len(w.nodes), took.Seconds(), firstPings, firstMessages, pings, messages)
			t.Log(report)
			// The limits are a megabyte per second at an MTU of 9,000 at first, and twice the pings at rest afterwards.
			if firstPings > 70*110 || firstMessages > 20 || pings > 2*6.4 || messages > 0.1 {
				t.Errorf("D6: %s", report)
			}
			w.expect(t, "D6", second, "fabric "+name)
		})
	}
}
