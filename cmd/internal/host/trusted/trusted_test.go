package trusted

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rollcall/tests/must"
)

// TestPathChecksEveryDirectory checks that a file is trusted only if every directory on the way to it is, including
// those behind symbolic links.
func TestPathChecksEveryDirectory(t *testing.T) {
	must.NeedRoot(t, "needs root to change the owner of files")
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	mkdir := func(name string, mode os.FileMode, owner int) {
		t.Helper()
		must.Do(t, os.Mkdir(at(name), 0o755))
		for _, err := range []error{os.WriteFile(at(name+"/run"), nil, 0o755), os.Chown(at(name), owner, owner), os.Chmod(at(name), mode)} {
			must.Do(t, err)
		}
	}
	link := func(name, to string, owner int) {
		t.Helper()
		must.Do(t, os.Symlink(to, at(name)))
		must.Do(t, os.Lchown(at(name), owner, owner))
	}
	mkdir("good", 0o755, 0)
	mkdir("open", 0o777, 0)
	mkdir("sticky", 0o777|os.ModeSticky, 0)
	mkdir("group", 0o775, 0)
	mkdir("users", 0o755, 1234)
	mkdir("good/sub", 0o755, 0)
	mkdir("users/sub", 0o755, 0)
	link("direct", "good/run", 0)
	link("foreign", "good/run", 1234)
	link("stray", "open/run", 0)
	link("home", at("users"), 0)
	link("back", "good/sub/../run", 0)
	link("sub", "users/sub", 0)
	link("aside", "sub/../run", 0) // This resolves next to users/sub, not next to the link.
	link("sticky/own", "../good/run", 0)
	link("sticky/theirs", "../good/run", 1234)
	link("round", "round", 0)
	for path, culprit := range map[string]string{
		"good/run": "", "good": "", "good/sub/run": "", "direct": "", "foreign": "", "sticky/run": "", "group/run": "", "sticky/own": "", "back": "",
		"open/run": "open", "stray": "open", "home/run": "users", "users/run": "users", "sticky/theirs": "sticky/theirs", "aside": "users",
		"sticky": "sticky", "group": "group", "none": "none", "round": "round",
	} {
		err := Path(at(path))
		if (err == nil) != (culprit == "") || err != nil && !strings.Contains(err.Error(), at(culprit)) {
			t.Errorf("%s: %v, want one about %q", path, err, culprit)
		}
	}
}
