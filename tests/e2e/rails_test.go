package e2e

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/dataplane/plane"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// TestDeadRail checks that a rail that fails at one node, and then at all nodes, causes events but no removal. While
// the rail is down, a crashed node must still be removed in one round and must be able to rejoin.
func TestDeadRail(t *testing.T) {
	must.Suite(t, "mechanisms") // It covers rails.
	retryOnStall(testDeadRail)(t)
}

func testDeadRail(t T) {
	t.Parallel()
	r := startCluster(t, cluster.Options{Nodes: 5, Rails: 2, Interval: 50 * time.Millisecond})
	began := plane.Now()
	m := r.members(1)[0]
	r.must(r.CutRail(0, netlab.Closed, m))
	r.waitForRailEvents("rail_lost", []string{m}, r.first.Leader)
	r.waitForRailEvents("rail_lost", []string{r.first.Leader}, m)
	r.must(r.HealRail(0, m))
	r.waitForRailEvents("rail_back", []string{m}, r.first.Leader)
	r.waitForRailEvents("rail_back", []string{r.first.Leader}, m)

	r.must(r.CutRail(0, netlab.Closed, r.Names()...))
	r.waitForRailEvents("rail_lost", r.without(r.first.Leader), r.first.Leader)
	for _, name := range r.Names() {
		s := r.watch.State(name)
		if !s.View.Valid || len(installs(s, began)) > 0 {
			t.Errorf("%s: a dead rail caused a view change: %+v", name, s.View)
		}
	}
	fault, err := r.Crash(m)
	r.must(err)
	removal := r.removed(fault, m)
	if e := &removal.Record; !slices.Equal(e.Removed, []string{m}) || e.RoundsUsed != 1 {
		t.Errorf("removed %v in %d rounds, want just %s in one", e.Removed, e.RoundsUsed, m)
	}
	r.reboot(m) // The daemons must send RPCs over the remaining rail.

	leader := r.watch.State(m).View.Leader // The leader may have changed on a busy host.
	r.must(r.HealRail(0, r.Names()...))
	r.waitForRailEvents("rail_back", r.without(leader, m), leader)
	r.agreed(r.Names()...)
}

// waitForRailEvents waits until, on each of the named nodes, the latest eth0 event for each of the subjects has the
// given kind.
func (r *rig) waitForRailEvents(kind string, subjects []string, names ...string) {
	r.Helper()
	r.until(kind, names, func(s cluster.NodeState) bool {
		last := map[string]string{}
		for _, e := range s.Events {
			if e.Rail == "eth0" {
				for _, name := range e.Nodes {
					last[name] = e.Kind
				}
			}
		}
		return !slices.ContainsFunc(subjects, func(name string) bool { return last[name] != kind })
	})
}

// TestDeadRailOfGroups checks that in a cluster with several groups, a rail that fails at every node causes no removal,
// and that the other groups still learn of a crash.
func TestDeadRailOfGroups(t *testing.T) { retryOnStall(testDeadRailOfGroups)(t) }

func testDeadRailOfGroups(t T) {
	t.Parallel()
	r := startCluster(t, cluster.Options{Groups: 3, PerGroup: 2, Rails: 2, Interval: 50 * time.Millisecond})
	r.waitForSeats()
	began := plane.Now()
	r.must(r.CutRail(0, netlab.Closed, r.Names()...))
	leaders := map[string]bool{}
	for _, name := range r.Names() {
		n := r.named(name)
		d, err := n.Client().Status(r.waitContext())
		r.must(err)
		leaders[d.Leader] = true
	}
	for _, group := range r.Groups() {
		for _, name := range group {
			if leaders[name] {
				r.waitForRailEvents("rail_lost", slices.DeleteFunc(slices.Clone(group), func(n string) bool { return n == name }), name)
			}
		}
	}
	for _, name := range r.Names() {
		if s := r.watch.State(name); !s.View.Valid || len(installs(s, began)) > 0 {
			t.Errorf("%s: a dead rail caused a view change: %+v", name, s.View)
		}
	}
	victim := r.Groups()[2][1]
	if leaders[victim] {
		victim = r.Groups()[2][0]
	}
	fault, err := r.Crash(victim)
	r.must(err)
	r.removed(fault, victim)
	r.agreed(r.without(victim)...)
	r.must(r.HealRail(0, r.without(victim)...))
	r.reboot(victim)
}

// TestNodesJoinWithoutARail starts three nodes without their first rail. They must join on the other one, be named, and
// use the rail when it appears. The node whose file names its addresses must not rejoin for that.
func TestNodesJoinWithoutARail(t *testing.T) { retryOnStall(testNodesJoinWithoutARail)(t) }

func testNodesJoinWithoutARail(t T) {
	t.Parallel()
	r := build(t, cluster.Options{
		Nodes: 4, Rails: 2, Attach: "tc", AttachOf: map[string]string{"n03": "socket"}, Interval: 2 * defaultInterval, Extra: `grace_period = "3s"`,
	})
	late := r.Nodes()[1:]
	for _, n := range late {
		if n.Name != "n04" {
			r.rewrite(n, `^address.*`, "")
		}
		r.ip(n.Name, "link", "set", "eth0", "down")
		r.ip(n.Name, "link", "set", "eth0", "name", "away0")
	}
	r.must(r.Start(r.Names()...))
	before := incarnations(r.agreed(r.Names()...))
	r.until("the nodes are named", r.Names(), func(s cluster.NodeState) bool {
		return s.View != nil && strings.Count(summarize(s.View.Findings...), "no_interface") == len(late)
	})
	for _, n := range late {
		if warnings := strings.Join(r.status(n.Name).Warnings, "; "); strings.Contains(warnings, "eth0") {
			r.Errorf("%s has a warning that no acknowledgment would end: %s", n.Name, warnings)
		}
		r.ip(n.Name, "link", "set", "away0", "name", "eth0")
		r.ip(n.Name, "link", "set", "eth0", "up")
	}
	r.until("two nodes rejoin", r.Names(), func(s cluster.NodeState) bool {
		now := incarnations(s.View)
		return now["n02"] != "" && now["n02"] != before["n02"] && now["n03"] != "" && now["n03"] != before["n03"]
	})
	rejoined := r.agreed(r.Names()...)
	both := incarnations(rejoined)
	r.eventually(r.named(rejoined.Leader), "the first rail reaches all members", func(d *publish.StatusDocument) bool {
		return len(d.Rails[0].LostTo) == 0
	})
	for _, name := range r.Names() {
		r.ip(name, "link", "set", "eth1", "down")
	}
	time.Sleep(30 * defaultInterval)
	if after := incarnations(r.agreed(r.Names()...)); !maps.Equal(both, after) || after["n04"] != before["n04"] {
		t.Errorf("the incarnations were %v, then %v, and on the first rail alone %v", before, both, after)
	}
}

// TestOneFileFitsHostsThatDiffer runs a cluster whose nodes select their rails by subnet, although the founder has
// other names for its interfaces. The last three nodes are normally off. One of them never starts, one leaves, and one
// first loses an address and then crashes.
func TestOneFileFitsHostsThatDiffer(t *testing.T) { retryOnStall(testOneFileFitsHostsThatDiffer)(t) }

func testOneFileFitsHostsThatDiffer(t T) {
	t.Parallel()
	r := build(t, cluster.Options{
		Nodes: 6, Rails: 2, Attach: "tc", Interval: 2 * defaultInterval, Extra: "grace_period = \"2s\"\nnormally_off = \"n[04-06]\"",
	})
	for _, n := range r.Nodes() {
		r.rewrite(n, `^interfaces.*\naddress.*`, `interfaces = ["10.77.0.0/16", "10.78.0.0/16"]`)
	}
	r.ip("n01", "link", "set", "eth1", "down")
	r.ip("n01", "link", "set", "eth1", "name", "eno2", "up")
	running, head := r.without("n06"), r.named("n01")
	r.must(r.Start(running...))
	r.agreed(running...)
	if rails := r.status("n01").Rails; rails[0].Interface != "eth0" || rails[1].Interface != "eno2" || rails[1].Attach != "tc" {
		t.Errorf("the founder has the rails %+v", rails)
	}
	r.must(r.Leave(r.waitContext(), "n05"))
	running = r.without("n05", "n06")
	r.agreed(running...)

	r.ip("n04", "address", "flush", "dev", "eth1")
	r.awaitFindings("node n04 no_interface", running...)
	if check := r.watch.State("n01").View.Findings[0].Check; check != "10.78.0.0/16" {
		t.Errorf("the finding names the rail %q", check)
	}
	if out, code := r.rollcall(head, "check", "--critical", "0"); strings.Contains(out, "nodes missing") || code > 1 {
		t.Errorf("while two nodes are off, rollcall check exits with %d: %s", code, out)
	}
	r.adviser().followFinding("n04", publish.CodeNoInterface, `note +interface .*10\.78\.0\.0/16`)
	r.until("the advice has acknowledged the finding", running, func(s cluster.NodeState) bool {
		return s.View != nil && len(s.View.Findings) == 1 && s.View.Findings[0].Acknowledged != nil
	})
	fault, err := r.Crash("n04")
	r.must(err)
	_, err = r.watch.Removed(r.waitContext(), fault, []string{"n04"}, running[:3])
	r.must(err)
	if out, code := r.rollcall(head, "check", "--critical", "0"); !strings.Contains(out, "1 of 4 nodes missing: n04") || code != 2 {
		t.Errorf("after a crash, rollcall check exits with %d: %s", code, out)
	}
}
