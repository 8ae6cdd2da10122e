package hostcheck

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"time"
)

const (
	// steps is the number of samples that a time limit is divided into.
	steps = 10
	// startTimeout is the separate time limit for systemd to start a worker. It is long, because the daemon cannot see
	// whether a worker that it does not know yet waits for a CPU.
	startTimeout = 5 * time.Minute
	// clockTick is the unit of the CPU times in /proc.
	clockTick = 10 * time.Millisecond
	// threadsMax is the number of threads of one check that a sample reads.
	threadsMax = 256
)

// deadline measures the time limit of a check. Time that the check spends waiting for a CPU does not count, because a
// host whose CPUs are busy with jobs is healthy. The deadline counts samples instead of reading a clock, so a pause of
// the whole host does not count either.
type deadline struct {
	step, left time.Duration
	starting   time.Duration // starting is how long the worker has been unknown.
	cpu        time.Duration // cpu is the CPU time at the previous sample.
	sampled    bool
	slept      bool // slept is true if no thread was runnable at the previous sample.
}

func newDeadline(timeout time.Duration) *deadline {
	return &deadline{step: timeout / steps, left: timeout / steps * steps}
}

// expiresAfterStep accounts for one step of the worker with the given process ID, and reports whether the time is up.
func (d *deadline) expiresAfterStep(pid int) bool {
	if pid == 0 {
		d.starting += d.step
		return d.starting >= startTimeout
	}
	var u usage
	u.add(strconv.Itoa(pid))
	if d.slept = !u.runnable; d.slept {
		d.left -= d.step
	} else if d.sampled {
		d.left -= min(d.step, max(0, u.cpu-d.cpu))
	}
	d.cpu, d.sampled = u.cpu, true
	return d.left <= 0
}

// usage is a sample of a process and its descendants.
type usage struct {
	runnable bool          // runnable is true if a thread runs or waits for a CPU.
	cpu      time.Duration // cpu is the total CPU time, including that of exited descendants.
	threads  int
}

// add adds a process and its descendants. It skips processes that exit meanwhile. Without CONFIG_PROC_CHILDREN
// it finds no descendants, so the time for which a site's program waits for a CPU counts against its limit.
func (u *usage) add(pid string) {
	stat, _ := os.ReadFile("/proc/" + pid + "/stat")
	_, cpu := parseStat(stat)
	u.cpu += cpu
	threads, _ := os.ReadDir("/proc/" + pid + "/task")
	for _, thread := range threads {
		if u.threads++; u.threads > threadsMax {
			return
		}
		dir := fmt.Sprintf("/proc/%s/task/%s/", pid, thread.Name())
		stat, _ := os.ReadFile(dir + "stat")
		runnable, _ := parseStat(stat)
		u.runnable = u.runnable || runnable
		children, _ := os.ReadFile(dir + "children")
		for child := range bytes.FieldsSeq(children) {
			u.add(string(child))
		}
	}
}

// parseStat reads the state and the four CPU times from a stat file, whose format is in proc(5).
func parseStat(stat []byte) (runnable bool, cpu time.Duration) {
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	if len(fields) < 15 {
		return false, 0
	}
	for _, field := range fields[11:15] {
		ticks, _ := strconv.ParseUint(string(field), 10, 32)
		cpu += time.Duration(ticks) * clockTick
	}
	return string(fields[0]) == "R", cpu
}
