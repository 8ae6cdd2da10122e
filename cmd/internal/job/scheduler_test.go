package job

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"rollcall/cmd/internal/job/policy"
)

// TestLauncherWaitsForSlurmBeforeRequeue lets the first question after a loss fail, as on a host that is cut off.
func TestLauncherWaitsForSlurmBeforeRequeue(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	for name, script := range map[string]string{
		"squeue":   `if [ -e cut ]; then rm cut; echo no answer >&2; exit 1; fi; echo 'RUNNING 1 1 0 n1 n[1-2]'`,
		"scontrol": `if [ "$1" = requeue ]; then : > requeued; kill $PPID; fi`,
	} {
		check(t, os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script), 0o700))
	}
	s, err := prepareWith(t, Options{Command: []string{"srun", "./app"}}, "SLURM_JOB_ID=7 SLURM_JOB_NODELIST=n[1-2]")
	check(t, err)
	s.config.Role, s.config.Scheduled, s.slurmNames = policy.Launcher, true, map[int]string{0: "n1", 1: "n2"}
	s.log = newLogger(io.Discard)
	defer s.log.flush()
	s.findRemovedNodes(t.Context())
	check(t, os.WriteFile("cut", nil, 0o600))
	s.requeue()
	if _, err := os.Stat("requeued"); err != nil {
		t.Error("the job was not requeued")
	}
}
