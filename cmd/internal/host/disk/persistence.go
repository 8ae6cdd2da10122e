package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/sys/unix"
)

// ErrVolatile reports that a reboot will empty a directory.
var ErrVolatile = errors.New("a reboot will empty it")

// PersistentSuffix is appended to a directory's path to name a file that overrules CheckPersistent. The file lies next
// to the directory, so a wrong promise disappears together with the data that it was about.
const PersistentSuffix = ".persistent"

// layersMax limits how many overlays and stacked block devices CheckPersistent follows.
const layersMax = 8

// CheckPersistent returns an error that wraps ErrVolatile if dir is kept in memory. Any other error says why that is
// unknown. The directory need not exist yet. A nil result does not rule out that the site reinstalls the disk at boot.
func CheckPersistent(dir string) error {
	if _, err := os.Stat(filepath.Clean(dir) + PersistentSuffix); err == nil {
		return nil
	}
	for _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) && dir != filepath.Dir(dir); _, err = os.Stat(dir) {
		dir = filepath.Dir(dir)
	}
	return checkLayer(dir, "it is on", layersMax)
}

// checkLayer checks the file system of path. subject begins the explanation, as in "it is on".
func checkLayer(path, subject string, depth int) error {
	var space unix.Statfs_t
	var file unix.Stat_t
	if err := errors.Join(unix.Statfs(path, &space), unix.Stat(path, &file)); err != nil {
		return fmt.Errorf("examine %s: %w", path, err)
	}
	switch {
	case depth == 0:
		return errors.New("its storage has too many layers")
	case space.Type == unix.TMPFS_MAGIC:
		return fmt.Errorf("%w, because %s tmpfs", ErrVolatile, subject)
	case space.Type == unix.RAMFS_MAGIC: // The initial root file system is one of these two.
		return fmt.Errorf("%w, because %s ramfs", ErrVolatile, subject)
	case space.Type == unix.OVERLAYFS_SUPER_MAGIC:
		return checkOverlay(path, &space, subject+" an overlay", depth)
	}
	return checkDevice(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(file.Dev), unix.Minor(file.Dev)), subject, depth)
}

// checkOverlay checks the upper directory of the overlay that contains path. The mount options name it as the mounting
// process saw it, so the name may lead nowhere, or to another file system. An overlay reports the size of its upper
// one.
func checkOverlay(path string, space *unix.Statfs_t, subject string, depth int) error {
	mount, err := MountOf(path)
	if err != nil {
		return err
	}
	if mount.Option("volatile", "fsync=volatile") != "" {
		return fmt.Errorf("%w, because %s that never syncs", ErrVolatile, subject)
	}
	var upperSpace unix.Statfs_t
	upper := mount.Options["upperdir"]
	isVisible := filepath.IsAbs(upper) && unix.Statfs(upper, &upperSpace) == nil
	if isVisible && upperSpace.Type != unix.OVERLAYFS_SUPER_MAGIC && upperSpace.Blocks == space.Blocks {
		return checkLayer(upper, subject+" on", depth-1)
	}
	return errors.New(subject + " whose upper directory is not visible")
}

// memoryDevice matches the names of RAM disks and their partitions.
var memoryDevice = regexp.MustCompile(`^z?ram\d`)

// checkDevice checks the block device whose directory in sysfs is given, and the devices and files below it. A file
// system without such a device passes, because it is usually on a server.
func checkDevice(dir, subject string, depth int) error {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil || depth == 0 {
		return nil
	}
	if _, err := os.Stat(filepath.Join(dir, "partition")); err == nil {
		dir = filepath.Dir(dir)
	}
	if name := filepath.Base(dir); memoryDevice.MatchString(name) {
		return fmt.Errorf("%w, because %s the RAM disk %s", ErrVolatile, subject, name)
	}
	if file, err := os.ReadFile(filepath.Join(dir, "loop/backing_file")); err == nil {
		return checkLayer(strings.TrimSuffix(string(file), "\n"), subject+" a loop device on", depth-1)
	}
	below, _ := filepath.Glob(filepath.Join(dir, "slaves/*")) // The pattern is valid.
	var unknown error
	for _, device := range below {
		if err := checkDevice(device, subject, depth-1); errors.Is(err, ErrVolatile) {
			return err
		} else if err != nil {
			unknown = err
		}
	}
	return unknown
}
