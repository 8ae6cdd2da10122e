package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/cmd/internal/health/degraded"
	"rollcall/tests/must"
	"rollcall/view"
)

// TestAppealDoesNotCirculate blocks a leader's TCP while a network fault makes the nodes send copies through others.
func TestAppealDoesNotCirculate(t *testing.T) {
	w := newWorld(shape{2, 4, 1}, 1)
	w.faults = []fault{drop(1, betweenGroups, fullSize)}
	w.run(2 * time.Minute)
	for i, isBlocked := range []bool{false, true, true, true, false, false, false} {
		w.nodes[4].firewalled = isBlocked
		if _, messages, _ := w.rates(40 * second); messages > 2 {
			t.Fatalf("D6: %.2f messages per node and second in period %d", messages, i)
		}
	}
}

func TestLeaderWithoutTCPKeepsItsGroupsFindings(t *testing.T) {
	for want, begin := range map[string]func(w *world){
		"node n21 loss":   func(w *world) { w.faults = []fault{drop(0.05, atLink(21))} },
		"node n21 no_tcp": func(w *world) { w.nodes[21].firewalled = true },
		"group g1 check_hung": func(w *world) {
			for _, n := range w.nodes[12:24] {
				w.failChecks(n, "/lustre")
			}
		},
	} {
		t.Run(want, func(t *testing.T) {
			w := newWorld(shape{3, 12, 1}, 1)
			begin(w)
			w.run(time.Minute)
			leader, far := w.byName[w.cluster.Groups[1].Leader], w.nodes[30]
			leader.firewalled, leader.muted = true, true
			if after, ok := w.until(4*time.Minute, func() bool { return !slices.Contains(far.labels(), want) }); ok {
				t.Fatalf("D4: after %s, another group shows %q", after, far.labels())
			}
			for _, f := range far.machine.Verdict().Findings {
				if f.BlocksReports != f.Degrades(leader.Name) {
					t.Errorf("%s blocks reports: %t", label(f), f.BlocksReports)
				}
			}
			w.faults = nil
			for _, n := range w.nodes {
				n.firewalled, n.muted = false, false
				w.failChecks(n)
			}
			if _, ok := w.until(time.Minute, func() bool { return w.shows(nil, anyNode) }); !ok {
				t.Errorf("D4: %q remains after the repair", far.labels())
			}
		})
	}
}

func TestFailedCheckOutlastsRebootOfLeaderWithoutTCP(t *testing.T) {
	for name, isStopped := range map[string]bool{"daemon runs": false, "daemon stopped": true} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(racks, 1)
			leader, sick := w.nodes[4], w.nodes[6]
			w.failWith(sick, "GPU 3 is lost")
			if w.run(10 * second); isStopped {
				sick.machine = nil
			}
			w.run(time.Minute)
			leader.firewalled, leader.muted = true, true
			w.run(4 * time.Minute)
			leader.firewalled, leader.muted = false, false
			w.disconnect(time.Minute, true, leader)
			if after, ok := w.until(2*time.Minute, func() bool { return !sick.isDegradedFor(w.nodes[9]) }); ok {
				t.Errorf("D4: the finding was withdrawn after %s", after)
			}
		})
	}
}

func TestLeaderWithoutTCPIsNamedWithItsChassis(t *testing.T) {
	for _, count := range []int{7, 8, 16} {
		w := newWorld(shape{2, 32, 1}, 1)
		for _, n := range w.nodes[32:][:count] {
			n.firewalled = true
		}
		w.run(time.Minute)
		for _, n := range []*node{w.nodes[1], w.nodes[55]} {
			if !slices.Contains(n.labels(), "node n32 no_tcp") {
				t.Errorf("D1: %d nodes are blocked, and %s shows %q", count, n.Name, n.labels())
			}
		}
		if _, messages, _ := w.rates(time.Minute); messages > 0.2 {
			t.Errorf("D6: %d nodes are blocked, and each node sends %.2f messages per second", count, messages)
		}
	}
}

// TestRootWithoutTCPClearsNoFinding repairs one of two checks while the root is blocked.
func TestRootWithoutTCPClearsNoFinding(t *testing.T) {
	for name, s := range map[string]shape{"one group": small, "racks": racks, "groups of one": {8, 1, 1}} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(s, 1)
			root, sick, repaired := w.nodes[0], w.nodes[6], w.nodes[7]
			w.failChecks(sick, "disk")
			w.failChecks(repaired, "disk")
			w.run(time.Minute)
			isCleared := func() bool {
				return slices.ContainsFunc(w.nodes, func(n *node) bool { return n.machine.Known() && !sick.isDegradedFor(n) })
			}
			root.firewalled = true
			w.failChecks(repaired)
			if after, ok := w.until(4*time.Minute, isCleared); ok || root.machine.Known() {
				t.Fatalf("D4: after %s, the finding is cleared: %t, and the root trusts its list: %t", after, ok, root.machine.Known())
			}
			root.firewalled = false
			if after, ok := w.until(time.Minute, isCleared); ok || !w.shows([]string{"node n6 check_hung"}, anyNode) {
				t.Errorf("D4: %s after the repair, the root shows %q", after, root.labels())
			}
		})
	}
}

// TestUnprobedRootKeepsOnlyFailedChecks stops the source of two findings while no member probes the root. The second
// finding is not lasting, so it must expire like one about the network, which not all of these clusters can name.
func TestUnprobedRootKeepsOnlyFailedChecks(t *testing.T) {
	for name, c := range map[string]struct {
		shape  shape
		change func(*node)
	}{
		"groups of one":    {shape{8, 1, 1}, func(*node) {}},
		"probes are off":   {racks, func(n *node) { n.machine.Reconfigure(degraded.Config{Grace: view.DefaultGracePeriod}) }},
		"members of 0.5":   {racks, func(n *node) { n.unprobing = n.index > 0 }},
		"unlisted members": {racks, func(n *node) { n.unprobing, n.unlisted = n.index > 0, n.index > 0 }},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(c.shape, 1)
			for _, n := range w.nodes {
				c.change(n)
			}
			kept, expiring := w.nodes[4], w.nodes[len(w.nodes)-c.shape.size]
			oldGroup := w.nodes[expiring.index:] // Any of these nodes may take over from a leader that fails a check.
			for _, n := range oldGroup {
				n.forgetful = true
			}
			w.failChecks(kept, "disk")
			w.failChecks(expiring, "disk")
			w.expect(t, "D1", 3*second, nodeLabels("check_hung", kept.index, expiring.index)...)
			for _, n := range append(oldGroup, kept) {
				n.machine = nil
			}
			if after, ok := w.until(2*time.Minute, func() bool { return !w.nodes[0].machine.Known() }); ok {
				t.Fatalf("D3: after %s, the root distrusts its list", after)
			}
			isRootGroup := func(n *node) bool { return n.Group == 0 }
			if !w.shows([]string{"node n4 check_hung"}, isRootGroup) || w.wrong(nodeLabels("check_hung", kept.index, expiring.index)) != nil {
				t.Errorf("D4: the root shows %q, and the findings were %q", w.nodes[0].labels(), w.wrong(nil))
			}
		})
	}
}

func TestRootWithoutTCPIsNamedInLargeCluster(t *testing.T) {
	must.Suite(t, "sim-degraded")
	w := newWorld(shape{64, 32, 1}, 1)
	root := w.nodes[0]
	root.firewalled, root.muted = true, true
	if _, ok := w.until(time.Minute, func() bool { return w.shows([]string{"node n0 no_tcp"}, func(n *node) bool { return n != root }) }); !ok {
		t.Fatal("D1: not all nodes name the root")
	}
	if _, messages, _ := w.rates(30 * second); messages > 0.2 {
		t.Errorf("D6: %.2f messages per node and second", messages)
	}
	root.firewalled, root.muted = false, false
	if _, ok := w.until(time.Minute, func() bool { return w.shows(nil, anyNode) }); !ok {
		t.Error("D4: the finding remains after the repair")
	}
}

// TestRepairedFabricClearsBesideLeaderWithoutTCP repairs the fabric while one group's leader accepts no connection.
func TestRepairedFabricClearsBesideLeaderWithoutTCP(t *testing.T) {
	w := newWorld(shape{4, 4, 1}, 1)
	w.faults = []fault{drop(0.1, everywhere)}
	w.run(90 * second)
	leader, far := w.byName[w.cluster.Groups[1].Leader], w.nodes[14]
	leader.firewalled = true
	w.run(2 * time.Minute)
	w.faults = nil
	want := []string{"node " + leader.Name + " no_tcp"}
	if _, ok := w.until(10*time.Minute, func() bool { return slices.Equal(far.labels(), want) }); !ok {
		t.Fatalf("D4: ten minutes after the repair, another group shows %q", far.labels())
	}
	clear(w.seen)
	leader.firewalled = false
	if w.run(time.Minute); !w.shows(nil, anyNode) {
		t.Errorf("D4: %q remains", far.labels())
	}
}

// TestStoppedDaemonsOfAnotherGroupLeaveFindingsKnown covers an upgrade. The root's members run 0.5, and the followers
// of another group are stopped.
func TestStoppedDaemonsOfAnotherGroupLeaveFindingsKnown(t *testing.T) {
	w := newWorld(shape{2, 8, 1}, 1)
	for _, n := range w.nodes[1:8] {
		n.unprobing = true
	}
	for _, n := range w.nodes[9:] {
		n.machine = nil
	}
	if after, ok := w.until(30*time.Minute, func() bool { return !w.nodes[0].machine.Known() }); ok {
		t.Errorf("D3: after %s, the healthy root shows the findings as unknown", after)
	}
}

// TestMutedWitnessForgetsRepairedLeader switches the leader's firewall on and off while a member cannot connect.
func TestMutedWitnessForgetsRepairedLeader(t *testing.T) {
	w := newWorld(small, 1)
	leader, muted := w.nodes[0], w.nodes[7]
	muted.muted = true
	w.run(2 * time.Minute)
	leader.firewalled = true
	w.run(2 * time.Minute)
	leader.firewalled = false
	if w.run(10 * time.Minute); muted.machine.Known() && leader.isDegradedFor(muted) {
		t.Errorf("D2, D4: ten minutes after the repair, %s shows %q", muted.Name, muted.labels())
	}
}

// TestLeaderWithoutTCPKeepsCutPathNamed cuts the path between two members. Their leader then loses TCP both ways.
func TestLeaderWithoutTCPKeepsCutPathNamed(t *testing.T) {
	w := newWorld(shape{3, 8, 1}, 1)
	w.faults = []fault{drop(1, func(p packet) bool { return p.from.index == 10 && p.to.index == 12 })}
	w.run(90 * second)
	w.nodes[8].firewalled, w.nodes[8].muted = true, true
	far := w.nodes[20]
	if after, ok := w.until(4*time.Minute, func() bool { return !slices.Contains(far.labels(), "path n10 n12 unreachable") }); ok {
		t.Fatalf("D4: after %s, another group shows %q", after, far.labels())
	}
	w.faults, w.nodes[8].firewalled, w.nodes[8].muted = nil, false, false
	if w.run(time.Minute); !w.shows(nil, anyNode) {
		t.Errorf("D4: %q remains after the repair", far.labels())
	}
}

// TestLeaderWithoutTCPKeepsUplinkNamed does the same to a group whose connections to other groups lose packets.
func TestLeaderWithoutTCPKeepsUplinkNamed(t *testing.T) {
	for want, lossy := range map[string]where{
		"uplink g1 loss":        func(p packet) bool { return (p.from.Group == 1) != (p.to.Group == 1) },
		"group_path g1 g2 loss": func(p packet) bool { return p.from.Group == 1 && p.to.Group == 2 },
	} {
		w := newWorld(shape{4, 4, 1}, 1)
		w.faults = []fault{drop(0.05, lossy)}
		w.run(90 * second)
		leader, far := w.byName[w.cluster.Groups[1].Leader], w.nodes[15]
		leader.firewalled, leader.muted = true, true
		if after, ok := w.until(4*time.Minute, func() bool { return !slices.Contains(far.labels(), want) }); ok {
			t.Errorf("D4: after %s, another group shows %q without %q", after, far.labels(), want)
		}
		w.faults, leader.firewalled, leader.muted = nil, false, false
		if w.run(time.Minute); !w.shows(nil, anyNode) {
			t.Errorf("D4: %q remains after the repair", far.labels())
		}
	}
}

// TestLeaderOfMutedMemberAsksOtherGroups gives a leader only one member, which cannot open connections.
func TestLeaderOfMutedMemberAsksOtherGroups(t *testing.T) {
	w := newWorld(shape{3, 2, 1}, 1)
	w.nodes[3].muted = true
	if after, ok := w.until(10*time.Minute, func() bool { return !w.nodes[2].machine.Known() }); ok {
		t.Errorf("D3: after %s, the healthy leader shows the findings as unknown", after)
	}
}

// TestWitnessMutedLaterForgetsRepairedLeader takes the outgoing TCP from a witness that has already named its leader.
func TestWitnessMutedLaterForgetsRepairedLeader(t *testing.T) {
	w := newWorld(small, 1)
	leader, witness := w.nodes[0], w.nodes[7]
	leader.firewalled = true
	w.run(2 * time.Minute)
	witness.muted = true
	w.run(2 * time.Minute)
	leader.firewalled = false
	if w.run(time.Minute); witness.machine.Known() || !w.shows(nil, func(n *node) bool { return n != witness }) {
		t.Errorf("D4: the witness shows %q (known: %t), and another member %q", witness.labels(), witness.machine.Known(), w.nodes[1].labels())
	}
}

// TestLeaderWithoutTCPIsNamedDespiteLoss adds a lossy link to a leader that has no TCP in either direction.
func TestLeaderWithoutTCPIsNamedDespiteLoss(t *testing.T) {
	for name, c := range map[string]struct {
		shape shape
		lossy int
	}{"at a witness": {small, 7}, "at one of two witnesses": {tiny, 2}, "at the leader": {small, 0}} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(c.shape, 1)
			leader := w.nodes[0]
			leader.firewalled, leader.muted, w.faults = true, true, []fault{drop(0.1, atLink(c.lossy))}
			if w.run(time.Minute); !w.shows([]string{"node n0 no_tcp"}, func(n *node) bool { return n != leader }) {
				t.Errorf("D1: a member shows %q", w.nodes[1].labels())
			}
		})
	}
}

// TestOneAppealLeavesFindingsKnown lets a leader reject only one of its witnesses.
func TestOneAppealLeavesFindingsKnown(t *testing.T) {
	for s, leader := range map[shape]int{small: 0, tiny: 0, racks: 0, {3, 2, 1}: 0, {3, 4, 1}: 4} {
		w := newWorld(s, 1)
		witness := w.nodes[leader+s.size-1]
		w.nodes[leader].rejects = witness
		if after, ok := w.until(5*time.Minute, func() bool { return !w.shows(nil, func(n *node) bool { return n != witness }) }); ok {
			t.Errorf("D2: %v: after %s, the claim of one node changes the list of another", s, after)
		}
	}
}

// TestNewRootAwaitsSummaries replaces the root before any node has noticed that a leader has lost its TCP.
func TestNewRootAwaitsSummaries(t *testing.T) {
	w := newWorld(racks, 1)
	sick, far := w.nodes[10], w.nodes[14]
	w.failChecks(sick, "disk")
	w.run(time.Minute)
	w.nodes[8].firewalled, w.nodes[8].muted = true, true
	w.disconnect(time.Minute, true, w.nodes[0])
	if after, ok := w.until(4*time.Minute, func() bool { return !sick.isDegradedFor(far) }); ok {
		t.Errorf("D4: the finding was withdrawn after %s", after)
	}
}

// TestCutFromLeaderLeavesFindingsKnown cuts a witness from its leader in a group that is so large that several TCP
// probes fail before a ping takes the same path.
func TestCutFromLeaderLeavesFindingsKnown(t *testing.T) {
	w := newWorld(shape{2, 256, 1}, 1)
	w.run(w.between(0, 90*second))
	witness := w.nodes[254]
	w.faults = []fault{cutNodes(0, witness.index)}
	if w.run(4 * time.Minute); !w.shows([]string{"path n0 n254 unreachable"}, anyNode) {
		t.Errorf("D1: the witness shows %q (known: %t)", witness.labels(), witness.machine.Known())
	}
}

// TestRepairedCheckClearsDespiteOneAppeal lets a working leader reject one of its witnesses.
func TestRepairedCheckClearsDespiteOneAppeal(t *testing.T) {
	for s, leader := range map[shape]int{small: 0, racks: 4} {
		w := newWorld(s, 1)
		sick := w.nodes[leader+1]
		w.nodes[leader].rejects = w.nodes[leader+s.size-1]
		w.run(2 * time.Minute)
		w.failChecks(sick, "disk")
		w.run(time.Minute)
		w.failChecks(sick)
		if w.run(10 * time.Minute); sick.isDegradedFor(w.nodes[0]) {
			t.Errorf("D4: %v: ten minutes after the repair, the root shows %q", s, w.nodes[0].labels())
		}
	}
}

// TestRestartOfUnnamedLeaderClearsNoFinding restarts a leader without TCP that has only one witness.
func TestRestartOfUnnamedLeaderClearsNoFinding(t *testing.T) {
	w := newWorld(shape{3, 2, 1}, 1)
	leader, sick, far := w.nodes[2], w.nodes[3], w.nodes[5]
	w.failChecks(sick, "disk")
	w.run(time.Minute)
	leader.firewalled = true
	w.run(2 * time.Minute)
	w.start(leader, true)
	if after, ok := w.until(4*time.Minute, func() bool { return !sick.isDegradedFor(far) }); ok {
		t.Errorf("D4: the finding was withdrawn after %s", after)
	}
}
