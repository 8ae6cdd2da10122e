package disk

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// Spare is the number of bytes that nonessential files must leave free, so that a founder can always write its record.
const Spare = 1 << 20

// LeaveRoom returns an error if less than Spare is free on the file system of dir. It returns nil if the size is
// unknown, as it may be for a file system in memory.
func LeaveRoom(dir string) error {
	var fs unix.Statfs_t
	if unix.Statfs(dir, &fs) != nil || fs.Blocks == 0 {
		return nil
	}
	if free := fs.Bavail * uint64(fs.Bsize); free < Spare {
		return fmt.Errorf("%s has only %d KiB free, which is reserved for essential state; at least %d KiB must be free", dir, free>>10, Spare>>10)
	}
	return nil
}
