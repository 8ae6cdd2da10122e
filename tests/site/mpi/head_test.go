package mpi

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/jobs"
	"rollcall/tests/must"
)

// These are the nodes of a lab in the layout that the manual recommends.
const (
	headNode  = "n01" // headNode is the only founder, holds all seats, and runs slurmctld.
	batchHost = "n02" // batchHost is the first of the three nodes of a job.
	lastNode  = "n04" // lastNode is the last of them.
	spareNode = "n05"
	nextHead  = "n06" // nextHead runs no jobs, and can replace headNode.
)

// startSlurmWithHead starts Slurm in the layout that the manual recommends, with the default for found_wait.
func startSlurmWithHead(t *testing.T, runtime jobs.Runtime) *slurm {
	t.Helper()
	t.Parallel()
	r := newJob(t, launchSite(t, runtime, cluster.Options{Nodes: 6, Heads: 1, FoundWait: 10 * time.Second}, shortGrace))
	return r.installSlurm(headNode, []string{batchHost, "n03", lastNode, spareNode}, "n")
}

// headFault is something that happens to the head node while jobs run.
type headFault string

const (
	headStays       headFault = "head stays"
	headReboots     headFault = "head reboots"
	headCrashes     headFault = "head crashes"
	headReinstalled headFault = "head is reinstalled"
	headRolledBack  headFault = "head is rolled back"
	headReplaced    headFault = "head is replaced"
)

var headFaults = []headFault{headStays, headReboots, headCrashes, headReinstalled, headRolledBack, headReplaced}

// rehearse puts the head node through a fault while all other nodes are healthy, and waits until the cluster is whole.
func (s *slurm) rehearse(f headFault) {
	s.Helper()
	switch f {
	case headStays:
		return
	case headReplaced:
		s.replaceHead()
		return
	}
	s.prepareHead(f)
	s.interruptHead(f, func() {})
	must.Do(s, s.site.AwaitAllAlive())
	s.prepareHead(f)
}

// prepareHead takes the snapshot for a rollback, and makes it outdated by a reboot. Other faults need no preparation.
func (s *slurm) prepareHead(f headFault) {
	s.Helper()
	if f == headRolledBack {
		must.Do(s, s.site.Snapshot(headNode))
		s.interruptHead(headReboots, func() {})
		must.Do(s, s.site.AwaitAllAlive())
	}
}

// interruptHead calls meanwhile while the fault keeps the head node off, for longer than the grace period. It then
// waits until slurmctld answers. If the fault switches no node off, it only calls meanwhile.
func (s *slurm) interruptHead(f headFault, meanwhile func()) {
	s.Helper()
	if f == headStays || f == headReplaced {
		meanwhile()
		return
	}
	// slurmctld could otherwise forget the jobs of the last seconds. Its files stay, even if Rollcall's do not.
	s.query("pid=$(cat slurmctld.pid) && kill $pid && while [ -e /proc/$pid/exe ]; do sleep 0.1; done")
	if f == headReboots {
		must.Do(s, s.site.Leave(s.Context(), headNode))
	} else {
		must.Do(s, s.site.Kill(headNode))
	}
	meanwhile()
	time.Sleep(2 * shortGrace)
	switch f {
	case headReinstalled:
		must.Do(s, s.site.Reinstall(headNode))
	case headRolledBack:
		must.Do(s, s.site.RollBack(headNode))
	}
	must.Do(s, s.site.Boot(headNode))
	s.daemons.StartController(s)
	s.until("slurmctld answers", func() bool { return strings.HasSuffix(s.query("scontrol ping"), " UP") })
	if s.hasSync {
		s.startSync(s.syncGrace)
	}
}

// replaceHead makes nextHead the only founder as the manual describes, and lets the former one leave the cluster.
// slurmctld stays where it is.
func (s *slurm) replaceHead() {
	s.Helper()
	for _, n := range s.site.Nodes() {
		text, err := os.ReadFile(n.Config())
		must.Do(s, err)
		text = regexp.MustCompile(`(?m)^founders .*\ncontacts .*`).ReplaceAll(text, []byte(`founders = "`+nextHead+`"`))
		must.Do(s, os.WriteFile(n.Config(), text, 0o644))
	}
	must.Do(s, s.site.Restart(s.site.Names()...))
	next, err := s.site.Node(nextHead)
	must.Do(s, err)
	s.until("the list of founders has changed", func() bool {
		status, err := next.Client().Status(s.Context())
		return err == nil && strings.Join(status.Founders, ",") == nextHead && len(status.NextFounders) == 0
	})
	s.expectExit(s.admin.start(headNode, "rollcall leave"), 0)
	if s.hasSync {
		s.daemons.StartMunged(s, nextHead)
		s.startSyncOn(nextHead, s.syncGrace)
	}
}

// savingProgram follows the manual's advice for a checkpoint.
const savingProgram = `
import os, time
import rollcall

with rollcall.Watch("n[02-04]") as watch:
    print("up", flush=True)
    while os.path.exists("hold"):
        time.sleep(0.1)
    print("saved" if watch.may_write(60) else "skipped", flush=True)
`

// TestPythonProgramSavesWithoutHeadNode switches the head node off. A program that was running and one that starts then
// must both write their checkpoints.
func TestPythonProgramSavesWithoutHeadNode(t *testing.T) {
	const python = "/usr/bin/python3"
	_, err := exec.LookPath(python)
	must.Need(t, "needs Python", err)
	t.Parallel()
	r := newJob(t, launchSite(t, jobs.Runtime{}, cluster.Options{Nodes: 4, Heads: 1}, shortGrace))
	module, err := os.ReadFile("../../../view/python/rollcall/__init__.py")
	must.Do(t, err)
	must.Do(t, r.Write("rollcall.py", string(module)))
	must.Do(t, r.Write("save.py", savingProgram))
	running := r.start(batchHost, python+" save.py")
	r.expectOutput("up\n")
	r.crash(headNode)
	r.expectExit(r.start(batchHost, python+" -c 'import rollcall\nwhile rollcall.valid(timeout=0): pass'"), 0)
	must.Do(t, r.Release())
	r.expectExit(running, 0)
	r.expectExit(r.start(batchHost, python+" save.py"), 0)
	if saved := strings.Count(r.Printed(), "saved\n"); saved != 2 {
		t.Errorf("%d programs have saved their checkpoints instead of 2", saved)
	}
}
