package must

import (
	"testing"

	"golang.org/x/sys/unix"
)

// Mount mounts a new file system on a temporary directory and returns the directory. If the mount fails, Mount skips
// the test, or fails it if ROLLCALL_REQUIRE_BPF is 1.
func Mount(t *testing.T, kind, options string) string {
	t.Helper()
	dir := t.TempDir()
	Need(t, "needs root to mount a "+kind, unix.Mount("state", dir, kind, 0, options))
	t.Cleanup(func() { Do(t, unix.Unmount(dir, 0)) })
	return dir
}
