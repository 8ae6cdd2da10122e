package slurm

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// Slurm has the time of its order in whole seconds, and that of a boot up to a second too early.
func TestMachineStartsASecondAfterSlurmAsked(t *testing.T) {
	dir := t.TempDir()
	order := filepath.Join(dir, "order")
	if err := os.WriteFile(filepath.Join(dir, "rollcall"), []byte("#!/bin/sh\necho \"$@\" >\"$ORDER\"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	script, err := os.ReadFile("resume.sh") // by the test itself, or its result is kept in the cache when that changes
	if err != nil {
		t.Fatal(err)
	}
	resume := exec.Command("sh", "-c", string(script), "rollcall-resume", "mpi[3-5]")
	resume.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "ORDER="+order)
	asked := time.Now()
	if err := resume.Run(); err != nil {
		t.Fatal(err)
	}
	if said, err := os.ReadFile(order); err != nil || string(said) != "vc start mpi[3-5]\n" {
		t.Fatalf("the order is %q: %v", said, err)
	}
	given, err := os.Stat(order)
	if err != nil {
		t.Fatal(err)
	}
	const tick = 10 * time.Millisecond // of the clock by which files get their times
	if after := given.ModTime().Sub(asked); after < time.Second-tick {
		t.Errorf("the order was given after %v", after)
	}
}
