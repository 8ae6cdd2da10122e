package packages

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"rollcall/tests/must"
)

// TestInstallRemovesOldPages installs and removes a manual on top of another one. The pages in that manual's list must
// disappear, and all other files must remain.
func TestInstallRemovesOldPages(t *testing.T) {
	const packaging, manual = "/cmd/internal/packaging/", "/opt/share/doc/rollcall/manual"
	sources := t.TempDir()
	must.Do(t, os.CopyFS(sources+packaging, os.DirFS(tree+packaging)))
	must.Do(t, os.WriteFile(sources+packaging+"files", []byte("0644 pages/ share/doc/rollcall/manual/\n"), 0o644))
	createFiles(t, sources, "pages/README.md", "pages/jobs.md")

	const list = "README.md\nintegrations/jobs.md\n"
	for _, tc := range []struct {
		flag, list string
		want       []string
	}{
		{"", list, []string{"/.installed", "/README.md", "/jobs.md", "/site.md"}},
		{"--remove", list, []string{"/site.md"}},
		{"", "", []string{"/.installed", "/README.md", "/integrations/jobs.md", "/jobs.md", "/site.md"}},
		{"--remove", "", []string{"/README.md", "/integrations/jobs.md", "/site.md"}},
	} {
		root := t.TempDir()
		createFiles(t, root+manual, "README.md", "integrations/jobs.md", "site.md")
		if tc.list != "" {
			must.Do(t, os.WriteFile(root+manual+"/.installed", []byte(tc.list), 0o644))
		}
		c := exec.CommandContext(t.Context(), "bash", sources+packaging+"install.sh", tc.flag)
		c.Env = append(os.Environ(), "DESTDIR="+root, "PREFIX=/opt")
		if out, err := c.CombinedOutput(); err != nil {
			t.Fatalf("install.sh %s: %v\n%s", tc.flag, err, out)
		}
		if left := filesBelow(t, root+manual); !slices.Equal(left, tc.want) {
			t.Errorf("install.sh %s with the list %q left %q, want %q", tc.flag, tc.list, left, tc.want)
		}
	}
}

// createFiles creates empty files below dir.
func createFiles(t *testing.T, dir string, names ...string) {
	t.Helper()
	for _, name := range names {
		path := filepath.Join(dir, name)
		must.Do(t, os.MkdirAll(filepath.Dir(path), 0o755))
		must.Do(t, os.WriteFile(path, nil, 0o644))
	}
}
