package disk

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// Spare is how many bytes are left free by what a daemon can do without: a cluster may wait for a founder's record.
const Spare = 1 << 20

// LeaveRoom says why such files may take no more of a directory's file system. One in memory may tell no size.
func LeaveRoom(dir string) error {
	var fs unix.Statfs_t
	if unix.Statfs(dir, &fs) != nil || fs.Blocks == 0 {
		return nil
	}
	if free := fs.Bavail * uint64(fs.Bsize); free < Spare {
		return fmt.Errorf("%s has %d KiB free, which are left to what matters more; make room for %d KiB and more", dir, free>>10, Spare>>10)
	}
	return nil
}
