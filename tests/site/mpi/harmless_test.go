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

// TestHarmlessEventsEndNoRank applies events that a job survives without the wrapper. The original ranks must
// still compute when the grace period of the last event is over.
func TestHarmlessEventsEndNoRank(t *testing.T) {
	const grace = 10 * time.Second
	forEachLauncher(t, grace, func(r *rig, script string) {
		s := r.launch(script)

		// A short outage of the leader removes it from the view, and makes another node the leader.
		must.Do(r, r.site.Cut(netlab.Closed, "n02"))
		r.awaitMembers("n01", "n03", "n04")
		must.Do(r, r.site.Heal("n02"))
		must.Do(r, r.site.AwaitAllAlive())

		must.Do(r, r.site.Restart("n01"))
		must.Do(r, r.site.AwaitAllAlive())

		n03, err := r.site.Node("n03")
		must.Do(r, err)
		must.Do(r, n03.Client().Do(r.Context(), publish.Order{Verb: publish.Leave}))
		r.awaitMembers("n01", "n02", "n04")

		must.Do(r, r.site.Terminate(syscall.SIGKILL, "n04"))

		r.expectProgress(dataplane.Now()+control.Time(grace+time.Second), r.site.Names()...)
		r.expectResult(s)
		if events := r.Events(); len(events.Of(jobs.Start)) != 4 || len(events.Of(jobs.Signal)) > 0 {
			r.Errorf("ranks were signaled or restarted: %v", slices.Concat(events.Of(jobs.Start), events.Of(jobs.Signal)))
		}
	})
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
