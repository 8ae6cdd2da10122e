package vmd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// makeDir creates a directory that all users can traverse but not list, because each VM runs as a different user.
func makeDir(path string) error {
	return errors.Join(os.MkdirAll(path, 0o711), os.Chmod(path, 0o711)) // Chmod overrides the umask.
}

// trialID is the ID of a trial VM, which only tests whether a kernel boots. No real VM has this ID.
const trialID = 0

// vmDirPath returns the path of a VM's directory. The name is there for operators, and adoption uses the ID.
func vmDirPath(dir, name string, id uint64) string {
	return filepath.Join(dir, fmt.Sprintf("%s.%d", name, id))
}

// listVMDirs returns the paths of the VM directories in dir, keyed by the VM's ID. It ignores all other entries.
func listVMDirs(dir string) (map[uint64]string, error) {
	entries, err := os.ReadDir(dir)
	dirs := map[uint64]string{}
	for _, f := range entries {
		_, digits, _ := strings.Cut(f.Name(), ".")
		if id, err := strconv.ParseUint(digits, 10, 64); err == nil && f.IsDir() {
			dirs[id] = filepath.Join(dir, f.Name())
		}
	}
	return dirs, err
}

// lockDir creates the directory for VMs and locks it until the returned file is closed, so that no other rollcall-vmd
// can manage the same VMs.
func lockDir(dir string) (*os.File, error) {
	if err := makeDir(dir); err != nil {
		return nil, fmt.Errorf("create the directory for VMs: %w", err)
	}
	f, err := os.Open(dir)
	if err != nil {
		return nil, fmt.Errorf("open the directory for VMs: %w", err)
	}
	// Retry, because rollcalld briefly takes the lock to check whether rollcall-vmd is running.
	for range 10 {
		if err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err == nil {
			break
		}
		time.Sleep(10 * time.Millisecond)
	}
	if errors.Is(err, unix.EWOULDBLOCK) {
		f.Close()
		return nil, fmt.Errorf("another rollcall-vmd is managing the VMs in %s: stop it first", dir)
	}
	return f, nil
}
