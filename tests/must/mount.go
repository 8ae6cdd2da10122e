package must

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// Mount returns a directory with a file system of its own.
func Mount(t *testing.T, kind, options string) string {
	t.Helper()
	dir := t.TempDir()
	if err := unix.Mount("state", dir, kind, 0, options); err != nil {
		if os.Getenv("ROLLCALL_REQUIRE_BPF") == "1" {
			t.Fatalf("mount a %s: %v", kind, err)
		}
		t.Skipf("needs root to mount a %s: %v", kind, err)
	}
	t.Cleanup(func() { Do(t, unix.Unmount(dir, 0)) })
	return dir
}
