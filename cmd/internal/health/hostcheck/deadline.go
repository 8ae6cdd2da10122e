package hostcheck

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/procfs"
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
	u.add(pid)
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
func (u *usage) add(pid int) {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return
	}
	total, _ := process.Stat()
	u.cpu += time.Duration(int(total.UTime+total.STime)+total.CUTime+total.CSTime) * clockTick
	threads, _ := procfs.AllThreads(pid)
	for _, thread := range threads {
		u.threads++
		if u.threads > threadsMax {
			return
		}
		stat, _ := thread.Stat()
		u.runnable = u.runnable || stat.State == "R"
		children, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", pid, thread.PID))
		for word := range strings.FieldsSeq(string(children)) {
			if child, err := strconv.Atoi(word); err == nil {
				u.add(child)
			}
		}
	}
}
