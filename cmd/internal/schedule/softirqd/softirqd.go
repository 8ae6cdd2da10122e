// Package softirqd raises the kernel's per-CPU ksoftirqd threads above the priority of every job.
//
// Before Linux 6.5, all deferred interrupt work, including received packets, waits for ksoftirqd once that thread is
// runnable. The thread has normal priority, so a real-time job that never sleeps starves it, and the node stops
// answering heartbeats.
package softirqd

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"rollcall/cmd/internal/disk"
	"rollcall/cmd/internal/schedule"
	"rollcall/cmd/internal/schedule/cpuset"
)

// Prefix is the prefix of the threads' names.
const Prefix = "ksoftirqd/"

// Priority is the priority that Raise sets. It is the maximum, because jobs may use any priority, and kernels from 6.5
// on also receive packets regardless of what is running.
const Priority = 99

// Record is the file that stores the threads' policies from before the first Raise since boot.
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

// Lowest returns the lowest real-time priority among the kernel threads whose names start with prefix. It returns 0 if
// any of them has a normal policy.
func Lowest(prefix string) (int, error) {
	lowest := Priority
	err := forEachThread(prefix, func(_ string, thread int) error {
		now, err := schedule.PolicyOf(thread)
		lowest = min(lowest, now.Priority())
		return err
	})
	return lowest, err
}

// Raise gives SCHED_FIFO with Priority to the threads that have a lower priority, except for those of the spared CPUs.
// It first saves their policies in the file record.
func Raise(record string, spared cpuset.Set) error {
	before, err := read(record)
	if err != nil {
		return err
	}
	var low []int
	err = forEachThread(Prefix, func(name string, thread int) error {
		if cpu, err := strconv.Atoi(strings.TrimPrefix(name, Prefix)); err == nil && spared.Has(cpu) {
			return nil
		}
		now, err := schedule.PolicyOf(thread)
		if err != nil || now.Priority() >= Priority {
			return err
		}
		low = append(low, thread)
		if _, known := before[name]; !known {
			before[name] = now
		}
		return nil
	})
	if err != nil || len(low) == 0 {
		return err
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
	for _, thread := range low {
		if err := schedule.FIFO(Priority).ApplyToPID(thread); err != nil {
			return fmt.Errorf("raise ksoftirqd: %w", err)
		}
	}
	return nil
}

// Restore restores the policies that Raise saved, and reports whether there were any.
func Restore(record string) (bool, error) {
	before, err := read(record)
	if err != nil || len(before) == 0 {
		return false, err
	}
	err = forEachThread(Prefix, func(name string, thread int) error {
		if had, ok := before[name]; ok {
			return had.ApplyToPID(thread)
		}
		return nil
	})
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

// forEachThread calls f for each kernel thread whose name starts with prefix.
func forEachThread(prefix string, f func(name string, thread int) error) error {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return fmt.Errorf("list kernel threads: %w", err)
	}
	found := false
	for _, e := range entries {
		thread, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		stat, err := os.ReadFile(filepath.Join("/proc", e.Name(), "stat"))
		if err != nil {
			continue // The process has exited.
		}
		if name := kernelThread(string(stat)); strings.HasPrefix(name, prefix) {
			found = true
			if err := f(name, thread); err != nil {
				return err
			}
		}
	}
	if !found {
		return fmt.Errorf("no %s* thread is visible; run this in the host's PID namespace", prefix)
	}
	return nil
}

// kernelThread returns the name in a /proc/PID/stat line, or "" if the process is not a kernel thread. Any process can
// choose its name, but only kernel threads are children of process 2.
func kernelThread(stat string) string {
	open, end := strings.IndexByte(stat, '('), strings.LastIndexByte(stat, ')')
	if open < 0 || end < open {
		return ""
	}
	if fields := strings.Fields(stat[end+1:]); len(fields) < 2 || fields[1] != "2" {
		return ""
	}
	return stat[open+1 : end]
}
