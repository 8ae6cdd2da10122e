package hypervisor

import (
	"os"
	"path/filepath"
	"testing"
)

// TestProgram checks that Program prefers QEMU on the PATH and falls back to RHEL's location.
func TestProgram(t *testing.T) {
	dir, rhel := t.TempDir(), filepath.Join(t.TempDir(), filepath.Base(programs[1]))
	defer func(before []string) { programs = before }(programs)
	programs = []string{programs[0], rhel}
	t.Setenv("PATH", dir)
	if path, err := Program(); err == nil {
		t.Errorf("found %s although QEMU is not installed", path)
	}
	for _, path := range []string{rhel, filepath.Join(dir, programs[0])} {
		if err := os.WriteFile(path, []byte("#!/bin/sh\n"), 0o755); err != nil {
			t.Fatal(err)
		}
		if found, err := Program(); found != path || err != nil {
			t.Errorf("found %s, %v, want %s", found, err, path)
		}
	}
}
