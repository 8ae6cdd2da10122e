package mpi

import (
	"context"
	"slices"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/jobs"
	"rollcall/tests/must"
)

// BenchmarkMPICHRestart crashes a node of the documented MPICH job, at 10 ms x 5 and with a grace period of 0. It
// reports the median and the maximum of two times:
//
//   - signal: from when the first survivor has the new view until the last surviving rank receives SIGTERM
//   - restart: from the crash until every rank of the new start has completed a step
func BenchmarkMPICHRestart(b *testing.B) {
	site := launchSite(b, jobs.MPICH, 10*time.Millisecond, 0)
	var signals, restarts []time.Duration
	for b.Loop() {
		signal, restart := measureRestart(newJob(b, site), "n03")
		signals, restarts = append(signals, signal), append(restarts, restart)
		must.Do(b, site.Reboot("n03"))
	}
	b.ReportMetric(0, "ns/op")
	for name, times := range map[string][]time.Duration{"signal": signals, "restart": restarts} {
		slices.Sort(times)
		b.ReportMetric(times[len(times)/2].Seconds()*1000, name+"-median-ms")
		b.ReportMetric(times[len(times)-1].Seconds()*1000, name+"-max-ms")
	}
}

func measureRestart(r *rig, victim string) (signal, restart time.Duration) {
	survivors := cluster.Without(r.site.Names(), victim)
	// A rank that exited after its signal would make the launcher kill the other ranks before they record theirs.
	must.Do(r, r.Write("stubborn", ""))
	s := r.launch(documentedScript(r.TB, mpich.heading))
	w, err := r.site.Watch(survivors...)
	must.Do(r, err)
	defer w.Stop()
	ctx, cancel := context.WithTimeout(r.Context(), time.Minute)
	defer cancel()
	crashed := r.crash(victim)
	removal, err := w.Removed(ctx, crashed, []string{victim}, survivors)
	must.Do(r, err)
	r.expectRestart(crashed, survivors...)
	r.expectResult(s)
	events := r.Events()
	signaled := events.Of(jobs.Signal).FirstOnEachNode()
	if !slices.Equal(signaled.Nodes(), survivors) {
		r.Fatalf("only the ranks on %v received SIGTERM", signaled.Nodes())
	}
	steps := events.Of(jobs.Step).After(r.awaitStart(crashed).At).FirstOnEachNode()
	return time.Duration(signaled.Last().At - removal.First().At), removal.Since(steps.Last().At)
}
