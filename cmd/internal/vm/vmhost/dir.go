// Package vmhost defines the files and checks of a VM host that rollcall-vmd shares with rollcalld and rollcall doctor.
package vmhost

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"

	"rollcall/cmd/internal/host/trusted"
)

// CheckDir returns an error with a remedy if dir is not fit to hold the directories of VMs. If dir does not exist, it
// checks the existing parents. rollcall-vmd works there as root, so no other user may be able to add or replace an
// entry, or the directory itself. It never changes a directory's mode or owner, because that may have other uses.
func CheckDir(dir string) error {
	if err := trusted.Path(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		problem, _, _ := strings.Cut(err.Error(), "; run: ")
		return fmt.Errorf("%s cannot hold VMs, because %s: set dir in [virtual] to a directory that only root can change, as well as its parents",
			dir, problem)
	}
	if info, err := os.Stat(dir); err == nil && !info.IsDir() {
		return fmt.Errorf("%s is not a directory: correct dir in [virtual]", dir)
	}
	return nil
}

// CheckSearchable returns an error with a remedy if dir exists and the users of VMs cannot reach the files in it.
func CheckSearchable(dir string) error {
	if info, err := os.Stat(dir); err == nil && info.Mode()&0o001 == 0 {
		return fmt.Errorf("each VM runs as its own user, who cannot enter %[1]s: run chmod o+x %[1]s", dir)
	}
	return nil
}

// IsOwn reports whether a file belongs to the user of this process.
func IsOwn(info fs.FileInfo) bool { return int(info.Sys().(*syscall.Stat_t).Uid) == os.Geteuid() }
