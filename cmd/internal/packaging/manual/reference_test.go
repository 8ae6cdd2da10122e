package manual_test

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/packaging/manual"
)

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
