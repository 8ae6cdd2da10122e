package proctree

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// SetTag marks the calling process and all its future descendants. The tag is the soft limit on file locks, which Linux
// has ignored since version 2.4.25. Unlike a variable or a parent, it survives env -i, setsid and containers.
func SetTag(tag uint64) error {
	if err := unix.Setrlimit(unix.RLIMIT_LOCKS, &unix.Rlimit{Cur: tag, Max: unix.RLIM_INFINITY}); err != nil {
		return fmt.Errorf("set the limit on file locks (ulimit -x), which marks the ranks: %w", err)
	}
	return nil
}

// Marked describes processes that need not be descendants of the caller. Their descendants belong to them.
type Marked struct {
	Tag uint64 // Tag selects the processes that have inherited it from SetTag.
	// IsRoot selects further processes of the caller's user. It may be nil.
	IsRoot func(p Process) bool
}

// Process is the ID of a process.
type Process int

// Parent returns the parent of p, or 0 if p has exited.
func (p Process) Parent() Process { return Process(parentOf(int(p))) }

// Title returns the first argument of p, which a program may have replaced with a description.
func (p Process) Title() string {
	title, _, _ := bytes.Cut(readProc(int(p), "cmdline"), []byte{0})
	return string(title)
}

// Environment returns a function that looks up the variables with which p was started. They are all empty if the
// caller may not read them.
func (p Process) Environment() (getenv func(name string) string) {
	all := append([]byte{0}, readProc(int(p), "environ")...)
	return func(name string) string {
		_, rest, _ := bytes.Cut(all, []byte("\x00"+name+"="))
		value, _, _ := bytes.Cut(rest, []byte{0})
		return string(value)
	}
}

// SharesNetwork reports whether p is in the caller's network namespace. Unlike /proc/PID/ns, the file that it compares
// is visible for the processes of other users.
func (p Process) SharesNetwork() bool {
	own, err1 := os.Stat("/proc/self/net/dev")
	other, err2 := os.Stat(fmt.Sprintf("/proc/%d/net/dev", p))
	return err1 == nil && err2 == nil && os.SameFile(own, other)
}

// SignalAll sends the signals to the marked processes, and returns their IDs. It can miss a process that is forked
// meanwhile, so a caller that sends SIGKILL must repeat that until IsEmpty is true.
func (m *Marked) SignalAll(signals ...syscall.Signal) []int {
	if m.IsRoot != nil { // The tag keeps a descendant selected after its root has died.
		for _, pid := range m.signalTrees(nil) {
			_ = unix.Prlimit(pid, unix.RLIMIT_LOCKS, &unix.Rlimit{Cur: m.Tag, Max: unix.RLIM_INFINITY}, nil)
		}
	}
	return m.signalTrees(signals)
}

func (m *Marked) signalTrees(signals []syscall.Signal) []int {
	pids, _ := m.find() // IsEmpty reports the failure.
	var roots []*os.Process
	for _, pid := range pids {
		if p, err := os.FindProcess(pid); err == nil && m.matches(pid) { // The ID may have been reused.
			roots = append(roots, p)
		} else if err == nil {
			p.Release()
		}
	}
	return signalTrees(roots, childLister(), signals)
}

// IsEmpty reports whether it is certain that no marked process is left.
func (m *Marked) IsEmpty() bool {
	pids, err := m.find()
	return err == nil && len(pids) == 0
}

func (m *Marked) find() (pids []int, err error) {
	if _, err := os.Stat("/proc/self/limits"); err != nil { // An empty /proc does not mean that no process exists.
		return nil, err
	}
	entries, err := os.ReadDir("/proc")
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil && pid != os.Getpid() && m.matches(pid) {
			pids = append(pids, pid)
		}
	}
	slices.Sort(pids)
	return pids, err
}

var lockLimit = regexp.MustCompile(`\nMax file locks +([0-9]+)`)

func (m *Marked) matches(pid int) bool {
	const kernelThreadParent = 2
	if unix.Kill(pid, 0) == unix.EPERM { // The process belongs to another user.
		return false
	}
	if parent, isAlive := readStat(pid); !isAlive || parent == kernelThreadParent && Process(pid).Title() == "" {
		return false
	}
	if match := lockLimit.FindSubmatch(readProc(pid, "limits")); match != nil && string(match[1]) == strconv.FormatUint(m.Tag, 10) {
		return true
	}
	return m.IsRoot != nil && m.IsRoot(Process(pid))
}
