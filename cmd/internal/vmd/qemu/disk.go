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

	"rollcall/cmd/internal/image"
)

// CreateDisk makes a disk that begins as an image is, and keeps only what is written to it. It has the size of the
// image, or more, and belongs to a machine's user. The file is there when it is whole; if another host makes it in the
// meantime, that one's is.
func CreateDisk(ctx context.Context, path, from string, size uint64, user uint32) error {
	is, err := image.Inspect(from)
	if err != nil {
		return fmt.Errorf("create disk: %w", err)
	}
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".new*")
	if err != nil {
		return fmt.Errorf("create disk: %w", err)
	}
	f.Close()
	begun := f.Name()
	defer os.Remove(begun)
	c := exec.CommandContext(ctx, "qemu-img", "create", "-q", "-f", string(image.QCOW2), "-b", from, "-F", string(is.Format),
		begun, strconv.FormatUint(max(size, is.Size), 10))
	if said, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("create disk: %w: %s", err, bytes.TrimSpace(said))
	}
	if has, err := os.Stat(path); err == nil && has.Size() == 0 { // a power cut left that of an earlier start
		_ = os.Remove(path)
	}
	err = errors.Join(os.Chmod(begun, 0o600), os.Chown(begun, int(user), int(user)), os.Link(begun, path))
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("create disk: %w", err)
	}
	return nil
}

// Locked reports whether a machine did not start because the disk that it is to have is another one's still.
func Locked(err error) bool {
	return err != nil && strings.Contains(err.Error(), "Failed to get ") && strings.Contains(err.Error(), "\" lock")
}
