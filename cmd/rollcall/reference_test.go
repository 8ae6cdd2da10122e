package main

import (
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon"
	"rollcall/cmd/internal/packaging/manual"
	"rollcall/cmd/internal/slurm/nodesync"
	"rollcall/cmd/internal/vm/vmd"
	"rollcall/tests/must"
)

// TestReferenceMatchesCode checks that the committed reference pages are up to date. With -rewrite, it updates them.
func TestReferenceMatchesCode(t *testing.T) {
	rewrite := flag.Lookup("rewrite").Value.String() == "true" // Package datadriven declares the flag.
	for name, want := range map[string]string{
		"cli.md":           manual.CommandPage(command.Tree(commands), daemon.Command(), vmd.Command()),
		"configuration.md": manual.ConfigurationPage(append(config.Reference(), nodesync.Reference())),
	} {
		path := filepath.Join("../../docs/reference", name)
		if rewrite {
			must.Do(t, os.WriteFile(path, []byte(want), 0o644))
		}
		got, err := os.ReadFile(path)
		must.Do(t, err)
		if diff := cmp.Diff(string(got), want); diff != "" {
			t.Errorf("%s is out of date; run go test ./cmd/rollcall -run Reference -rewrite (-page +code):\n%s", name, diff)
		}
	}
}
