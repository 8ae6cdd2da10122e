package vmhost

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"rollcall/tests/must"
)

// newVMDir returns a directory with the given mode, and a path for a heartbeat file.
func newVMDir(t *testing.T, mode fs.FileMode) (dir, heartbeat string) {
	dir = t.TempDir()
	must.Do(t, os.Chmod(dir, mode))
	return dir, filepath.Join(t.TempDir(), "vmd.heartbeat")
}

// flockDir locks a directory, as any user who can read it may do, and as releases up to 0.5 do.
func flockDir(t *testing.T, dir string, how int) (*os.File, error) {
	f, err := os.Open(dir)
	must.Do(t, err)
	t.Cleanup(func() { f.Close() })
	return f, unix.Flock(int(f.Fd()), how|unix.LOCK_NB)
}

func checkManaged(t *testing.T, when, dir, heartbeat string) {
	t.Helper()
	_, err := LockDir(dir, heartbeat)
	if managed := IsDirManaged(dir, heartbeat); !managed || err == nil || !strings.Contains(err.Error(), "another rollcall-vmd") {
		t.Errorf("%s: IsDirManaged returns %v, and a second LockDir returns %v", when, managed, err)
	}
}

func TestUserCannotHoldDirLock(t *testing.T) {
	for _, how := range []int{unix.LOCK_SH, unix.LOCK_EX} {
		dir, heartbeat := newVMDir(t, 0o755)
		user, err := flockDir(t, dir, how)
		must.Do(t, err)
		if IsDirManaged(dir, heartbeat) {
			t.Error("a user passes for rollcall-vmd")
		}
		unlock, err := LockDir(dir, heartbeat)
		must.Do(t, err)
		if info, err := os.Stat(filepath.Join(dir, DirLockFile)); err != nil || info.Mode()&0o077 != 0 {
			t.Errorf("a user can open the lock file: %v, %v", info, err)
		}
		checkManaged(t, "while the user holds the lock", dir, heartbeat)
		user.Close()
		checkManaged(t, "after the user has released the lock", dir, heartbeat)
		must.Do(t, os.Chmod(dir, 0o711))
		checkManaged(t, "after a change of the mode", dir, heartbeat)
		if unlock(); IsDirManaged(dir, heartbeat) {
			t.Error("the directory is managed after unlock")
		}
	}
}

func TestDirLockExcludesReleases(t *testing.T) {
	for release, mode := range map[string]fs.FileMode{"0.4": 0o711, "0.5": 0o755} {
		dir, heartbeat := newVMDir(t, mode)
		unlock, err := LockDir(dir, heartbeat)
		must.Do(t, err)
		if _, err := flockDir(t, dir, unix.LOCK_SH); err == nil {
			t.Errorf("release %s does not notice the lock", release)
		}
		unlock()
		_, err = flockDir(t, dir, unix.LOCK_EX)
		must.Do(t, err)
		if release == "0.5" {
			h, err := OpenHeartbeat(heartbeat)
			must.Do(t, err)
			defer h.Close()
		}
		checkManaged(t, "while release "+release+" runs", dir, heartbeat)
	}
}
