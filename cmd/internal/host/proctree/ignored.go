package proctree

import (
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// The Makefile links rollcall with the entry point rollcall_entry, which sets these variables before the Go runtime
// starts. They stay zero in other builds, and on architectures without that function.
var (
	hasOwnEntry bool
	// actionsAtEntry holds the kernel's struct sigaction for each signal. Its first word is the handler.
	actionsAtEntry [65][4]uint64
)

// inheritable lists the signals that a wrapper passes on as ignored.
var inheritable = append([]syscall.Signal{unix.SIGPIPE, unix.SIGXFSZ}, forwarded...)

// reportedAsIgnored lists the signals that the Go runtime has left ignored. It does that only for SIGHUP and SIGINT,
// and replaces the action of the other signals before any Go code runs. The list is initialized before main can
// install a handler.
var reportedAsIgnored = slices.DeleteFunc([]syscall.Signal{unix.SIGHUP, unix.SIGINT}, func(s syscall.Signal) bool { return !signal.Ignored(s) })

// ignoredAtStart returns the signals that the process is known to have inherited as ignored.
var ignoredAtStart = sync.OnceValue(func() []syscall.Signal {
	if !hasOwnEntry {
		return append(ignoredByShell(os.Getppid()), reportedAsIgnored...)
	}
	const sigIgn = 1
	return slices.DeleteFunc(slices.Clone(inheritable), func(s syscall.Signal) bool { return actionsAtEntry[s][0] != sigIgn })
})

var (
	shellName   = regexp.MustCompile(`^(?:ba|da|z|m?k)?sh(?:93)?$`)
	ignoredMask = regexp.MustCompile(`\nSigIgn:\s*([0-9a-f]+)`)
)

// ignoredByShell returns the signals that a shell passes on to its commands as ignored. It returns nil for other
// programs, which may ignore a signal only for themselves, as shells do with the four signals that are left out.
func ignoredByShell(pid int) []syscall.Signal {
	program, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
	match := ignoredMask.FindSubmatch(readProc(pid, "status"))
	if match == nil || !shellName.MatchString(filepath.Base(program)) {
		return nil
	}
	mask, _ := strconv.ParseUint(string(match[1]), 16, 64)
	return slices.DeleteFunc(slices.Clone(inheritable), func(s syscall.Signal) bool {
		return mask>>(s-1)&1 == 0 || s == unix.SIGHUP || s == unix.SIGINT || s == unix.SIGQUIT || s == unix.SIGTERM
	})
}

// WasIgnored reports whether the process inherited a signal as ignored.
func WasIgnored(s syscall.Signal) bool { return slices.Contains(ignoredAtStart(), s) }

// passOnIgnored ignores the signals in ignoredAtStart, so that a command inherits that state. The returned function
// receives them again, because the command may install a handler and then expects them.
func passOnIgnored() (restore func()) {
	for _, s := range ignoredAtStart() {
		signal.Ignore(s)
	}
	return func() {
		for _, s := range ignoredAtStart() {
			if slices.Contains(forwarded, s) {
				signal.Notify(received, s)
			}
		}
	}
}
