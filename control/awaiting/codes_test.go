package awaiting

import (
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "regenerate docs/reference/status-codes.md")

const pageIntroduction = `<!-- Generated from control/awaiting/codes.go by "go test ./control/awaiting -rewrite". Do not edit. -->

# Status codes

If a node is waiting for something, 'rollcall status' explains why in its 'awaiting' line. 'rollcall status -o json' and
the API report the same text in the field 'awaiting', and a code in the field 'awaiting_code'. Both are empty or absent
if the node and the cluster are healthy.

Programs must use the code, because the text can change in any release. Codes never change, but a release may add new
ones. If several reasons apply, the node reports the one that is most likely to need an operator.

[Concepts](../concepts.md) defines the terms on this page.
`

func TestManualPageIsUpToDate(t *testing.T) {
	const path = "../../docs/reference/status-codes.md"
	var page strings.Builder
	page.WriteString(strings.ReplaceAll(pageIntroduction, "'", "`"))
	for _, section := range Table {
		fmt.Fprintf(&page, "\n## %s\n\n| Code | Meaning | What to do |\n|---|---|---|\n", section.Title)
		for _, d := range section.Codes {
			fmt.Fprintf(&page, "| `%s` | %s | %s |\n", d.Code, d.Meaning, d.Remedy)
		}
	}
	if *rewrite {
		if err := os.WriteFile(path, []byte(page.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if readFile(t, path) != page.String() {
		t.Errorf("%s is out of date; run go test ./control/awaiting -rewrite", path)
	}
}

// TestEveryCodeIsDocumentedAndUsed checks that each constant appears in Table, and that product code outside this
// package builds a reason with it. The tests of that code check that each code is used in the right situation.
func TestEveryCodeIsDocumentedAndUsed(t *testing.T) {
	var source strings.Builder
	for _, dir := range []string{"..", "../../cmd/internal/daemon"} {
		err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			if strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go") && filepath.Dir(path) != "../awaiting" {
				source.WriteString(readFile(t, path))
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	documented := documentedCodes()
	constants := regexp.MustCompile(`(\w+) +Code = "(\w+)"`).FindAllStringSubmatch(readFile(t, "codes.go"), -1)
	if len(constants) != len(documented) {
		t.Errorf("codes.go declares %d codes, but Table has %d rows", len(constants), len(documented))
	}
	for _, m := range constants {
		if !slices.Contains(documented, Code(m[2])) {
			t.Errorf("Table has no row for %s", m[1])
		}
		if !regexp.MustCompile(`\bawaiting\.` + m[1] + `\b`).MatchString(source.String()) {
			t.Errorf("no reason has the code %s", m[1])
		}
	}
}

func documentedCodes() (codes []Code) {
	for _, section := range Table {
		for _, d := range section.Codes {
			codes = append(codes, d.Code)
		}
	}
	return codes
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
