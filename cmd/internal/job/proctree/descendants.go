package proctree

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// SignalAll sends the signals to every descendant of the calling process. It can miss a process that is forked or
// orphaned meanwhile, so a caller that sends SIGKILL must repeat that until Empty is true.
func (t *Tree) SignalAll(signals ...syscall.Signal) {
	self, err := os.FindProcess(os.Getpid())
	if err != nil {
		return
	}
	defer self.Release()
	children := listedChildren
	if _, err := os.Stat("/proc/thread-self/children"); err != nil {
		children = scanChildren()
	}
	signalBelow(self, children, signals)
}

// signalBelow signals the descendants of parent. It opens the children of a process before it signals that process,
// because they move to another parent when the process dies.
func signalBelow(parent *os.Process, children func(pid int) []int, signals []syscall.Signal) {
	for queue := openChildren(parent, children); len(queue) > 0; queue = queue[1:] {
		p := queue[0]
		queue = append(queue, openChildren(p, children)...)
		for _, s := range signals {
			_ = p.Signal(s) // The process may have exited or changed its user.
		}
		p.Release()
	}
}

// openChildren returns handles for the children of parent. A handle is a pidfd if the kernel has them (Linux 5.4).
// Because the parent is checked after the handle is opened, a reused process ID never leads to a foreign process.
func openChildren(parent *os.Process, children func(pid int) []int) (opened []*os.Process) {
	for _, pid := range children(parent.Pid) {
		p, err := os.FindProcess(pid)
		if err != nil {
			continue
		}
		if ppid := parentOf(pid); ppid == os.Getpid() || ppid == parent.Pid && parent.Signal(syscall.Signal(0)) != os.ErrProcessDone {
			opened = append(opened, p)
		} else {
			p.Release()
		}
	}
	return opened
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
