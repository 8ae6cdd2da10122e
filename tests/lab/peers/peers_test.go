package peers

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// Without peers nothing is done.
func TestNoPeers(t *testing.T) {
	p, err := Run(nil, "")
	if p != nil || err != nil {
		t.Fatal(p, err)
	}
	p.Signal(0, "n01")
	p.End(0, "n01")
	p.Settled(t.Context())
	if p.Start("n01") != nil || p.Found(t.Context(), "n01", 0) != 0 || p.Missing() != nil {
		t.Error("something was done")
	}
}

// A program may be named relative to the directory of the lab, where its own is another.
func TestPeerProgram(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	if err := os.WriteFile("agent", nil, 0o755); err != nil {
		t.Fatal(err)
	}
	if got, err := Program("./agent --every 1s"); err != nil || !slices.Equal(got, []string{filepath.Join(dir, "agent"), "--every", "1s"}) {
		t.Error(got, err)
	}
	if got, err := Program("./another"); err == nil {
		t.Error("a program that does not exist was taken:", got)
	}
}
