package peers

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// TestNilPeersDoNothing checks that the methods of a nil *Peers are no-ops.
func TestNilPeersDoNothing(t *testing.T) {
	p, err := Run(nil, "")
	if p != nil || err != nil {
		t.Fatal(p, err)
	}
	p.Signal(0, "n01")
	p.Terminate(0, "n01")
	p.Converged(t.Context())
	if p.Start("n01") != nil || p.WaitForRemoval(t.Context(), "n01", 0) != 0 || p.CheckRunning() != nil {
		t.Error("a method of a nil *Peers returned a nonzero result")
	}
}

// TestProgramResolvesRelativePath checks that the path becomes absolute, and that a missing program is rejected.
func TestProgramResolvesRelativePath(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	if err := os.WriteFile("agent", nil, 0o755); err != nil {
		t.Fatal(err)
	}
	if got, err := Program("./agent --every 1s"); err != nil || !slices.Equal(got, []string{filepath.Join(dir, "agent"), "--every", "1s"}) {
		t.Error(got, err)
	}
	if got, err := Program("./another"); err == nil {
		t.Error("Program accepted a missing file:", got)
	}
}
