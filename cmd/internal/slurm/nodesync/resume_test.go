package nodesync

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// TestResumeWaitsOneSecond checks the delay in resume.sh. Slurm records its request in whole seconds, and may compute a
// boot time that is up to a second too early.
func TestResumeWaitsOneSecond(t *testing.T) {
	dir := t.TempDir()
	argsFile := filepath.Join(dir, "args")
	if err := os.WriteFile(filepath.Join(dir, "rollcall"), []byte("#!/bin/sh\necho \"$@\" >\"$ARGS\"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	// The test reads the script itself, so that a change to it invalidates the test cache.
	script, err := os.ReadFile("resume.sh")
	if err != nil {
		t.Fatal(err)
	}
	resume := exec.Command("sh", "-c", string(script), "rollcall-resume", "mpi[3-5]")
	resume.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "ARGS="+argsFile)
	asked := time.Now()
	if err := resume.Run(); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(argsFile); err != nil || string(got) != "vc start mpi[3-5]\n" {
		t.Fatalf("rollcall was called with %q: %v", got, err)
	}
	given, err := os.Stat(argsFile)
	if err != nil {
		t.Fatal(err)
	}
	const tick = 10 * time.Millisecond // This is the resolution of file timestamps.
	if after := given.ModTime().Sub(asked); after < time.Second-tick {
		t.Errorf("rollcall was called after %v", after)
	}
}
