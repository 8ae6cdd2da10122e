// Package softirqd raises the kernel's per-CPU ksoftirqd threads above the priority of jobs, and finds the ways in
// which a busy CPU can still delay received packets.
//
// Before Linux 6.5, all deferred interrupt work, including received packets, waits for ksoftirqd once that thread is
// runnable. The thread has normal priority, so a real-time job that never sleeps starves it, and the node stops
// answering heartbeats.
//
// Raised threads count as real-time threads. If jobs saturate a CPU, the kernel therefore pauses them for 50 ms in each
// second (sched_rt_runtime_us), and may log "NOHZ tick-stop error".
package softirqd

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"rollcall/cmd/internal/host/disk"
	"rollcall/cmd/internal/host/schedule"
)

// Prefix is the prefix of the threads' names.
const Prefix = "ksoftirqd/"

// Priority is the priority that a Guard sets. It is the maximum, so that ksoftirqd preempts every job below it.
const Priority = 99

// Record is the file that stores the threads' policies from before they were first raised since boot.
const Record = "/run/rollcall/ksoftirqd.json"

// Needed reports whether packets wait for ksoftirqd on a kernel with the given uname release. It cannot detect a fix
// that a distribution has backported.
func Needed(release string) bool {
	var major, minor int
	if _, err := fmt.Sscanf(release, "%d.%d", &major, &minor); err != nil {
		return false
	}
	return major < 6 || major == 6 && minor < 5
}

// raise gives the threads SCHED_FIFO with Priority. It first saves their policies in the file record.
func raise(record string, low []thread) error {
	if len(low) == 0 {
		return nil
	}
	before, err := read(record)
	if err != nil {
		return err
	}
	for _, t := range low {
		if _, known := before[t.name]; known {
			continue
		}
		if before[t.name], err = schedule.PolicyOf(t.id); err != nil {
			return err
		}
	}
	text, err := json.Marshal(before)
	if err == nil {
		err = os.MkdirAll(filepath.Dir(record), 0o755)
	}
	if err == nil {
		err = disk.Replace(record, append(text, '\n'), 0o644)
	}
	if err != nil {
		return fmt.Errorf("record the priorities of ksoftirqd: %w", err)
	}
	for _, t := range low {
		if err := schedule.FIFO(Priority).ApplyToPID(t.id); err != nil {
			return fmt.Errorf("raise ksoftirqd: %w", err)
		}
	}
	return nil
}

// Restore restores the policies that a Guard saved, and reports whether there were any.
func Restore(record string) (bool, error) {
	before, err := read(record)
	if err != nil || len(before) == 0 {
		return false, err
	}
	threads, err := kernelThreads(localProc(), Prefix)
	for _, t := range threads {
		if had, ok := before[t.name]; ok && err == nil {
			err = had.ApplyToPID(t.id)
		}
	}
	if err != nil {
		return false, fmt.Errorf("restore the priority of ksoftirqd: %w", err)
	}
	return true, os.Remove(record)
}

func read(record string) (map[string]schedule.Policy, error) {
	before := map[string]schedule.Policy{}
	text, err := os.ReadFile(record)
	if errors.Is(err, fs.ErrNotExist) {
		return before, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &before)
	}
	if err != nil {
		return nil, fmt.Errorf("read the saved priorities of ksoftirqd: %s: %w", record, err)
	}
	return before, nil
}
