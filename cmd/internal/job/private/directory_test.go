package private

import (
	"os"
	"path/filepath"
	"testing"

	"rollcall/tests/must"
)

func TestDirectoryInWhichOthersCanRenameIsNotProtected(t *testing.T) {
	must.NeedRoot(t, "the test gives a directory away")
	const root, stranger = 0, 65533
	for _, c := range []struct {
		owner int
		mode  os.FileMode
		want  bool
	}{
		{root, 0o755, true}, {root, 0o777 | os.ModeSticky, true},
		{root, 0o777, false}, {root, 0o770, false}, {stranger, 0o777 | os.ModeSticky, false},
	} {
		dir := t.TempDir()
		must.Do(t, os.Chmod(filepath.Dir(dir), 0o700))
		child := filepath.Join(dir, "job")
		must.Do(t, os.Mkdir(child, 0o700))
		must.Do(t, os.Chown(dir, c.owner, 0))
		must.Do(t, os.Chmod(dir, c.mode))
		for _, path := range []string{dir, child + "/"} {
			if got := isProtected(path); got != c.want {
				t.Errorf("%+v: got %t for %s", c, got, path)
			}
		}
	}
}

func TestLinkHidesNoUnprotectedAncestor(t *testing.T) {
	dir, err := os.MkdirTemp("/dev/shm", "") // The test's own directory has too long a path.
	must.Need(t, "needs /dev/shm", err)
	defer os.RemoveAll(dir)
	shared, link := filepath.Join(dir, "shared"), filepath.Join(dir, "link")
	must.Do(t, os.MkdirAll(shared+"/own", 0o700))
	must.Do(t, os.Symlink("shared/own", link))
	for mode, want := range map[os.FileMode]bool{0o700: true, 0o770: false} {
		must.Do(t, os.Chmod(shared, mode))
		if got := isUsableParent(link); got != want {
			t.Errorf("got %t for a link into a directory with the mode %v", got, mode)
		}
	}
}
