package noise

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Owners maps the IDs in a trace to nodes. The inode number of a node's network namespace identifies its processes and
// its packets, and the IDs of its BPF maps identify its timers.
type Owners map[uint32]*Node

// Add returns a new node for the network namespace and the BPF maps of a process.
func (o Owners) Add(pid int) (*Node, error) {
	id, err := namespaceOf(strconv.Itoa(pid))
	if err != nil {
		return nil, err
	}
	n := new(Node)
	o[id] = n
	paths, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fdinfo/*", pid)) // The pattern is valid.
	for _, path := range paths {
		info, _ := os.ReadFile(path) // The descriptor may have been closed.
		_, value, _ := strings.Cut(string(info), "\nmap_id:")
		if _, err := fmt.Sscan(value, &id); err == nil {
			o[id] = n
		}
	}
	return n, nil
}

// namespaceOf returns the inode number of the network namespace of an entry in /proc.
func namespaceOf(process string) (uint32, error) {
	var s unix.Stat_t
	if err := unix.Stat("/proc/"+process+"/ns/net", &s); err != nil {
		return 0, fmt.Errorf("find the network namespace of process %s: %w", process, err)
	}
	return uint32(s.Ino), nil
}
