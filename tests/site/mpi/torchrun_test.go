package mpi

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rollcall/tests/lab/jobs"
	"rollcall/tests/must"
)

// pyTorch returns the runtime for PyTorch with Gloo, and puts the test into the suite that provides it.
func pyTorch(t *testing.T) jobs.Runtime {
	t.Helper()
	must.Suite(t, "applications")
	prefix := os.Getenv("ROLLCALL_PYTORCH")
	if prefix == "" {
		t.Fatal("ROLLCALL_PYTORCH does not name an installation of PyTorch; run: make test-applications")
	}
	return jobs.Runtime{
		Commands: map[string]string{"torchrun": filepath.Join(prefix, "bin/torchrun")},
		Env:      []string{"GLOO_SOCKET_IFNAME=eth0", "OMP_NUM_THREADS=1"},
	}
}

// TestTorchrunSurvivesCrashOfFirstNode crashes the node on which the ranks meet.
func TestTorchrunSurvivesCrashOfFirstNode(t *testing.T) {
	manual := documentedScript(t, "PyTorch with torchrun")
	for name, script := range map[string]string{"manual": manual, "released": releasedScript(t, "0.4/torchrun")} {
		t.Run(name, func(t *testing.T) {
			r := startRig(t, pyTorch(t), shortGrace)
			must.Do(t, r.Write("node.sh", script))
			var scripts []*jobs.Script
			for _, node := range r.site.Names() {
				scripts = append(scripts, r.start(node, "bash node.sh agreement 1"))
			}
			must.Do(t, r.AwaitHeld(r.site.Names()...))
			r.expectRestart(r.crash("n01"), "n02", "n03", "n04")
			r.expectResult(scripts[1:]...)
		})
	}
}

func TestTorchrunRestartsUnderSlurm(t *testing.T) {
	peers := releasedScript(t, "0.5/torchrun-slurm")
	for name, script := range map[string]string{
		"manual": documentedScript(t, "PyTorch under Slurm"), "peers": peers, "released": releasedScript(t, "0.4/torchrun-slurm"),
		"rendezvous": strings.Replace(peers, "train.py", "--rdzv-backend c10d --rdzv-endpoint n03:29400 train.py", 1),
	} {
		t.Run(name, func(t *testing.T) {
			s := startNamedSlurm(t, pyTorch(t), "c")
			s.startSync(shortGrace)
			s.submit(script)
			s.expectRestart(s.crash("n03"), "n01", "n02", "n04")
			s.awaitNodes("down", "c03")
			s.expectCompletion()
		})
	}
}
