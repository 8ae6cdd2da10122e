package disk

import (
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"rollcall/tests/must"
)

func TestCopiesAreRecognized(t *testing.T) {
	for script, want := range map[string]bool{
		"true":                                 false,
		"chmod 640 file; mv file x; mv x file": false,
		"rm file":                              false,
		"cp -a backup file":                    true,
		"cat backup >file":                     true,
		"cp -a file x; mv x file":              true,
		"cp file x; mv x file":                 true,
		"tar cf x file; rm file; tar xf x":     true,
	} {
		dir := t.TempDir()
		path := filepath.Join(dir, "file")
		run := func(script string) {
			time.Sleep(20 * time.Millisecond) // The times of files advance with the kernel's tick.
			c := exec.Command("sh", "-ec", script)
			c.Dir = dir
			must.Do(t, c.Run())
		}
		must.Do(t, ReplaceOriginal(path, []byte("old"), 0o600))
		if _, _, ok := markOf(path); !ok {
			t.Skip("the file system of the temporary directory does not record when files are created")
		}
		run("cp -a file backup")
		must.Do(t, ReplaceOriginal(path, []byte("new"), 0o600))
		if run(script); IsCopy(path) != want {
			t.Errorf("after `%s`, the file counts as a copy: %v", script, !want)
		}
	}
}
