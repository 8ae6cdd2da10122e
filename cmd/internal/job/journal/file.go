package journal

import (
	"fmt"
	"os"
	"syscall"
)

// OpenOwnFile opens a file in a directory to which other users can write.
func OpenOwnFile(path string, flags int) (*os.File, error) {
	f, err := os.OpenFile(path, flags|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0o600)
	if err != nil {
		return nil, err
	}
	if info, err := f.Stat(); err != nil || int(info.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() {
		f.Close()
		return nil, fmt.Errorf("%s belongs to another user", path)
	}
	return f, nil
}
