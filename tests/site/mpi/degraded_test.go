package mpi

import (
	"strings"
	"testing"

	"rollcall/dataplane/plane"
	"rollcall/tests/lab/jobs"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
)

// TestJobsReportLossyLinkAndAvoidItOnRequest runs two Slurm jobs and a job of peers on a node whose link loses 5% of
// its packets. Each must report the finding once, and only the jobs with --avoid-degraded may restart.
func TestJobsReportLossyLinkAndAvoidItOnRequest(t *testing.T) {
	avoiding := startSlurm(t, mpichUnderSrun)
	staying := avoiding.otherJob()
	avoiding.submit(documentedScript(t, "Restart without a degraded node"))
	staying.submit(documentedScript(t, lineHeading))
	peers := newJob(t, avoiding.site)
	var wrappers []*jobs.Script
	for _, node := range peers.site.Names() {
		wrappers = append(wrappers, peers.start(node, `rollcall run --nodes 'n[01-04]' --job-dir ledger --restart 1 --min-nodes 1 \
			--avoid-degraded -- sh -c 'echo $ROLLCALL_JOB_NODES >> started; while [ -e hold ]; do sleep 0.2; done'`))
	}
	peers.until("the peers run", func() bool { return strings.Count(peers.read("started"), "\n") == len(wrappers) })
	fault := plane.Now()
	must.Do(t, avoiding.site.Network().Change(func(l *netlab.Link) { l.LossTo = 50 }, "n03"))
	avoiding.expectRestart(fault, "n01", "n02", "n04")
	if ranks := avoiding.Events().Of(jobs.Start).Alive(); len(ranks) != 3 {
		t.Errorf("ranks exist on %v after the restart", ranks.Nodes())
	}
	const warning, cleared = "warning: degraded: n03: ", "cleared: n03: "
	staying.expectOutput(warning)
	peers.until("the peers restart", func() bool { return strings.Count(peers.read("started"), "n01,n02,n04\n") == 3 })
	must.Do(t, peers.Release())
	for _, w := range wrappers {
		peers.expectExit(w, 0)
	}
	if strings.Count(peers.Printed(), warning) != 1 {
		t.Error("the peers did not report the finding exactly once")
	}
	must.Do(t, avoiding.site.Heal("n03"))
	for _, s := range []*slurm{staying, avoiding} {
		s.expectOutput(cleared)
		if s.expectCompletion(); strings.Count(s.Printed(), warning) != 1 || strings.Count(s.Printed(), cleared) != 1 {
			t.Errorf("job %s did not report the finding and its end exactly once", s.id)
		}
	}
	if len(staying.Events().Of(jobs.Start)) != 4 {
		t.Error("the job without --avoid-degraded was restarted")
	}
}
