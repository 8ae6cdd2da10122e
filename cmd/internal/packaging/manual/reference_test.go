package manual_test

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli"
	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon"
	"rollcall/cmd/internal/packaging/manual"
	"rollcall/cmd/internal/slurm/nodesync"
	"rollcall/cmd/internal/vm/vmd"
	"rollcall/tests/must"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the pages in docs/reference")

// TestReferenceMatchesCode checks that the committed reference pages are up to date. With -rewrite, it updates them.
func TestReferenceMatchesCode(t *testing.T) {
	for name, want := range map[string]string{
		"cli.md":           manual.CommandPage(cli.Command(), daemon.Command(), vmd.Command()),
		"configuration.md": manual.ConfigurationPage(append(config.Reference(), nodesync.Reference())),
	} {
		path := filepath.Join("../../../../docs/reference", name)
		if *rewrite {
			must.Do(t, os.WriteFile(path, []byte(want), 0o644))
		}
		got, err := os.ReadFile(path)
		must.Do(t, err)
		if diff := cmp.Diff(string(got), want); diff != "" {
			t.Errorf("%s is out of date; run go test ./cmd/internal/packaging/manual -rewrite (-page +code):\n%s", name, diff)
		}
	}
}

func TestCommandPageListsEachFlagOnce(t *testing.T) {
	root, sub := &cobra.Command{Use: "tool"}, &cobra.Command{Use: "sub", Run: func(*cobra.Command, []string) {}}
	root.AddCommand(sub)
	root.PersistentFlags().StringP("output", "o", "a", "`FORMAT`: a | b")
	sub.Flags().Bool("all", false, "first line\nsecond line")
	page := manual.CommandPage(root)
	for _, row := range []string{"| `-o, --output FORMAT` | FORMAT: a \\| b (default \"a\") |\n", "| `--all` | first line second line |\n"} {
		if strings.Count(page, row) != 1 {
			t.Errorf("want the row %q once in:\n%s", row, page)
		}
	}
}
