package proctree

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// SignalAll sends the signals to every descendant of the calling process, and returns their IDs. It can miss a process
// that is forked or orphaned meanwhile, so a caller that sends SIGKILL must repeat that until Empty is true.
func (t *Tree) SignalAll(signals ...syscall.Signal) []int {
	children := childLister()
	return signalTrees(open(t.roots(children), nil), children, signals)
}

// signalTrees sends the signals to the given processes and their descendants, and returns their IDs. It releases the
// handles.
func signalTrees(queue []*os.Process, children func(pid int) []int, signals []syscall.Signal) (pids []int) {
	for seen := map[int]bool{}; len(queue) > 0; queue = queue[1:] {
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
// process may fork meanwhile.
func Pause(signalAll func(...syscall.Signal) []int) {
	const passesMax = 10
	var before []int
	for range passesMax {
		pids := signalAll(syscall.SIGSTOP)
		if slices.Equal(pids, before) {
			return
		}
		before = pids
	}
}

// roots returns the children of the calling process that belong to the tree.
func (t *Tree) roots(children func(pid int) []int) []int {
	return slices.DeleteFunc(children(os.Getpid()), func(pid int) bool { return slices.Contains(t.inherited, pid) })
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

// listedChildren returns the children of all threads of a process. It needs CONFIG_PROC_CHILDREN.
func listedChildren(pid int) (children []int) {
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, list := range lists {
		text, _ := os.ReadFile(list) // The thread may have exited.
		for word := range strings.FieldsSeq(string(text)) {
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
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			parent := parentOf(pid)
			children[parent] = append(children[parent], pid)
		}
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
	stat := readProc(pid, "stat")
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:]) // The name in parentheses can contain anything.
	if len(fields) <= threadsField {
		return 0, false
	}
	parent, _ = strconv.Atoi(string(fields[parentField]))
	return parent, string(fields[stateField]) != "Z" || string(fields[threadsField]) != "1"
}

// readProc returns a file of a process in /proc. The result is empty if the process has exited or is not readable.
func readProc(pid int, name string) []byte {
	content, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, name))
	return content
}
