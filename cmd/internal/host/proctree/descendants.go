package proctree

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// SignalAll sends the signals to every descendant of the calling process, and returns their IDs. After an error, it may
// have missed any of them. It can also miss a process that is forked or orphaned meanwhile, so a caller that sends
// SIGKILL must repeat that until Empty is true.
func (t *Tree) SignalAll(signals ...syscall.Signal) (pids []int, err error) {
	return t.signalAllExcept(map[int]bool{}, signals...)
}

// signalAllExcept skips the given processes and their descendants. It changes the map.
func (t *Tree) signalAllExcept(spared map[int]bool, signals ...syscall.Signal) (pids []int, err error) {
	err = Checked(func() {
		children := childLister()
		pids = signalTrees(open(t.roots(children), nil), children, spared, signals...)
	})
	return pids, err
}

// SignalAllButReaders is like SignalAll, but spares the processes that read the command's output, as tee does after
// `exec > >(tee log)`. Without them, the command would get SIGPIPE while it handles the signals. It also spares the
// processes that isSpared selects, unless that is nil, and the descendants of both. The result lists all processes.
func (t *Tree) SignalAllButReaders(isSpared func(Process) bool, signals ...syscall.Signal) ([]int, error) {
	all, _ := t.SignalAll() // The second search reports a lasting failure.
	outputs, readers := []string{Process(t.pid).descriptor("1"), Process(t.pid).descriptor("2")}, map[int]bool{}
	for _, pid := range all {
		input := Process(pid).descriptor("0")
		readers[pid] = strings.HasPrefix(input, "pipe:") && slices.Contains(outputs, input) || isSpared != nil && isSpared(Process(pid))
	}
	pids, err := t.signalAllExcept(readers, signals...)
	return slices.Compact(slices.Sorted(slices.Values(append(pids, all...)))), err
}

// Kill sends SIGKILL to the tree's processes that meet a condition and to their descendants. It returns their IDs.
func (t *Tree) Kill(condition func(Process) bool) ([]int, error) {
	return t.SignalSelected(condition, syscall.SIGKILL)
}

// SignalSelected is like Kill, but sends the given signals.
func (t *Tree) SignalSelected(condition func(Process) bool, signals ...syscall.Signal) (pids []int, err error) {
	err = Checked(func() {
		all, _ := t.SignalAll() // Checked sees the same failure.
		children, seen := childLister(), map[int]bool{}
		for _, pid := range all {
			if p := openIf(pid, func(pid int) bool { return condition(Process(pid)) && Process(pid).IsDescendant() }); p != nil {
				pids = append(pids, signalTrees([]*os.Process{p}, children, seen, signals...)...)
			}
		}
	})
	return pids, err
}

// signalTrees sends the signals to the given processes and their descendants, and returns their IDs. It skips the
// processes in seen, adds the others, and releases the handles.
func signalTrees(queue []*os.Process, children func(pid int) []int, seen map[int]bool, signals ...syscall.Signal) (pids []int) {
	for ; len(queue) > 0; queue = queue[1:] {
		p := queue[0]
		if !seen[p.Pid] {
			seen[p.Pid], pids = true, append(pids, p.Pid)
			queue = append(queue, open(children(p.Pid), p)...) // The children move to another parent when p dies.
			for _, s := range signals {
				_ = p.Signal(s) // The process may have exited or changed its user.
			}
		}
		p.Release()
	}
	return pids
}

// Pause stops all processes that signalAll reaches. It repeats the signal until it finds no new process, because a
// process may fork meanwhile. After an error, some processes may still run.
func Pause(signalAll func(...syscall.Signal) ([]int, error)) error {
	const passesMax = 10
	var before []int
	for range passesMax {
		pids, err := signalAll(syscall.SIGSTOP)
		if err != nil || slices.Equal(pids, before) {
			return err
		}
		before = pids
	}
	return nil
}

// roots returns the children of the calling process that belong to the tree.
func (t *Tree) roots(children func(pid int) []int) []int {
	return slices.DeleteFunc(children(os.Getpid()), func(pid int) bool { return slices.Contains(t.inherited, pid) || isAside(pid) })
}

// open returns handles for those processes that are children of parent or of the calling process. Parent may be nil.
// A handle is a pidfd if the kernel has them (Linux 5.4). Because the parent is checked after the handle is opened, a
// reused process ID then never leads to a foreign process. On older kernels a handle is the process ID, which would
// have to be reused between that check and the signal.
func open(pids []int, parent *os.Process) (opened []*os.Process) {
	for _, pid := range pids {
		p, err := os.FindProcess(pid)
		if err != nil {
			continue
		}
		if ppid := parentOf(pid); ppid == os.Getpid() || parent != nil && ppid == parent.Pid && exists(parent) {
			opened = append(opened, p)
		} else {
			p.Release()
		}
	}
	return opened
}

func exists(p *os.Process) bool { return !errors.Is(p.Signal(syscall.Signal(0)), os.ErrProcessDone) }

// childLister returns the fastest function that lists the children of a process on this kernel.
func childLister() func(pid int) []int {
	if _, err := os.Stat("/proc/thread-self/children"); err != nil {
		return scanChildren()
	}
	return listedChildren
}

// listedChildren returns the children of all threads of a process, except for the commands of RunAside. It needs
// CONFIG_PROC_CHILDREN.
func listedChildren(pid int) (children []int) {
	for _, thread := range listProc(pid, "task") {
		listed := readProc(pid, "task/"+thread.Name()+"/children")
		if id, _ := strconv.Atoi(thread.Name()); isAside(id) { // The thread may have got that task during the read.
			continue
		}
		for word := range strings.FieldsSeq(string(listed)) {
			if child, err := strconv.Atoi(word); err == nil {
				children = append(children, child)
			}
		}
	}
	return children
}

// scanChildren reads the parent of every process, and returns a slower replacement for listedChildren.
func scanChildren() func(pid int) []int {
	children := map[int][]int{}
	for _, pid := range allProcesses() {
		parent := parentOf(pid)
		children[parent] = append(children[parent], pid)
	}
	return func(pid int) []int { return children[pid] }
}

// parentOf returns the parent of a process, or 0 if the process does not exist.
func parentOf(pid int) int {
	parent, _ := readStat(pid)
	return parent
}

// readStat returns the parent of a process, and whether any of its threads still runs or can run.
func readStat(pid int) (parent int, isAlive bool) {
	const stateField, parentField, threadsField = 0, 1, 17
	fields := statFields(pid)
	if len(fields) <= threadsField {
		return 0, false
	}
	parent, _ = strconv.Atoi(string(fields[parentField]))
	return parent, string(fields[stateField]) != "Z" || string(fields[threadsField]) != "1"
}

// statFields returns the fields of /proc/PID/stat that follow the name, which can contain anything.
func statFields(pid int) [][]byte {
	stat := readProc(pid, "stat")
	return bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
}
