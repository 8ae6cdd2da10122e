package qemu

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/vm/image"
)

// CreateDisk creates a copy-on-write qcow2 disk at path, backed by the image from and owned by user. The disk has the
// given size, or that of the image if the image is larger. The file appears atomically. If another host creates it
// first, that host's file is kept. The disk gets the given ID, unless that is empty.
func CreateDisk(ctx context.Context, path, from, id string, size uint64, user uint32) error {
	base, err := image.Inspect(from)
	if err != nil {
		return fmt.Errorf("create disk: %w", err)
	}
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".new*")
	if err != nil {
		return fmt.Errorf("create disk: %w", err)
	}
	temp := f.Name()
	defer os.Remove(temp)
	defer f.Close()
	c := exec.CommandContext(ctx, "qemu-img", "create", "-q", "-f", string(image.QCOW2), "-b", from, "-F", string(base.Format),
		temp, strconv.FormatUint(max(size, base.Size), 10))
	if output, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("create disk: %w: %s", err, bytes.TrimSpace(output))
	}
	if id != "" {
		if err := image.SetDiskID(f, id); err != nil {
			return fmt.Errorf("create disk: %w", err)
		}
	}
	// A power cut during an earlier start left an empty file.
	if info, err := os.Stat(path); err == nil && info.Size() == 0 {
		_ = os.Remove(path)
	}
	err = errors.Join(f.Chmod(0o600), f.Chown(int(user), int(user)), os.Link(temp, path))
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("create disk: %w", err)
	}
	return nil
}

// SetImage makes the disk at path name another file as its image, which must have the same content and format. It fails
// if any process has locked the disk.
func SetImage(path, name string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("change the image of a disk: %w", err)
	}
	defer f.Close()
	if err = unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}); err == nil {
		err = image.SetBacking(f, name)
	}
	if err != nil {
		return fmt.Errorf("change the image of the disk %s: %w", path, err)
	}
	return nil
}

// Locked reports whether a start failed because another process holds a lock on the VM's disk. QEMU has one message for
// the locks of another QEMU, and one for those of other programs (raw_apply_lock_bytes in block/file-posix.c).
func Locked(err error) bool {
	if err == nil {
		return false
	}
	text := err.Error()
	return strings.Contains(text, "Failed to get ") && strings.Contains(text, "\" lock") || strings.Contains(text, "Failed to lock byte")
}
