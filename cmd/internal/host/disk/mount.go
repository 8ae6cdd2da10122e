package disk

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// Mount describes a mounted file system. See proc_pid_mountinfo(5).
type Mount struct {
	Point   string
	Type    string
	Options map[string]string // Options maps each option of the file system to its value, or to "" if it has none.
}

// Option returns the first of the given options that the mount has, or "". Each has the form NAME or NAME=VALUE.
func (m *Mount) Option(options ...string) string {
	for _, option := range options {
		name, want, _ := strings.Cut(option, "=")
		if value, ok := m.Options[name]; ok && value == want {
			return option
		}
	}
	return ""
}

// MountOf returns the mount that contains path.
func MountOf(path string) (*Mount, error) {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	defer unix.Close(fd)
	info, err := mountOfDescriptor(fd)
	if err != nil {
		return nil, fmt.Errorf("find the mount of %s: %w", path, err)
	}
	for name, value := range info.SuperOptions {
		info.SuperOptions[name] = unescape(value)
	}
	return &Mount{Point: unescape(info.MountPoint), Type: info.FSType, Options: info.SuperOptions}, nil
}

func mountOfDescriptor(fd int) (*procfs.MountInfo, error) {
	self, err := procfs.Self()
	if err != nil {
		return nil, err
	}
	file, fileErr := self.FDInfo(strconv.Itoa(fd))
	mounts, mountsErr := procfs.GetMounts()
	if err := errors.Join(fileErr, mountsErr); err != nil {
		return nil, err
	}
	for _, m := range mounts {
		if strconv.Itoa(m.MountID) == file.MntID {
			return m, nil
		}
	}
	return nil, errors.New("/proc/self/mountinfo does not list it")
}

var octalEscape = regexp.MustCompile(`\\[0-3][0-7]{2}`)

// unescape decodes the characters that the kernel escapes in the mount table, which procfs leaves as they are.
func unescape(field string) string {
	return octalEscape.ReplaceAllStringFunc(field, func(escape string) string {
		code, _ := strconv.ParseUint(escape[1:], 8, 8) // The pattern allows only valid numbers.
		return string([]byte{byte(code)})
	})
}
