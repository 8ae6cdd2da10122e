package cluster

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
)

// markerVariable is the environment variable that names the node of a daemon and of the daemon's descendants.
const markerVariable = "ROLLCALL_LAB_NODE"

// EnvMarker returns the environment entry that the node's daemons have, and that their children inherit. Any process
// with that entry ends with the node.
func (n *Node) EnvMarker() string { return markerVariable + "=" + n.Lab + "/" + n.Name }

// offFile returns the path of a file that exists while the node is powered off.
func (n *Node) offFile() string { return filepath.Join(n.Dir, "off") }

// powerOff marks the node as powered off and kills its processes.
func (n *Node) powerOff() error {
	if err := os.WriteFile(n.offFile(), nil, 0o644); err != nil {
		return fmt.Errorf("mark the node as powered off: %w", err)
	}
	return n.killAll()
}

// killAll kills every process on the node. This includes VMs, which outlive the rollcall-vmd that started them. It does
// nothing if the node has run nothing besides rollcalld, because searching /proc would disturb measurements.
func (n *Node) killAll() error {
	if !exists(n.vmdFile()) && !exists(n.VMDir()) && !exists(n.tempDir()) {
		return nil
	}
	for {
		handles, err := n.processes()
		if err != nil || len(handles) == 0 {
			return err
		}
		// As in a power failure, no process may react to the end of another, so all are stopped first. Children are
		// killed before their parents, because the kernel continues a stopped process group that becomes orphaned.
		for _, h := range handles {
			err = errors.Join(err, h.signal(syscall.SIGSTOP))
		}
		for _, h := range slices.Backward(handles) {
			err = errors.Join(err, h.signal(syscall.SIGKILL))
		}
		for _, h := range handles {
			err = errors.Join(err, h.wait(exitTimeout))
			h.close()
		}
		if err != nil {
			return err
		}
	}
}

// processes returns handles for the processes that run on the node, except for the calling process. The oldest
// process comes first.
func (n *Node) processes() (handles []handle, err error) {
	all, err := os.ReadDir("/proc")
	if err != nil {
		return nil, fmt.Errorf("list processes: %w", err)
	}
	var found []process
	for _, entry := range all {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil || pid == os.Getpid() || !n.runs(pid) {
			continue
		}
		// The second check covers a process ID that was reused before the process was identified.
		if p, err := identify(pid); err == nil && n.runs(pid) {
			found = append(found, p)
		}
	}
	slices.SortFunc(found, func(a, b process) int { return cmp.Or(cmp.Compare(a.Start, b.Start), cmp.Compare(a.PID, b.PID)) })
	for _, p := range found {
		if h, err := p.open(); err == nil {
			handles = append(handles, h)
		}
	}
	return handles, nil
}

// runs reports whether a process runs on the node. A process that sees the node's boot ID does, even if it has changed
// its environment, its session or its parent. The marker also finds a VM that has changed its root directory.
func (n *Node) runs(pid int) bool {
	if seen, err := os.Stat(fmt.Sprintf("/proc/%d/root/proc/sys/kernel/random/boot_id", pid)); err == nil {
		if own, err := os.Stat(n.bootID()); err == nil && os.SameFile(seen, own) {
			return true
		}
	}
	environment, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid))
	return err == nil && bytes.Contains(append([]byte{0}, environment...), []byte("\x00"+n.EnvMarker()+"\x00"))
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
