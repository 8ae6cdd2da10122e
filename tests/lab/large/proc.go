package large

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// hostTimes holds the two values of /proc/uptime, in seconds. The idle time is the sum over all CPUs.
type hostTimes struct {
	up, idle float64
	cpus     int // cpus includes the CPUs on which this process may not run.
}

func readHostTimes() (t hostTimes, err error) {
	b, err := os.ReadFile("/proc/uptime")
	if err == nil {
		_, err = fmt.Sscan(string(b), &t.up, &t.idle)
	}
	if err == nil {
		b, err = os.ReadFile("/proc/stat")
		t.cpus = strings.Count(string(b), "\ncpu") // The first line is the total.
	}
	if err != nil {
		return t, fmt.Errorf("read the host's idle time: %w", err)
	}
	return t, nil
}

// busySince returns the average number of busy CPUs since an earlier reading.
func (t hostTimes) busySince(before hostTimes) float64 {
	return float64(t.cpus) - (t.idle-before.idle)/(t.up-before.up)
}

// privateMemory returns the size, in bytes, of the resident pages that a process shares with no other.
func privateMemory(pid int) (int64, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", pid))
	if err != nil {
		return 0, fmt.Errorf("read the memory usage of process %d: %w", pid, err)
	}
	return (field(b, "Private_Clean") + field(b, "Private_Dirty")) << 10, nil
}

// childrenOf returns the processes whose parent is in the list.
func childrenOf(parents []int) (children []int) {
	paths, _ := filepath.Glob("/proc/[0-9]*/status") // The pattern is valid.
	for _, path := range paths {
		if status, err := os.ReadFile(path); err == nil && slices.Contains(parents, int(field(status, "PPid"))) {
			children = append(children, int(field(status, "Pid")))
		}
	}
	return children
}

func hasExited(pid int) bool {
	_, err := os.Stat(fmt.Sprintf("/proc/%d", pid))
	return err != nil
}

// field returns the number in the line "name: number", or 0 if no line after the first has that form.
func field(text []byte, name string) (n int64) {
	_, rest, _ := strings.Cut(string(text), "\n"+name+":")
	_, _ = fmt.Sscan(rest, &n)
	return n
}
