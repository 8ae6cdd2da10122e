package mpi

import (
	"context"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/jobs"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
	"rollcall/view"
	"rollcall/view/publish"
)

// recoveryTime is policy.Timing.Recovery at the heartbeat interval of startRig.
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

// TestWrappedJobOutlastsWhatPlainJobOutlasts runs the same job with and without the wrapper on three of seven nodes.
// Each fault lasts longer than all timers of the wrapper.
func TestWrappedJobOutlastsWhatPlainJobOutlasts(t *testing.T) {
	t.Parallel()
	const grace = 2 * shortGrace // The short outages below must end in time on a busy computer too.
	site := launchSite(t, jobs.MPICH, cluster.Options{Nodes: 7}, grace)
	nodes, rigs := []string{"n01", "n02", "n03"}, []*rig{newJob(t, site), newJob(t, site)}
	var scripts []*jobs.Script
	for i, script := range []string{"mpiexec -f hosts ./app", documentedScript(t, mpich.heading)} {
		must.Do(t, rigs[i].Write("hosts", strings.Join(nodes, "\n")))
		scripts = append(scripts, rigs[i].start("n01", script))
		must.Do(t, rigs[i].AwaitHeld(nodes...))
	}
	plain, wrapped := rigs[0], rigs[1]
	expectBothCompute := func(after time.Duration) {
		t.Helper()
		from := plane.Now() + rules.Time(after)
		plain.expectProgress(from, nodes...)
		wrapped.expectProgress(from, nodes...)
	}
	const outlast = grace + recoveryTime + time.Second

	t.Log("the whole network fails")
	must.Do(t, site.Cut(netlab.Closed, site.Names()...))
	wrapped.until("the ranks are paused", func() bool { return len(wrapped.Events().Of(jobs.Start).Unpaused()) == 0 })
	time.Sleep(recoveryTime)
	must.Do(t, site.Heal(site.Names()...))
	expectBothCompute(0)
	must.Do(t, site.AwaitAllAlive())

	t.Log("n03 is quarantined")
	for state := view.Gone; state != view.Quarantined; {
		must.Do(t, site.Cut(netlab.Closed, "n03"))
		wrapped.until("n03 is removed", func() bool { return wrapped.stateOf("n03").Removed() })
		must.Do(t, site.Heal("n03"))
		wrapped.until("n03 is back or quarantined", func() bool {
			state = wrapped.stateOf("n03")
			return state == view.Alive || state == view.Quarantined
		})
		expectBothCompute(0)
	}
	expectBothCompute(outlast)

	t.Log("the daemon of n01 hangs while the view changes, and the cluster then loses its quorum")
	n01, err := site.Node("n01")
	must.Do(t, err)
	must.Do(t, syscall.Kill(n01.PID(), syscall.SIGSTOP))
	wrapped.crash("n07")
	expectBothCompute(outlast)
	must.Do(t, syscall.Kill(n01.PID(), syscall.SIGCONT))
	must.Do(t, site.Kill("n04", "n05", "n06"))
	expectBothCompute(outlast)

	for i, r := range rigs {
		if r.expectResult(scripts[i]); len(r.Events().Of(jobs.Start)) != len(nodes) {
			t.Errorf("job %d was restarted", i)
		}
	}
}

// stateOf returns the state of a node as the leader n02 shows it.
func (r *rig) stateOf(name string) view.State {
	r.Helper()
	n, err := r.site.Node("n02")
	must.Do(r, err)
	d, err := n.Client().Node(r.Context(), name)
	if err != nil {
		return view.Unknown
	}
	return d.State
}

// expectUnharmed checks that the original ranks still compute after all timers of the wrappers have expired, and that
// they complete the job.
func (r *rig) expectUnharmed(s *jobs.Script, grace time.Duration) {
	r.Helper()
	r.expectProgress(plane.Now()+rules.Time(grace+recoveryTime+time.Second), r.site.Names()...)
	r.expectResult(s)
	if events := r.Events(); len(events.Of(jobs.Start)) != 4 || len(events.Of(jobs.Signal)) > 0 {
		r.Errorf("ranks were signaled or restarted: %v", slices.Concat(events.Of(jobs.Start), events.Of(jobs.Signal)))
	}
}

// awaitMembers waits until the view of the first given member has exactly those members.
func (r *rig) awaitMembers(names ...string) {
	r.Helper()
	w, err := r.site.Watch(names[0])
	must.Do(r, err)
	defer w.Stop()
	ctx, cancel := context.WithTimeout(r.Context(), time.Minute)
	defer cancel()
	must.Do(r, w.Until(ctx, "the view changes", names[:1], func(_ string, s cluster.NodeState) bool {
		return s.View != nil && slices.Equal(cluster.Members(s.View), names)
	}))
}
