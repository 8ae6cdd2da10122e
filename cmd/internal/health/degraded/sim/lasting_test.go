package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/cmd/internal/health/degraded"
)

// TestFailedCheckOutlastsLossOfOutgoingTCP also repairs the check while its report cannot be sent.
func TestFailedCheckOutlastsLossOfOutgoingTCP(t *testing.T) {
	for name, muted := range map[string][]int{"the node": {6}, "its leader": {4}, "its rack": {4, 5, 6, 7}} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(racks, 1)
			sick, far := w.nodes[6], w.nodes[14]
			mute := func(on bool) {
				for _, n := range w.nodes {
					n.muted = on && slices.Contains(muted, n.index)
				}
			}
			w.failChecks(sick, "disk")
			w.run(time.Minute)
			mute(true)
			if after, ok := w.until(5*time.Minute, func() bool { return !sick.isDegradedFor(far) }); ok {
				t.Fatalf("D4: the finding was withdrawn after %s", after)
			}
			w.failChecks(sick)
			w.run(5 * time.Minute)
			mute(false)
			if w.run(time.Minute); !w.shows(nil, anyNode) {
				t.Errorf("D4: %q remains after the repair", far.labels())
			}
		})
	}
}

// TestRepairedCheckClearsAfterLongLossOfSummaries lets the root reject one leader, which still receives the verdict.
func TestRepairedCheckClearsAfterLongLossOfSummaries(t *testing.T) {
	w := newWorld(racks, 1)
	w.failChecks(w.nodes[6], "disk")
	w.expect(t, "D1", 2*second, "node n6 check_hung")
	w.nodes[0].rejects = w.nodes[4]
	w.failChecks(w.nodes[6])
	w.keeps(t, 5*time.Minute, "node n6 check_hung")
	w.nodes[0].rejects = nil
	clear(w.seen)
	w.expect(t, "D4", 35*second)
}

// TestRestartedRootKeepsFailedCheckOfSilentGroup restarts the root while the nodes of one group cannot answer it.
func TestRestartedRootKeepsFailedCheckOfSilentGroup(t *testing.T) {
	for seed := range uint64(200) {
		w := newWorld(shape{2, 2, 1}, seed)
		w.failChecks(w.nodes[3], "disk")
		w.run(10 * second)
		w.nodes[2].muted = true
		w.run(w.between(40*second, 70*second))
		w.start(w.nodes[0], true)
		w.keeps(t, time.Minute, "node n3 check_hung")
	}
}

// TestFailedCheckEndsWhenItsNodeLeaves switches off nodes whose leader has long been unable to report.
func TestFailedCheckEndsWhenItsNodeLeaves(t *testing.T) {
	for name, c := range map[string]struct {
		want         string
		failing, off int // These count the last nodes of the cluster.
	}{
		"the node":              {"node n35 check_hung", 1, 1},
		"its rack":              {"node n35 check_hung", 1, 12},
		"a rack that all fails": {"group g2 check_hung", 12, 12},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(shape{3, 12, 1}, 1)
			for _, n := range w.nodes[36-c.failing:] {
				w.failChecks(n, "/lustre")
			}
			w.run(time.Minute)
			leader := w.byName[w.cluster.Groups[2].Leader]
			leader.muted = true
			w.keeps(t, 4*time.Minute, c.want)
			w.disconnect(3*time.Minute, true, w.nodes[36-c.off:]...)
			if w.run(5 * second); !w.shows(nil, func(n *node) bool { return n.Group < 2 }) {
				t.Fatalf("D4: the root still shows %q", w.nodes[0].labels())
			}
			leader.muted = false
			w.run(4 * time.Minute)
			w.keeps(t, 2*time.Minute)
		})
	}
}

// TestRepairedCheckClearsInMixedCluster combines each kind of repair with a disturbance and a mix of releases. The sick
// node is n6, its leader is n4 and the root is n0. Their successors are n5 and n1.
func TestRepairedCheckClearsInMixedCluster(t *testing.T) {
	repairs := map[string]func(w *world){
		"it passes":            func(w *world) { w.failChecks(w.nodes[6]) },
		"it is removed":        func(w *world) { w.start(w.nodes[6], true); w.step(w.nodes[6], degraded.Input{HostChecked: true}) },
		"the node reboots":     func(w *world) { w.disconnect(20*second, true, w.nodes[6]) },
		"it is never seen out": func(w *world) { w.nodes[6].Incarnation++; w.disconnect(removalTime/2, true, w.nodes[6]) },
		"the rack reboots":     func(w *world) { w.disconnect(20*second, true, w.nodes[4:8]...) },
	}
	disturbances := map[string]func(w *world){
		"none":               func(*world) {},
		"the leader crashes": func(w *world) { w.disconnect(time.Minute, true, w.nodes[4]) },
		"the root crashes":   func(w *world) { w.disconnect(time.Minute, true, w.nodes[0]) },
		"both crash":         func(w *world) { w.disconnect(time.Minute, true, w.nodes[0], w.nodes[4]) },
		"the root restarts":  func(w *world) { w.start(w.nodes[0], true) },
		"messages are lost":  func(w *world) { w.rpcLoss = 1; w.after(75*second, func() { w.rpcLoss = 0 }) },
	}
	for _, old := range [][]int{nil, {6}, {4, 5, 6, 7}, {4}, {5}, {0}} {
		for repairName, repair := range repairs {
			for name, disturb := range disturbances {
				t.Run(fmt.Sprintf("0.5 on %v/%s/%s", old, repairName, name), func(t *testing.T) {
					w := newWorld(shape{3, 4, 1}, 1)
					for _, i := range old {
						w.nodes[i].forgetful, w.nodes[i].unprobing = true, true
					}
					w.failChecks(w.nodes[6], "disk")
					w.expect(t, "D1", 2*second, "node n6 check_hung")
					w.run(10 * second)
					repair(w)
					disturb(w)
					limit := settleOne
					if old != nil || name == "messages are lost" {
						limit = settleTwo
					}
					if w.run(limit); !w.shows(nil, anyNode) {
						t.Fatalf("D4: %s after the repair, n8 shows %q", limit, w.nodes[8].labels())
					}
					w.keeps(t, 2*time.Minute)
					if _, messages, _ := w.rates(time.Minute); old == nil && messages > 0 {
						t.Errorf("D5: %g messages per node and second after the repair", messages)
					}
				})
			}
		}
	}
}

// TestFailedCheckEndsWhenItsNodeRejoinsWithOlderRelease returns a repaired node while the verdict lists its check.
// The node then runs 0.5, which sends no report.
func TestFailedCheckEndsWhenItsNodeRejoinsWithOlderRelease(t *testing.T) {
	for name, rejoin := range map[string]func(w *world){
		"it is never seen out": func(w *world) { w.nodes[6].Incarnation++; w.disconnect(removalTime/2, true, w.nodes[6]) },
		"it returns quickly":   func(w *world) { w.disconnect(second, true, w.nodes[6]) },
		"the root has to wait": func(w *world) { w.start(w.nodes[0], true); w.disconnect(20*second, true, w.nodes[6]) },
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(5) {
				w := newWorld(racks, seed)
				w.failChecks(w.nodes[6], "disk")
				w.run(w.between(time.Minute, 90*second))
				w.nodes[6].forgetful, w.nodes[6].unprobing = true, true
				rejoin(w)
				if w.run(settleOne); !w.shows(nil, anyNode) {
					t.Fatalf("D4: seed %d: the root still shows %q", seed, w.nodes[0].labels())
				}
				w.keeps(t, 3*time.Minute)
			}
		})
	}
}

// TestRemovedCheckClearsWithoutVerdict restarts a daemon that can send reports, but cannot learn of its own finding.
func TestRemovedCheckClearsWithoutVerdict(t *testing.T) {
	w := newWorld(shape{4, 2, 1}, 1) // In a group of two, no finding names the firewall.
	sick := w.nodes[7]
	w.failChecks(sick, "disk")
	sick.firewalled = true
	w.run(3 * time.Minute)
	w.start(sick, true)
	w.step(sick, degraded.Input{HostChecked: true, HostPending: true})
	w.keeps(t, 3*time.Minute, "node n7 check_hung")
	w.failChecks(sick)
	if w.run(time.Minute); !w.shows(nil, func(n *node) bool { return n.Group != sick.Group }) {
		t.Errorf("D4: the root still shows %q", w.nodes[0].labels())
	}
}

// TestFailingGroupIsNamedAfterSharedFailure repairs two of three groups that fail the same check.
func TestFailingGroupIsNamedAfterSharedFailure(t *testing.T) {
	w := newWorld(shape{3, 12, 1}, 1)
	for _, n := range w.nodes {
		w.failChecks(n, "/lustre")
	}
	w.run(3 * time.Minute)
	for _, n := range w.nodes[:24] {
		w.failChecks(n)
	}
	w.run(time.Minute)
	w.keeps(t, time.Minute, "group g2 check_hung")
}
