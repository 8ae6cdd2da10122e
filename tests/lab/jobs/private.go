package jobs

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// These are parts of the command lines of a private cluster's processes.
const (
	PrivateDaemon = "rollcalld --private "
	PrivateKeeper = "rollcall keeper "
	// anyPrivate matches the daemon and the process that removes its directory.
	anyPrivate = "/rollcall-private-"
)

// Processes returns the processes on a node whose command line contains a text. It omits srun and the shells that only
// pass such a line on.
func (s *Site) Processes(node, text string) (pids []int) {
	for pid, line := range s.commandLines(node) {
		if strings.Contains(line, text) && strings.HasPrefix(line, filepath.Dir(s.Options().Daemon)) {
			pids = append(pids, pid)
		}
	}
	return pids
}

// commandLines returns the command line of each process on a node.
func (s *Site) commandLines(node string) map[int]string {
	lines := map[int]string{}
	n, err := s.Node(node)
	if err != nil {
		return lines
	}
	own, _ := os.Stat(n.Dir) // SameFile rejects nil.
	all, _ := os.ReadDir("/proc")
	for _, entry := range all {
		pid, _ := strconv.Atoi(entry.Name())
		if seen, err := os.Stat(fmt.Sprintf("/proc/%d/root/run/rollcall", pid)); err == nil && os.SameFile(seen, own) {
			line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
			lines[pid] = strings.ReplaceAll(string(line), "\x00", " ")
		}
	}
	return lines
}

// Remains lists the processes and the files of private clusters on the given nodes.
func (s *Site) Remains(nodes ...string) (remains []string) {
	for _, node := range nodes {
		for _, line := range s.commandLines(node) {
			if strings.Contains(line, anyPrivate) || strings.Contains(line, PrivateKeeper) {
				remains = append(remains, node+": "+line)
			}
		}
		if n, err := s.Node(node); err == nil {
			for _, prefix := range []string{anyPrivate, "/rollcall-hostfile-"} {
				paths, _ := filepath.Glob(n.Dir + "/tmp" + prefix + "*")
				remains = append(remains, paths...)
			}
		}
	}
	return remains
}

// AwaitNoRemains waits until nothing of a private cluster is left on the given nodes.
func (j *Job) AwaitNoRemains(nodes ...string) error {
	if err := j.Until("the private cluster is gone", func() bool { return j.site.Remains(nodes...) == nil }); err != nil {
		return fmt.Errorf("%q remain: %w", j.site.Remains(nodes...), err)
	}
	return nil
}
