package mpi

import (
	"context"
	"slices"
	"syscall"
	"testing"
	"time"

	"rollcall/control"
	"rollcall/dataplane"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/jobs"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// recoveryTime is how long a wrapper waits beyond the grace period if it cannot tell whether a node is lost. It is the
// timer R of docs/design/jobs.md at the heartbeat interval of startRig.
const recoveryTime = 2 * time.Second

// TestShortOutageAndDaemonRestartEndNoRank disconnects the cluster's leader until another node has replaced it.
func TestShortOutageAndDaemonRestartEndNoRank(t *testing.T) {
	const grace = 10 * time.Second
	forEachLauncher(t, grace, func(r *rig, script string) {
		s := r.launch(script)
		must.Do(r, r.site.Cut(netlab.Closed, "n02"))
		r.awaitMembers("n01", "n03", "n04")
		must.Do(r, r.site.Heal("n02"))
		must.Do(r, r.site.AwaitAllAlive())
		must.Do(r, r.site.Restart("n01"))
		r.expectUnharmed(s, grace)
	})
}

// TestLeaveOnHealthyNodeEndsNoRank also kills the daemon of another node, whose wrapper then cannot ask why the first
// node is missing.
func TestLeaveOnHealthyNodeEndsNoRank(t *testing.T) {
	r := startRig(t, mpich.runtime, shortGrace)
	s := r.launch(documentedScript(t, mpich.heading))
	n03, err := r.site.Node("n03")
	must.Do(t, err)
	must.Do(t, n03.Client().Do(t.Context(), publish.Order{Verb: publish.Leave}))
	r.awaitMembers("n01", "n02", "n04")
	must.Do(t, r.site.Terminate(syscall.SIGKILL, "n04"))
	r.expectUnharmed(s, shortGrace)
}

func TestMissingDaemonEndsNoRank(t *testing.T) {
	r := startRig(t, openMPI.runtime, shortGrace)
	must.Do(t, r.Write("hosts", openMPI.hosts))
	s := r.launch(documentedScript(t, openMPI.heading))
	must.Do(t, r.site.Terminate(syscall.SIGKILL, "n04"))
	r.expectUnharmed(s, shortGrace)
}

// expectUnharmed checks that the original ranks still compute after all timers of the wrappers have expired, and that
// they complete the job.
func (r *rig) expectUnharmed(s *jobs.Script, grace time.Duration) {
	r.Helper()
	r.expectProgress(dataplane.Now()+control.Time(grace+recoveryTime+time.Second), r.site.Names()...)
	r.expectResult(s)
	if events := r.Events(); len(events.Of(jobs.Start)) != 4 || len(events.Of(jobs.Signal)) > 0 {
		r.Errorf("ranks were signaled or restarted: %v", slices.Concat(events.Of(jobs.Start), events.Of(jobs.Signal)))
	}
}

// awaitMembers waits until the view of n01 has exactly the given members.
func (r *rig) awaitMembers(names ...string) {
	r.Helper()
	w, err := r.site.Watch("n01")
	must.Do(r, err)
	defer w.Stop()
	ctx, cancel := context.WithTimeout(r.Context(), time.Minute)
	defer cancel()
	must.Do(r, w.Until(ctx, "the view changes", []string{"n01"}, func(_ string, s cluster.NodeState) bool {
		return s.View != nil && slices.Equal(cluster.Members(s.View), names)
	}))
}
