package cost

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"
)

// Footprint describes the memory, the threads and the BPF programs of a process.
type Footprint struct {
	Resident int64 // Resident is the resident memory in bytes, including pages that other processes share.
	Threads  int
	// BPFTime is the total run time of the BPF programs that the process holds. It only grows while CountBPFTime
	// is in effect.
	BPFTime time.Duration
}

// CountBPFTime makes the kernel time all BPF programs until the caller closes the result or exits.
func CountBPFTime() (io.Closer, error) {
	stats, err := ebpf.EnableStats(unix.BPF_STATS_RUN_TIME)
	if err != nil {
		return nil, fmt.Errorf("enable BPF statistics: %w", err)
	}
	return stats, nil
}

// ReadFootprint returns the current footprint of a process.
func ReadFootprint(pid int) (Footprint, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return Footprint{}, fmt.Errorf("read the status of process %d: %w", pid, err)
	}
	f := Footprint{Resident: procField(string(status), "VmRSS") << 10, Threads: int(procField(string(status), "Threads"))}
	for id := range heldPrograms(pid) {
		runTime, err := programTime(id)
		if err != nil {
			return f, fmt.Errorf("read the run time of BPF program %d: %w", id, err)
		}
		f.BPFTime += runTime
	}
	return f, nil
}

// heldPrograms returns the BPF programs for which a process holds a descriptor or a link.
func heldPrograms(pid int) map[ebpf.ProgramID]bool {
	ids := map[ebpf.ProgramID]bool{}
	paths, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fdinfo/*", pid)) // The pattern is valid.
	for _, path := range paths {
		info, _ := os.ReadFile(path) // The descriptor may have been closed.
		if id := procField(string(info), "prog_id"); id != 0 {
			ids[ebpf.ProgramID(id)] = true
		}
	}
	return ids
}

func programTime(id ebpf.ProgramID) (time.Duration, error) {
	program, err := ebpf.NewProgramFromID(id)
	if err != nil {
		return 0, err
	}
	defer program.Close()
	stats, err := program.Stats()
	if err != nil {
		return 0, err
	}
	return stats.Runtime, nil
}

// procField returns the number in the line "name: number [unit]", or 0 if there is no such line.
func procField(text, name string) int64 {
	for line := range strings.Lines(text) {
		if words := strings.Fields(line); len(words) >= 2 && words[0] == name+":" {
			n, _ := strconv.ParseInt(words[1], 10, 64)
			return n
		}
	}
	return 0
}
