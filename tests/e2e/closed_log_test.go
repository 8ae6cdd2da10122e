package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/must"
)

// TestServicesSurviveClosedLog runs the daemon and the Slurm service with a log that has no reader, as after a stop of
// systemd-journald.
func TestServicesSurviveClosedLog(t *testing.T) {
	// The scripts are written before other tests run. A process that one of those forks could hold a script open for
	// writing, and the kernel would then refuse to run it.
	dir := t.TempDir()
	for _, name := range []string{"rollcalld", "rollcall"} {
		script := fmt.Appendf(nil, "#!/bin/bash\nexec &> >(:)\nwait $!\nexec %s \"$@\"\n", labtest.Command(name))
		must.Do(t, os.WriteFile(filepath.Join(dir, name), script, 0o755))
	}
	must.Do(t, os.WriteFile(filepath.Join(dir, "scontrol"), []byte("#!/bin/sh\nexit 1\n"), 0o755))
	t.Parallel()
	r := build(t, cluster.Options{Nodes: 3, Interval: 100 * time.Millisecond})
	n := r.Nodes()[0]
	n.SetBinary(filepath.Join(dir, "rollcalld"))
	r.must(r.Start(r.Names()...))
	r.waitForAnchor(r.agreed(r.Names()...))
	r.must(r.Kill(r.Names()[2]))
	r.agreed(r.Names()[:2]...)

	// The Slurm service logs an error here, and must then exit by itself instead of by a signal.
	limits := filepath.Join(dir, "slurm.toml")
	r.must(os.WriteFile(limits, fmt.Appendf(nil, "state_dir = %q\n", dir), 0o600))
	c := exec.CommandContext(r.waitContext(), filepath.Join(dir, "rollcall"),
		"--socket", n.Socket(), "slurm", "sync", "--config", limits, "-t", "1s")
	c.Env = labtest.Env("PATH=" + dir)
	if err := c.Run(); c.ProcessState.ExitCode() <= 0 {
		t.Errorf("rollcall slurm sync: %v; want an exit code that reports the error", err)
	}
}
