package manual

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"rollcall/cmd/internal/config"
	"rollcall/tests/must"
)

// TestHandbook: the manual that is installed has its pages beside each other, and every link leads to one of them.
func TestHandbook(t *testing.T) {
	dir := t.TempDir()
	must.Do(t, Handbook("../../..", dir))
	pages, err := filepath.Glob(dir + "/*.md")
	if err != nil || len(pages) < 9 {
		t.Fatalf("pages %q, %v", pages, err)
	}
	links := 0
	for _, page := range pages {
		text, err := os.ReadFile(page)
		must.Do(t, err)
		for _, m := range regexp.MustCompile(`\]\(([^)#]+)`).FindAllStringSubmatch(string(text), -1) {
			links++
			if _, err := os.Stat(filepath.Join(dir, m[1])); err != nil && !strings.Contains(m[1], "://") {
				t.Errorf("%s: %v", filepath.Base(page), err)
			}
		}
	}
	if links < 20 {
		t.Errorf("%d links are left", links)
	}
}

// TestConfigurationHasKeys: so has rollcall.toml(5) every key, and what is written there is shown.
func TestConfigurationHasKeys(t *testing.T) {
	page := Configuration("# see -x \\ 'y'\n.not a request\n")
	for _, k := range config.Keys {
		if !strings.Contains(page, "\n.TP\n\\fB"+k.Name+"\\fP\n") {
			t.Errorf("no %s", k.Name)
		}
	}
	if !strings.Contains(page, "\n# see \\-x \\e \\(aqy\\(aq\n\\&.not a request\n") {
		t.Errorf("the example is\n%s", page[strings.Index(page, ".nf"):])
	}
}

// TestHandbookIncludesDocs checks that the pages below docs/ are installed without overwriting another page, and that
// links to them and from them still work.
func TestHandbookIncludesDocs(t *testing.T) {
	tree, dir := t.TempDir(), t.TempDir()
	sources, want := fstest.MapFS{}, map[string]string{}
	for _, page := range []struct{ source, text, name, installed string }{
		{"cmd/README.md", "[a](../docs/networks.md#priority)", "README.md", "[a](networks.md#priority)"},
		{"cmd/internal/cli/slurm/README.md", "[b](../../../../docs/slurm.md)", "slurm.md", "[b](docs-slurm.md)"},
		{"docs/slurm.md", "[c](../cmd/internal/cli/slurm/README.md)", "docs-slurm.md", "[c](slurm.md)"},
		{"docs/networks.md", "[d](howto/recover.md) [e](../Makefile)", "networks.md", "[d](howto-recover.md) e"},
		{"docs/howto/recover.md", "[f](../../cmd/README.md)", "howto-recover.md", "[f](README.md)"},
	} {
		sources[page.source], want[page.name] = &fstest.MapFile{Data: []byte(page.text)}, page.installed
	}
	must.Do(t, os.CopyFS(tree, sources))
	must.Do(t, Handbook(tree, dir))
	for name, text := range want {
		if got, err := os.ReadFile(filepath.Join(dir, name)); string(got) != text {
			t.Errorf("%s contains %q (%v), want %q", name, got, err, text)
		}
	}
}
