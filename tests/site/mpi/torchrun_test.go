package mpi

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"rollcall/tests/lab/jobs"
	"rollcall/tests/must"
)

// TestTorchrunSurvivesCrashOfFirstNode crashes the node on which the ranks meet.
func TestTorchrunSurvivesCrashOfFirstNode(t *testing.T) {
	prefix := os.Getenv("ROLLCALL_PYTORCH")
	if prefix == "" {
		t.Skip("requires PyTorch; run: make test-torchrun")
	}
	r := startRig(t, jobs.Runtime{
		Commands: map[string]string{"torchrun": filepath.Join(prefix, "bin/torchrun")},
		Env:      []string{"GLOO_SOCKET_IFNAME=eth0", "OMP_NUM_THREADS=1"},
	}, shortGrace)
	must.Do(t, r.Write("node.sh", documentedScript(t, "PyTorch with torchrun")))
	var scripts []*jobs.Script
	for _, node := range r.site.Names() {
		scripts = append(scripts, r.start(node, "bash node.sh agreement 1"))
	}
	must.Do(t, r.AwaitHeld(r.site.Names()...))
	crashed := r.crash("n01")
	r.expectRestart(crashed, "n02", "n03", "n04")
	t.Logf("the job computed again %v after the crash", time.Duration(r.Events().Of(jobs.Start).Last().At-crashed))
	r.expectResult(scripts[1:]...)
}
