package packages

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"rollcall/tests/must"
)

// TestInstallRemovesOldPages installs and removes a manual on top of the one of version 0.4, which has no list of its
// files. The old pages must disappear, and the operator's own file must remain.
func TestInstallRemovesOldPages(t *testing.T) {
	const packaging, manual = "/cmd/internal/packaging/", "/opt/share/doc/rollcall/manual"
	sources := t.TempDir()
	must.Do(t, os.CopyFS(sources+packaging, os.DirFS(tree+packaging)))
	must.Do(t, os.WriteFile(sources+packaging+"files", []byte("0644 pages/ share/doc/rollcall/manual/\n"), 0o644))
	createFiles(t, sources, "pages/README.md", "pages/jobs.md")

	for flag, want := range map[string][]string{
		"":         {"/.installed", "/README.md", "/jobs.md", "/site.md"},
		"--remove": {"/site.md"},
	} {
		root := t.TempDir()
		createFiles(t, root+manual, "README.md", "integrations/jobs.md", "site.md")
		c := exec.CommandContext(t.Context(), "bash", sources+packaging+"install.sh", flag)
		c.Env = append(os.Environ(), "DESTDIR="+root, "PREFIX=/opt")
		if out, err := c.CombinedOutput(); err != nil {
			t.Fatalf("install.sh %s: %v\n%s", flag, err, out)
		}
		if left := filesBelow(t, root+manual); !slices.Equal(left, want) {
			t.Errorf("install.sh %s left %q, want %q", flag, left, want)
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
