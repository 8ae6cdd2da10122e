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

// SignalAll sends the signals to every descendant of the calling process. It can miss a process that is forked or
// orphaned meanwhile, so a caller that sends SIGKILL must repeat that until Empty is true.
func (t *Tree) SignalAll(signals ...syscall.Signal) {
	children := childLister()
	for queue := open(t.roots(children), nil); len(queue) > 0; queue = queue[1:] {
		p := queue[0]
		queue = append(queue, open(children(p.Pid), p)...) // The children move to another parent when p dies.
		for _, s := range signals {
			_ = p.Signal(s) // The process may have exited or changed its user.
		}
		p.Release()
	}
}

// roots returns the children of the calling process that belong to the tree.
func (t *Tree) roots(children func(pid int) []int) []int {
	return slices.DeleteFunc(children(os.Getpid()), func(pid int) bool { return slices.Contains(t.inherited, pid) })
}

// open returns handles for those processes that are children of parent or of the calling process. Parent may be nil.
// A handle is a pidfd if the kernel has them (Linux 5.4). Because the parent is checked after the handle is opened, a
// reused process ID never leads to a foreign process.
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
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:]) // The name in parentheses can contain anything.
	if len(fields) < 2 {
		return 0
	}
	parent, _ := strconv.Atoi(string(fields[1]))
	return parent
}
