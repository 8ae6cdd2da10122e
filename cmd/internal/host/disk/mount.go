package disk

import (
	"errors"
	"fmt"
	"os"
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
	mount, err := mountOfDescriptor(fd)
	if err != nil {
		return nil, fmt.Errorf("find the mount of %s: %w", path, err)
	}
	return mount, nil
}

// mountOfDescriptor parses only the line that it needs. procfs.GetMounts rejects the whole table if it cannot parse the
// line of any mount, such as one whose source is "-".
func mountOfDescriptor(fd int) (*Mount, error) {
	self, err := procfs.Self()
	if err != nil {
		return nil, err
	}
	file, fileErr := self.FDInfo(strconv.Itoa(fd))
	table, tableErr := os.ReadFile("/proc/self/mountinfo")
	if err := errors.Join(fileErr, tableErr); err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(table)) {
		if strings.HasPrefix(line, file.MntID+" ") {
			return parseMount(strings.TrimSuffix(line, "\n"))
		}
	}
	return nil, errors.New("/proc/self/mountinfo does not list it")
}

// mountLine captures the mount point, the type and the file system's options in a line of the mount table.
var mountLine = regexp.MustCompile(`^(?:[^ ]+ ){4}([^ ]+) .*? - ([^ ]+) [^ ]* (.*)$`)

func parseMount(line string) (*Mount, error) {
	fields := mountLine.FindStringSubmatch(line)
	if fields == nil {
		return nil, fmt.Errorf("/proc/self/mountinfo has the invalid line %q", line)
	}
	mount := &Mount{Point: unescape(fields[1]), Type: fields[2], Options: map[string]string{}}
	for option := range strings.SplitSeq(fields[3], ",") {
		name, value, _ := strings.Cut(option, "=")
		mount.Options[name] = unescape(value)
	}
	return mount, nil
}

var octalEscape = regexp.MustCompile(`\\[0-3][0-7]{2}`)

// unescape decodes the characters that the kernel escapes in the mount table.
func unescape(field string) string {
	return octalEscape.ReplaceAllStringFunc(field, func(escape string) string {
		code, _ := strconv.ParseUint(escape[1:], 8, 8) // The pattern allows only valid numbers.
		return string([]byte{byte(code)})
	})
}
