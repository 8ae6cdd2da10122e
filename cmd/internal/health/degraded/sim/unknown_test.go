package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/cmd/internal/health/degraded"
)

func (w *world) failWith(n *node, message string) {
	w.step(n, degraded.Input{HostChecked: true, Host: []degraded.HostFault{{Code: "check_failed", Check: "nhc", Detail: message}}})
}

func TestSharedFailureHidesNoSickNode(t *testing.T) {
	const gpu, scratch = "GPU 3 is lost", "scratch is full"
	for name, c := range map[string]struct {
		shape        shape
		first, later string // These are the sick node's messages before and during the shared failure.
		wide         string
	}{
		"it failed earlier":     {shape{1, 16, 1}, gpu, scratch, "group g0"},
		"it fails differently":  {shape{1, 16, 1}, "", gpu, "group g0"},
		"earlier, in racks":     {shape{4, 16, 1}, gpu, scratch, "fabric"},
		"differently, in racks": {shape{4, 16, 1}, "", gpu, "fabric"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(c.shape, 1)
			sick := w.nodes[6]
			if c.first != "" {
				w.failWith(sick, c.first)
				w.run(3 * time.Minute)
			}
			for _, n := range w.nodes {
				w.after(w.between(0, time.Minute), func() { w.failWith(n, map[bool]string{true: c.later, false: scratch}[n == sick]) })
			}
			if _, cleared := w.until(70*second, func() bool { return c.first != "" && !sick.isDegradedFor(w.nodes[1]) }); cleared {
				t.Fatal("D4: the shared failure erased the node's finding")
			}
			w.keeps(t, 5*time.Minute, c.wide+" check_failed", "node n6 check_failed")
			if f := w.nodes[1].machine.Verdict().Findings[0]; c.shape.groups == 1 && f.Failing != "n[0-15]" {
				t.Errorf("the finding lists %q", f.Failing)
			}
		})
	}
}

func TestWideLossErasesNoLossyLink(t *testing.T) {
	w := newWorld(shape{1, 16, 1}, 1)
	w.faults = []fault{drop(0.05, atLink(9))}
	w.expect(t, "D1", time.Minute, "node n9 loss")
	w.run(time.Minute)
	w.faults = append(w.faults, drop(0.1, everywhere))
	if _, cleared := w.until(5*time.Minute, func() bool { return !w.nodes[9].isDegradedFor(w.nodes[1]) }); cleared {
		t.Fatal("D4: the wide loss erased the node's finding")
	}
	w.faults = nil
	clear(w.seen)
	if _, ok := w.until(2*time.Minute, func() bool { return w.shows(nil, anyNode) }); !ok {
		t.Errorf("D4: %q remains after the repair", w.nodes[1].labels())
	}
}

func TestFailedCheckClearsOnlyWhenItPasses(t *testing.T) {
	const want = "node n6 check_hung"
	w := newWorld(racks, 1)
	sick := w.nodes[6]
	w.failChecks(sick, "disk")
	w.expect(t, "D1", 2*second, want)
	sick.machine = nil
	w.keeps(t, 3*time.Minute, want)
	w.disconnect(time.Minute, true, w.nodes[4])
	w.keeps(t, 3*time.Minute, want)
	w.start(sick, true)
	w.step(sick, degraded.Input{HostChecked: true, HostPending: true})
	w.keeps(t, 3*time.Minute, want)
	w.failChecks(sick)
	clear(w.seen)
	w.expect(t, "D4", 3*second)
}

func TestNodesWithoutTCPAreNamed(t *testing.T) {
	w := newWorld(shape{2, 8, 1}, 1)
	w.nodes[3].firewalled, w.nodes[4].firewalled = true, true
	want, isOpen := []string{"node n3 no_tcp", "node n4 no_tcp"}, func(n *node) bool { return !n.firewalled }
	if _, ok := w.until(time.Minute, func() bool { return w.shows(want, isOpen) }); !ok {
		t.Fatalf("D1: the findings are %q", w.nodes[1].labels())
	}
	w.disconnect(time.Minute, true, w.nodes[2]) // Another node must take over the watch.
	if _, cleared := w.until(3*time.Minute, func() bool { return !slices.Equal(w.nodes[1].labels(), want) }); cleared {
		t.Fatalf("D4: the findings changed to %q", w.nodes[1].labels())
	}
	w.nodes[3].firewalled, w.nodes[4].firewalled = false, false
	if _, ok := w.until(20*second, func() bool { return w.shows(nil, anyNode) }); !ok || len(w.wrong(want)) > 0 {
		t.Errorf("D4: %q remains after the repair, and %q was wrong", w.nodes[1].labels(), w.wrong(want))
	}
}

// TestLeaderWithoutTCPIsNamed blocks the TCP of leaders while a member fails a check, whose finding must last.
func TestLeaderWithoutTCPIsNamed(t *testing.T) {
	for name, c := range map[string]struct {
		shape   shape
		leaders []int
	}{
		"one group": {small, []int{0}}, "three nodes": {tiny, []int{0}}, "group leader": {racks, []int{4}}, "root": {racks, []int{0}},
		"two groups": {shape{2, 3, 1}, []int{3}}, "two leaders": {racks, []int{4, 8}}, "root of many groups": {shape{20, 3, 1}, []int{0}},
	} {
		for _, muted := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/muted=%t", name, muted), func(t *testing.T) {
				w := newWorld(c.shape, 1)
				sick := w.nodes[c.leaders[0]+1]
				failed := "node " + sick.Name + " check_failed"
				w.failWith(sick, "GPU 3 is lost")
				w.run(time.Minute)
				block := func(on bool) {
					for _, i := range c.leaders {
						w.nodes[i].firewalled, w.nodes[i].muted = on, on && muted
					}
				}
				block(true)
				// The group of a blocked leader does not learn of the other blocked leader.
				want, isReached := append(nodeLabels("no_tcp", c.leaders...), failed), func(n *node) bool {
					return !n.firewalled && (len(c.leaders) == 1 || !w.nodes[int(n.Group)*w.size].firewalled)
				}
				slices.Sort(want)
				if _, ok := w.until(time.Minute, func() bool { return w.shows(want, isReached) }); !ok {
					t.Fatalf("D1: the last node shows %q", w.nodes[len(w.nodes)-1].labels())
				}
				if after, ok := w.until(4*time.Minute, func() bool { return !w.shows(want, isReached) }); ok {
					t.Fatalf("D4: the findings changed after %s", after)
				}
				if demoted := w.nodes[0].machine.Demoted(); !w.nodes[0].firewalled && !slices.Equal(demoted, []string{sick.Name}) {
					t.Errorf("the root ranks %q last", demoted)
				}
				block(false)
				if _, ok := w.until(time.Minute, func() bool { return sick.machine.Known() && !sick.isDegradedFor(sick) }); ok {
					t.Error("D4: the repair withdrew the failed check")
				}
				if !w.shows([]string{failed}, anyNode) || w.wrong(want) != nil {
					t.Errorf("D4: after the repair the findings are %q, and %q was wrong", sick.labels(), w.wrong(want))
				}
			})
		}
	}
}

// TestFindingOfLeaderWithoutTCPOutlastsChanges checks the root's list, because the group's own is briefly unknown.
func TestFindingOfLeaderWithoutTCPOutlastsChanges(t *testing.T) {
	for name, event := range map[string]func(w *world){
		"a witness crashes":  func(w *world) { w.disconnect(time.Minute, true, w.nodes[7]) },
		"a witness restarts": func(w *world) { w.start(w.nodes[7], true) },
		"the root crashes":   func(w *world) { w.disconnect(time.Minute, true, w.nodes[0]) },
		"another node leads": func(w *world) { w.nodes[4].unlisted = true; w.publish(); w.nodes[4].unlisted = false },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(racks, 1)
			w.nodes[4].firewalled = true
			w.run(time.Minute)
			event(w)
			isNamed := func() bool { return w.shows([]string{"node n4 no_tcp"}, func(n *node) bool { return n.Group == 2 }) }
			if after, ok := w.until(3*time.Minute, func() bool { return !isNamed() }); ok {
				t.Fatalf("D4: the finding was withdrawn after %s", after)
			}
			if leads := w.cluster.Groups[1].Leader == "n4"; leads == slices.Contains(w.nodes[5].machine.Demoted(), "n4") {
				t.Errorf("n4 leads: %t, and n5 ranks %q last", leads, w.nodes[5].machine.Demoted())
			}
		})
	}
}

// TestOneWitnessNamesNoLeader gives the leader only one member, which must not trust its empty list.
func TestOneWitnessNamesNoLeader(t *testing.T) {
	w := newWorld(shape{3, 2, 1}, 1)
	w.nodes[2].firewalled = true
	if w.run(3 * time.Minute); len(w.seen) > 0 || w.nodes[3].machine.Known() {
		t.Errorf("D2: the findings were %q, and known to the witness: %t", w.wrong(nil), w.nodes[3].machine.Known())
	}
}

func TestNoTCPAnywhereCausesNoStorm(t *testing.T) {
	w := newWorld(shape{2, 64, 1}, 1)
	for _, n := range w.nodes {
		n.firewalled = true
	}
	w.run(2 * time.Minute)
	// Each node repeats its report every 30 s.
	if _, messages, _ := w.rates(2 * time.Minute); messages > 1.0/30 || len(w.seen) > 0 {
		t.Errorf("D6: %g messages per node and second, and the findings %q", messages, w.wrong(nil))
	}
}

// TestNoTCPInSmallGroupsCausesNoStorm is TestNoTCPAnywhereCausesNoStorm with groups of eight, followed by the repair.
func TestNoTCPInSmallGroupsCausesNoStorm(t *testing.T) {
	w := newWorld(shape{8, 8, 1}, 1)
	for _, n := range w.nodes {
		n.firewalled = true
	}
	w.run(70 * second)
	if _, messages, _ := w.rates(30 * second); messages > 1.0/30 {
		t.Errorf("D6: %.3f messages per node and second", messages)
	}
	for _, n := range w.nodes {
		n.firewalled = false
	}
	if w.run(15 * second); !w.shows(nil, anyNode) {
		t.Errorf("15 s after the repair, the root shows %q", w.nodes[0].labels())
	}
}

func TestShortLossOfTCPCausesNoFinding(t *testing.T) {
	w := newWorld(racks, 1)
	for range 100 {
		w.nodes[4].firewalled, w.nodes[6].firewalled = true, true // The first of them leads.
		w.run(9900 * time.Millisecond)
		w.nodes[4].firewalled, w.nodes[6].firewalled = false, false
		w.run(2200 * time.Millisecond)
	}
	if wrong := w.wrong(nil); len(wrong) > 0 {
		t.Errorf("D3: %q", wrong)
	}
}
