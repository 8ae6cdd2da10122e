package vmhost

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"syscall"
)

// Process is a process with its real user.
type Process struct {
	PID  int
	User uint32
}

// ProcDir returns the directory of a process in /proc.
func ProcDir(pid int) string { return "/proc/" + strconv.Itoa(pid) }

// HasExited reports whether an error from reading a file in ProcDir means that the process no longer exists.
func HasExited(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH)
}

// Processes returns the processes of this host. After an error, the list is incomplete.
func Processes() (all []Process, _ error) {
	entries, errs := os.ReadDir("/proc")
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		if user, err := UserOfProcess(pid); err == nil {
			all = append(all, Process{pid, user})
		} else if !HasExited(err) {
			errs = errors.Join(errs, err)
		}
	}
	return all, errs
}

// UserOfProcess returns the real user of a process.
func UserOfProcess(pid int) (user uint32, _ error) {
	status, err := os.ReadFile(ProcDir(pid) + "/status")
	if err == nil {
		_, line, _ := strings.Cut(string(status), "\nUid:")
		_, err = fmt.Sscan(line, &user)
	}
	if err != nil {
		return 0, fmt.Errorf("find the user of process %d: %w", pid, err)
	}
	return user, nil
}
