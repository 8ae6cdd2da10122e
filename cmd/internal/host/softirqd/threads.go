package softirqd

import (
	"fmt"
	"os"
	"strings"

	"github.com/prometheus/procfs"
)

// thread is what the file stat in /proc says about a thread.
type thread struct {
	id       int
	name     string
	kernel   bool // Any process can choose its name, but only kernel threads are children of process 2.
	runnable bool // The thread runs, or waits for a CPU.
	cpu      int  // the CPU on which the thread last ran
	priority int  // the real-time priority, or 0
}

// localProc returns this host's /proc. If that directory is missing, no thread is visible.
func localProc() procfs.FS {
	proc, _ := procfs.NewDefaultFS()
	return proc
}

// readThread reads a kernel thread, or the main thread of a process. It returns false if the thread has exited.
func readThread(proc procfs.FS, id int) (thread, bool) {
	p, err := proc.Proc(id)
	if err != nil {
		return thread{}, false
	}
	return stateOf(p)
}

// stateOf returns the current state of a thread, or false if it has exited.
func stateOf(p procfs.Proc) (thread, bool) {
	s, err := p.Stat()
	t := thread{id: s.PID, name: s.Comm, kernel: s.PPID == 2, runnable: s.State == "R", cpu: int(s.Processor), priority: int(s.RTPriority)}
	return t, err == nil
}

// statesOf returns the current state of the threads in a list. It omits those that have exited.
func statesOf(list procfs.Procs) (all []thread) {
	for _, p := range list {
		if t, ok := stateOf(p); ok {
			all = append(all, t)
		}
	}
	return all
}

// kernelThreads returns the kernel threads whose names start with prefix, or an error if none is visible.
func kernelThreads(proc procfs.FS, prefix string) (found []thread, err error) {
	all, _ := proc.AllProcs() // whyHidden explains an empty list.
	for _, t := range statesOf(all) {
		if t.kernel && strings.HasPrefix(t.name, prefix) {
			found = append(found, t)
		}
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("no %s* thread is visible, because %s", prefix, whyHidden(proc))
	}
	return found, nil
}

// whyHidden says why no kernel thread is visible. With hidepid, /proc shows them only to the group in its option gid.
func whyHidden(proc procfs.FS) string {
	mounts, _ := proc.GetMounts()
	for _, m := range mounts {
		if group := m.SuperOptions["gid"]; m.MountPoint == "/proc" && group != "" && m.SuperOptions["hidepid"] != "" {
			return "/proc is mounted with hidepid and the service lacks SupplementaryGroups=" + group
		}
	}
	return "this process is not in the host's PID namespace"
}

// busyRealtime returns the runnable real-time threads of other programs.
func busyRealtime(proc procfs.FS) (found []thread) {
	processes, _ := proc.AllProcs()
	for _, process := range statesOf(processes) {
		if process.kernel || process.id == os.Getpid() {
			continue
		}
		threads, _ := proc.AllThreads(process.id) // The process may have exited.
		for _, t := range statesOf(threads) {
			if t.runnable && t.priority > 0 {
				found = append(found, t)
			}
		}
	}
	return found
}

// lowest returns the lowest real-time priority of the threads, which is 0 if one of them has a normal policy.
func lowest(threads []thread) int {
	priority := Priority
	for _, t := range threads {
		priority = min(priority, t.priority)
	}
	return priority
}
