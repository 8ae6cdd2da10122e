// Package vmhost defines the files on a VM host that rollcall-vmd shares with rollcalld and rollcall doctor.
package vmhost

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// CheckDir returns an error with a remedy if dir exists and is not fit to hold the directories of VMs. rollcall-vmd
// works there as root, so no other user may be able to add or replace an entry. It never changes the directory's mode,
// because the directory may have other uses.
func CheckDir(dir string) error {
	const remedy = "set dir in [virtual] to a directory that does not exist yet, such as %[1]s/rollcall-vmd"
	info, err := os.Stat(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !info.IsDir():
		return fmt.Errorf("%s is not a directory: correct dir in [virtual]", dir)
	case info.Mode()&0o022 != 0:
		return fmt.Errorf("users other than its owner can write to %[1]s, so it cannot hold VMs: "+remedy, dir)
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
