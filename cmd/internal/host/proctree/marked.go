package proctree

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"sync"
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
	// IsExempt selects processes that SignalAll and IsEmpty ignore for now. It must also select their descendants. It may
	// be nil.
	IsExempt func(p Process) bool

	known sync.Map // known maps the ID of each process that Remember or a pause has found to its start time.
	// knowsStopped is true if the last signal was SIGSTOP, and if known holds every process that got it.
	knowsStopped bool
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

// Cgroups returns the lines that name the cgroups of p.
func (p Process) Cgroups() string { return string(readProc(int(p), "cgroup")) }

// SharesNetwork reports whether p is in the caller's network namespace. Unlike /proc/PID/ns, the file that it compares
// is visible for the processes of other users.
func (p Process) SharesNetwork() bool {
	own, err1 := os.Stat("/proc/self/net/dev")
	other, err2 := os.Stat(fmt.Sprintf("/proc/%d/net/dev", p))
	noteFailure(err1)
	noteFailure(err2)
	return err1 == nil && err2 == nil && os.SameFile(own, other)
}

// List returns the other processes that the caller may signal. Checked reports whether the list is complete.
func List() (processes []Process) {
	for _, pid := range allProcesses() {
		if pid != os.Getpid() && unix.Kill(pid, 0) != unix.EPERM {
			processes = append(processes, Process(pid))
		}
	}
	return processes
}

// Remember searches for the marked processes in advance, so that SignalAll can stop them before its own search, and
// even if that search fails. A search reads the environment of the user's processes, which takes CPU time and can wait
// for a process that hangs in the kernel. Remember may run concurrently with the other methods.
func (m *Marked) Remember() {
	m.search(func(root *os.Process, children func(int) []int, seen map[int]bool) {
		for _, pid := range signalTrees([]*os.Process{root}, children, seen) {
			m.remember(pid)
		}
	})
}

func (m *Marked) remember(pid int) {
	if started := startTime(pid); started != 0 {
		m.setTag(pid)
		m.known.Store(pid, started)
	}
}

// SignalAll sends the signals to the marked processes, and returns their IDs. After an error, it may have missed any of
// them. It can also miss a process that is forked meanwhile, so a caller that sends SIGKILL must repeat that until
// IsEmpty is true.
//
// SIGCONT needs no search after a pause. On a busy host, a search can outlast the caller's permission to run the
// processes, which would then be paused again before they have run.
func (m *Marked) SignalAll(signals ...syscall.Signal) (pids []int, err error) {
	if m.knowsStopped && slices.Equal(signals, []syscall.Signal{syscall.SIGCONT}) {
		m.knowsStopped = false
		err = Checked(func() { pids = m.signalKnown(syscall.SIGCONT) })
		return pids, err
	}
	stops := slices.Contains(signals, syscall.SIGSTOP)
	ends := slices.Contains(signals, syscall.SIGTERM) || slices.Contains(signals, syscall.SIGKILL)
	if stops || slices.Contains(signals, syscall.SIGKILL) {
		m.signalKnown(syscall.SIGSTOP)
	}
	err = Checked(func() {
		m.search(func(root *os.Process, children func(int) []int, seen map[int]bool) {
			pid := root.Pid
			// The descendants of a root that has ended can be found only by their tag.
			if err := m.tagTree(root, children); err != nil && ends || m.isExempt(pid) {
				return
			}
			if root = openIf(pid, m.matches); root != nil {
				pids = append(pids, signalTrees([]*os.Process{root}, children, seen, signals...)...)
			}
		})
		if stops {
			for _, pid := range pids {
				m.remember(pid)
			}
		}
	})
	m.knowsStopped = stops && err == nil
	slices.Sort(pids)
	return pids, err
}

// tagTree gives the tag to a process and its descendants, and releases the handle.
func (m *Marked) tagTree(root *os.Process, children func(int) []int) error {
	return Checked(func() {
		for _, pid := range signalTrees([]*os.Process{root}, children, map[int]bool{}) {
			m.setTag(pid)
		}
	})
}

// setTag ignores a failure, because the process may have exited.
func (m *Marked) setTag(pid int) {
	_ = unix.Prlimit(pid, unix.RLIMIT_LOCKS, &unix.Rlimit{Cur: m.Tag, Max: unix.RLIM_INFINITY}, nil)
}

// signalKnown sends a signal to the known processes, and returns their IDs. It recognizes the tag without /proc and
// without a descriptor.
func (m *Marked) signalKnown(signal syscall.Signal) (pids []int) {
	isMarked := func(pid int) bool {
		var limit unix.Rlimit
		hasTag := unix.Prlimit(pid, unix.RLIMIT_LOCKS, nil, &limit) == nil && limit.Cur == m.Tag
		return (hasTag || m.isKnown(pid)) && !m.isExempt(pid)
	}
	for pid := range m.known.Range {
		if p := openIf(pid.(int), isMarked); p != nil {
			_ = p.Signal(signal)
			pids = append(pids, p.Pid)
			p.Release()
		}
	}
	return pids
}

func (m *Marked) isExempt(pid int) bool { return m.IsExempt != nil && m.IsExempt(Process(pid)) }

// search calls visit for each marked process as soon as it has found that process, unless an earlier call has seen it.
func (m *Marked) search(visit func(root *os.Process, children func(int) []int, seen map[int]bool)) {
	children, seen := childLister(), map[int]bool{}
	for _, p := range List() {
		if seen[int(p)] {
			continue
		}
		if root := openIf(int(p), m.matches); root != nil {
			visit(root, children, seen)
		}
	}
}

// openIf returns a handle for a process that meets a condition, or nil. It opens the handle first, because the ID may
// be reused.
func openIf(pid int, condition func(pid int) bool) *os.Process {
	p, err := os.FindProcess(pid)
	if err == nil && !condition(pid) {
		p.Release()
		return nil
	}
	return p
}

// IsEmpty reports whether it is certain that no marked process is left.
func (m *Marked) IsEmpty() bool {
	var isFound bool
	err := Checked(func() {
		isFound = slices.ContainsFunc(List(), func(p Process) bool { return m.matches(int(p)) && !m.isExempt(int(p)) })
	})
	return err == nil && !isFound
}

func (m *Marked) isKnown(pid int) bool {
	started, isListed := m.known.Load(pid)
	return isListed && started == startTime(pid)
}

var lockLimit = regexp.MustCompile(`\nMax file locks +([0-9]+)`)

func (m *Marked) matches(pid int) bool {
	const kernelThreadParent = 2
	if parent, isAlive := readStat(pid); !isAlive || parent == kernelThreadParent && Process(pid).Title() == "" {
		return false
	}
	if match := lockLimit.FindSubmatch(readProc(pid, "limits")); match != nil && string(match[1]) == strconv.FormatUint(m.Tag, 10) {
		return true
	}
	return m.isKnown(pid) || m.IsRoot != nil && m.IsRoot(Process(pid))
}
