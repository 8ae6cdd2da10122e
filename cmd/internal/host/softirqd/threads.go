package softirqd

import (
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"strconv"
	"strings"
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

// parseThread parses the content of a stat file, whose fields proc(5) describes.
func parseThread(stat string) (t thread, ok bool) {
	const state, parent, processor, priority = 0, 1, 36, 37 // indexes of the fields after the name
	open, end := strings.IndexByte(stat, '('), strings.LastIndexByte(stat, ')')
	if open < 0 || end < open {
		return thread{}, false
	}
	fields := strings.Fields(stat[end+1:])
	if len(fields) <= priority {
		return thread{}, false
	}
	t = thread{name: stat[open+1 : end], kernel: fields[parent] == "2", runnable: fields[state] == "R"}
	t.id, _ = strconv.Atoi(strings.TrimSpace(stat[:open]))
	t.cpu, _ = strconv.Atoi(fields[processor])
	t.priority, _ = strconv.Atoi(fields[priority])
	return t, t.id > 0
}

// readThread reads the thread whose directory is dir. It returns false if the thread has exited.
func readThread(root fs.FS, dir string) (thread, bool) {
	stat, _ := fs.ReadFile(root, dir+"/stat")
	return parseThread(string(stat))
}

// threadsIn returns the threads that have a directory in dir.
func threadsIn(root fs.FS, dir string) (all []thread) {
	entries, _ := fs.ReadDir(root, dir)
	for _, e := range entries {
		if first := e.Name()[0]; first < '1' || first > '9' {
			continue
		}
		if t, ok := readThread(root, dir+"/"+e.Name()); ok {
			all = append(all, t)
		}
	}
	return all
}

// kernelThreads returns the kernel threads whose names start with prefix, or an error if none is visible.
func kernelThreads(root fs.FS, prefix string) (found []thread, err error) {
	for _, t := range threadsIn(root, "proc") {
		if t.kernel && strings.HasPrefix(t.name, prefix) {
			found = append(found, t)
		}
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("no %s* thread is visible, because %s", prefix, whyHidden(root))
	}
	return found, nil
}

// hidingMount matches the mount of a /proc that hides processes from all but one group, whose ID it captures.
var hidingMount = regexp.MustCompile(`(?m)^\S+ /proc proc \S*\bgid=(\d+)\S*\bhidepid=`)

func whyHidden(root fs.FS) string {
	mounts, _ := fs.ReadFile(root, "proc/self/mounts")
	if m := hidingMount.FindSubmatch(mounts); m != nil {
		return fmt.Sprintf("/proc is mounted with hidepid and the service lacks SupplementaryGroups=%s", m[1])
	}
	return "this process is not in the host's PID namespace"
}

// busyRealtime returns the runnable real-time threads of other programs.
func busyRealtime(root fs.FS) (found []thread) {
	for _, process := range threadsIn(root, "proc") {
		if process.kernel || process.id == os.Getpid() {
			continue
		}
		for _, t := range threadsIn(root, fmt.Sprintf("proc/%d/task", process.id)) {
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
