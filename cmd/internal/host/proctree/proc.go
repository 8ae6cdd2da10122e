package proctree

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"sync/atomic"
	"syscall"
)

// This file holds the reads of /proc on which a search depends. A process whose files cannot be read looks like one
// that has exited, so each failure is recorded, and a search that draws a conclusion must run under Checked.

// lastFailure holds the error of the last read that has failed, or nil.
var lastFailure atomic.Pointer[error]

// Checked runs a search, and returns an error if the search may have missed a process because a read has failed. A
// failure in another goroutine counts too.
func Checked(search func()) error {
	before := lastFailure.Load()
	search()
	if after := lastFailure.Load(); after != before {
		return fmt.Errorf("search for the job's processes: %w; check that /proc is mounted, and check ulimit -n", *after)
	}
	return nil
}

// noteFailure records an error, unless it means that the process has exited or belongs to another user.
func noteFailure(err error) {
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ESRCH) && !errors.Is(err, fs.ErrPermission) {
		lastFailure.Store(&err)
	}
}

// allProcesses returns the IDs of all processes in ascending order.
func allProcesses() (pids []int) {
	entries, err := os.ReadDir("/proc")
	if err == nil {
		_, err = os.Stat("/proc/self/limits") // An empty /proc does not mean that no process exists.
	}
	if err != nil {
		lastFailure.Store(&err)
	}
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			pids = append(pids, pid)
		}
	}
	slices.Sort(pids)
	return pids
}

// readProc returns a file of a process in /proc. The result is empty if the process has exited or is not readable.
func readProc(pid int, name string) []byte {
	content, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, name))
	noteFailure(err)
	return content
}

// listProc is like readProc, but returns the entries of a directory.
func listProc(pid int, name string) []fs.DirEntry {
	entries, err := os.ReadDir(fmt.Sprintf("/proc/%d/%s", pid, name))
	noteFailure(err)
	return entries
}
