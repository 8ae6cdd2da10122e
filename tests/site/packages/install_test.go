package packages

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"rollcall/tests/must"
	"rollcall/tests/tidy"
)

const tree = "../../.."

func run(t *testing.T, name string, args ...string) string {
	t.Helper()
	c := exec.CommandContext(t.Context(), name, args...)
	c.Dir = tree
	out, err := c.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return string(out)
}

// filesBelow returns the paths of all entries below dir that are not directories.
func filesBelow(t *testing.T, dir string) (paths []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			paths = append(paths, strings.TrimPrefix(path, dir))
		}
		return err
	})
	must.Do(t, err)
	return paths
}

// expectManual checks that an installed manual includes the pages of docs/, and that all its links work.
func expectManual(t *testing.T, dir string) {
	t.Helper()
	pages := map[string]string{}
	for _, name := range filesBelow(t, dir) {
		text, err := os.ReadFile(dir + name)
		must.Do(t, err)
		pages[name] = string(text)
	}
	if pages["/README.md"] == "" || pages["/reference/cli.md"] == "" {
		t.Errorf("%s lacks the pages of docs/", dir)
	}
	for _, broken := range tidy.CheckLinks(pages, func(string) bool { return false }) {
		t.Errorf("%s%s %s", dir, broken.Where, broken.What)
	}
}

// TestMakeInstall installs under a custom prefix and uninstalls again. The operator's files must remain.
func TestMakeInstall(t *testing.T) {
	must.Suite(t, "site")
	root := t.TempDir()
	where := []string{"DESTDIR=" + root, "PREFIX=/opt/rollcall", "VERSION=old"}
	own := filepath.Join(root, "/etc/rollcall/cluster.key")
	must.Do(t, os.MkdirAll(filepath.Dir(own), 0o755))
	run(t, "make", append(where, "install")...)
	run(t, filepath.Join(root, "/opt/rollcall/bin/rollcall"), "keygen", own)
	if out := run(t, filepath.Join(root, "/opt/rollcall/sbin/rollcalld"), "--version"); out != "rollcalld old\n" {
		t.Errorf("the daemon's version is %q", out)
	}
	expectSignalsStayIgnored(t, filepath.Join(root, "/opt/rollcall/bin/rollcall"))
	unit, err := os.ReadFile(filepath.Join(root, "/opt/rollcall/lib/systemd/system/rollcalld.service"))
	must.Do(t, err)
	if !strings.Contains(string(unit), "\nExecStart=/opt/rollcall/sbin/rollcalld\n") || strings.Contains(string(unit), "/usr/sbin/rollcall") {
		t.Errorf("the unit starts the wrong command:\n%s", unit)
	}
	expectManual(t, filepath.Join(root, "/opt/rollcall/share/doc/rollcall/manual"))
	// The import also leaves a compiled file, which the uninstallation must remove.
	run(t, "env", "-i", "PYTHONPATH="+root+"/opt/rollcall/share/rollcall/python", "/usr/bin/python3", "-c", "from rollcall import Watch")
	const notes = "/opt/rollcall/share/doc/rollcall/manual/site.md"
	must.Do(t, os.WriteFile(root+notes, nil, 0o644))
	run(t, "make", append(where, "uninstall")...)
	if left := filesBelow(t, root); !slices.Equal(left, []string{"/etc/rollcall/cluster.key", notes}) {
		t.Errorf("uninstall left %q, want only the key and the operator's notes", left)
	}
}

// expectSignalsStayIgnored lets a shell replace itself with a wrapper. Only the entry point that the Makefile selects
// can then find the ignored signals.
func expectSignalsStayIgnored(t *testing.T, rollcall string) {
	t.Helper()
	const script = `trap '' QUIT USR1 PIPE TERM 64; exec "$@" grep SigIgn /proc/self/status 2>/dev/null`
	plain := run(t, "sh", "-c", script, "sh")
	wrapped := run(t, "sh", "-c", script, "sh", rollcall, "run", "--socket", filepath.Join(t.TempDir(), "none"), "--nodes", "a", "--")
	if wrapped != plain {
		t.Errorf("a wrapped command has %q, and a plain one has %q", wrapped, plain)
	}
}
