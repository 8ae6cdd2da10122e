package vmhost

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// rollcall-vmd locks its directory, but so can any user who may read the directory. In a readable directory,
// rollcall-vmd therefore also locks DirLockFile, which only root can open, and a lock on the directory alone means
// nothing. Release 0.5 has no such file, and is recognized by its heartbeat file. Releases up to 0.4 make the directory
// unreadable.

// DirLockFile is the name of the lock file in a directory for VMs that other users can read.
const DirLockFile = "rollcall-vmd.lock"

// LockDir locks the directory for VMs until unlock is called, so that no other rollcall-vmd can manage the same VMs.
// heartbeat is the path of the heartbeat file, which the caller must not hold yet.
func LockDir(dir, heartbeat string) (unlock func(), _ error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, fmt.Errorf("open the directory for VMs: %w", err)
	}
	var file *os.File
	path := filepath.Join(dir, DirLockFile)
	if isReadable(f) { // Without the file, as on a full disk, the lock on the directory decides.
		file, _ = lockFile(path)
	}
	unlock = func() { f.Close(); file.Close() }
	// Retry, because rollcalld briefly takes the lock to check whether rollcall-vmd is running.
	for range 10 {
		if err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err == nil {
			break
		}
		time.Sleep(10 * time.Millisecond)
	}
	dirIsHeld := errors.Is(err, unix.EWOULDBLOCK)
	if file == nil && (dirIsHeld || mayBeHeld(path)) || dirIsHeld && mayBeHeld(heartbeat) {
		unlock()
		return nil, fmt.Errorf("another rollcall-vmd is managing the VMs in %s: stop it first", dir)
	}
	return unlock, nil
}

// IsDirManaged reports whether a rollcall-vmd has locked the directory for VMs. If that is unknown, it returns true.
func IsDirManaged(dir, heartbeat string) bool {
	f, err := os.Open(dir)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	defer f.Close()
	return mayBeHeld(filepath.Join(dir, DirLockFile)) ||
		unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB) != nil && (!isReadable(f) || mayBeHeld(heartbeat))
}

// isReadable reports whether users besides the owner may read a directory. The group's bits also limit any ACL.
func isReadable(dir *os.File) bool {
	info, err := dir.Stat()
	return err == nil && info.Mode()&0o044 != 0
}

// lockFile creates a file that only its owner can open, and locks it until it is closed.
func lockFile(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return nil, err
	}
	if err := unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// mayBeHeld reports whether the file at path is locked, or cannot be opened although it may exist.
func mayBeHeld(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	defer f.Close()
	locked, _ := IsLocked(f)
	return locked
}
