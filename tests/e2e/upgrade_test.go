package e2e

import (
	"flag"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

var releasedDaemon = flag.String("released-daemon", "", "`path` of a release's rollcalld, for TestMixedReleases and BenchmarkStart")

var refusedDaemon = flag.String("refused-daemon", "", "`path` of the rollcalld of release 0.6")

// Three groups whose nodes run a release and the current version form a cluster, whichever version most founders run.
// Nodes of both versions rejoin after a crash and after a graceful departure, and rolling the cluster up removes
// no node.
func TestMixedReleases(t *testing.T) {
	must.Suite(t, "upgrade")
	for name, released := range map[string][]string{
		"most founders are old": {"n01", "n04", "n06", "n08"},
		"most founders are new": {"n02", "n03", "n05", "n07", "n09"},
	} {
		t.Run(name, func(t *testing.T) {
			r := build(t, cluster.Options{Groups: 3, PerGroup: 3, Interval: 200 * time.Millisecond})
			for _, n := range r.Nodes() {
				if slices.Contains(released, n.Name) {
					n.SetBinary(*releasedDaemon)
				}
			}
			r.startAll()
			for _, name := range []string{"n02", "n06"} {
				r.must(r.Kill(name))
				r.agreed(r.without(name)...)
				r.must(r.Boot(name))
				r.agreed(r.Names()...)
			}
			for _, name := range []string{"n08", "n09"} {
				n := r.named(name)
				r.must(n.Client().Do(r.waitContext(), publish.Order{Verb: publish.Leave}))
				r.agreed(r.without(name)...)
				r.eventually(n, name+" has left", func(d *publish.StatusDocument) bool { return d.Role == "left" })
				r.must(n.Client().Do(r.waitContext(), publish.Order{Verb: publish.Join}))
				r.agreed(r.Names()...)
			}
			r.rollTo(current(), r.Names()...)
			r.waitForFounders("n01,n04,n07", r.Names()...)
		})
	}
}

// TestMixedReleasesSurviveAPowerFailure upgrades one founder after the other, and cuts all power after each. The
// cluster must end up with one identity.
func TestMixedReleasesSurviveAPowerFailure(t *testing.T) {
	must.Suite(t, "upgrade")
	r := build(t, cluster.Options{Nodes: 5, Interval: 200 * time.Millisecond, FoundWait: 3 * time.Second})
	for _, n := range r.Nodes() {
		n.SetBinary(*releasedDaemon)
	}
	r.startAll()
	for _, founder := range []string{"n02", "n01", "n03"} {
		r.rollTo(current(), founder)
		before := r.agreed(r.Names()...)
		r.must(r.Kill(r.Names()...))
		r.must(r.Boot(r.Names()...))
		if after := r.agreed(r.Names()...); after.Instance <= before.Instance {
			t.Fatalf("instance %d follows instance %d", after.Instance, before.Instance)
		}
	}
	r.rollTo(current(), r.Names()...)
	r.waitForFounders("n01,n02,n03", r.Names()...)
}

// TestUpgradeWithAbsentHeads upgrades a cluster in which one of three head nodes may be off. That node
// then returns with the release to an upgraded cluster, which any two head nodes must be able to restart.
func TestUpgradeWithAbsentHeads(t *testing.T) {
	must.Suite(t, "upgrade")
	for name, absent := range map[string][]string{"none": nil, "one": {"n02"}} {
		t.Run(name, func(t *testing.T) {
			r := build(t, cluster.Options{Heads: 3, Nodes: 6, Interval: 200 * time.Millisecond})
			for _, n := range r.Nodes() {
				n.SetBinary(*releasedDaemon)
			}
			r.startAll()
			r.waitForSeats()
			r.must(r.Leave(r.waitContext(), absent...))
			running := r.without(absent...)
			r.rollAmong(running, current(), running...)
			r.must(r.Boot(absent...))
			r.rollTo(current(), absent...)
			r.waitForSeats()
			for _, head := range r.Heads() {
				r.waitForAnchorOn(head, r.agreed(r.Names()...))
			}
			for _, head := range []string{"n03", "n02", "n01"} {
				r.must(r.Leave(r.waitContext(), head))
				time.Sleep(time.Second) // The remaining head nodes get time to record a smaller view.
			}
			r.must(r.Boot("n02", "n03"))
			r.agreed(r.without("n01")...)
		})
	}
}

// TestJobRunsThroughUpgrade upgrades the daemons below a job that the release's own wrappers run. The job must continue
// undisturbed, and must still restart after a crash.
func TestJobRunsThroughUpgrade(t *testing.T) {
	must.Suite(t, "upgrade")
	dir := t.TempDir() // The directory must outlive the cluster's processes.
	r := &jobRig{
		rig: build(t, cluster.Options{Nodes: 4, Interval: 200 * time.Millisecond}),
		dir: dir, program: filepath.Join(filepath.Dir(*releasedDaemon), "rollcall"), isReleased: true,
	}
	for _, n := range r.Nodes() {
		n.SetBinary(*releasedDaemon)
	}
	r.startAll()
	launcher := r.run("n01", "--nodes n[01-04] --restart 1 --min-nodes 3", launcherScript)
	r.follow(0, r.Names()...)
	r.rollTo(current(), r.Names()...)
	r.awaitSteps(10, 0, r.Names()...)
	r.must(r.Kill("n04"))
	r.follow(1, r.without("n04")...)
	r.write("finish", "")
	r.expectExit(0, "n04", launcher)
	r.expectOneCopy()
}

// TestOldReleaseIsRefused starts a node of release 0.6 in a current cluster. The node must stay out, and its status
// must name the remedy.
func TestOldReleaseIsRefused(t *testing.T) {
	must.Suite(t, "upgrade")
	r := startWithOldNodes(t, "n04")
	r.awaitRemedyForOldRelease("n04")
	r.agreed(r.without("n04")...)
}

// TestNodeInOldClusterNamesTheRemedy starts a current node in a cluster of release 0.6, whose leader admits it.
func TestNodeInOldClusterNamesTheRemedy(t *testing.T) {
	must.Suite(t, "upgrade")
	startWithOldNodes(t, "n01", "n02", "n03").awaitRemedyForOldRelease("n04")
}

// TestOldClusterStopsAndStartsAgain follows the manual's upgrade from an older version.
func TestOldClusterStopsAndStartsAgain(t *testing.T) {
	must.Suite(t, "upgrade")
	r := startWithOldNodes(t, "n01", "n02", "n03", "n04")
	before := r.agreed(r.Names()...)
	r.run(0, "n01", "shutdown")
	r.must(r.Terminate(syscall.SIGTERM, r.Names()...))
	for _, n := range r.Nodes() {
		r.run(0, n.Name, "detach", "--cluster", before.Cluster, "--pin-dir", n.PinDir())
		n.SetBinary(current())
	}
	r.must(r.Boot(r.Names()...))
	if after := r.agreed(r.Names()...); after.Instance != before.Instance+1 {
		t.Errorf("instance %d follows instance %d", after.Instance, before.Instance)
	}
}

func startWithOldNodes(t *testing.T, names ...string) *rig {
	if *refusedDaemon == "" {
		t.Fatal("the flag -refused-daemon is missing; run: make test-upgrade")
	}
	r := build(t, cluster.Options{Nodes: 4, Interval: 200 * time.Millisecond})
	for _, name := range names {
		r.named(name).SetBinary(*refusedDaemon)
	}
	r.must(r.Start(r.Names()...))
	return r
}

func (r *rig) awaitRemedyForOldRelease(name string) {
	r.await("the status of "+name+" names the remedy", func() bool {
		status, _ := r.rollcall(r.named(name), "status")
		return strings.Contains(status, "upgrade all nodes to 0.8 first")
	})
}

func current() string { return labtest.Command("rollcalld") }

// rollTo installs a daemon on one of the named nodes after the other, and fails the test if any node gets a new
// incarnation.
func (r *rig) rollTo(daemon string, names ...string) { r.rollAmong(r.Names(), daemon, names...) }

// rollAmong is like rollTo for a cluster in which only the given members run.
func (r *rig) rollAmong(members []string, daemon string, names ...string) {
	before := r.agreed(members...)
	for _, n := range r.Nodes() {
		if n.Binary() == daemon || !slices.Contains(names, n.Name) {
			continue
		}
		n.SetBinary(daemon)
		r.must(r.Restart(n.Name))
		r.must(r.WaitForAPI(r.waitContext(), n.Name))
		for i, m := range r.agreed(members...).Members {
			if m.Incarnation != before.Members[i].Incarnation {
				r.Fatalf("%s was removed while %s changed to %s", m.Name, n.Name, daemon)
			}
		}
	}
}
