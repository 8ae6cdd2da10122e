package e2e

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/must"
)

// BenchmarkDegradedAtRest measures the CPU time that a member's daemon and its child processes use at rest. It runs one
// cluster for each setting, all at the same time, so that the host's load affects them alike. On veth devices, the
// sender of a ping also pays for the bridge and for the peer's reply.
func BenchmarkDegradedAtRest(b *testing.B) {
	const settle, span = 40 * time.Second, 60 * time.Second
	settings := []struct{ name, keys string }{
		{"off", "probes = \"off\"\nhost_check = \"off\""}, {"probes", `host_check = "off"`}, {"host-check", `probes = "off"`}, {"both", ""},
	}
	members := make([][]int, len(settings))
	for i, s := range settings {
		r := startCluster(sequential{b}, cluster.Options{Groups: 3, PerGroup: 4, Interval: defaultInterval, Extra: s.keys})
		r.waitForSeats()
		seats := r.voters(r.first)
		for _, n := range r.Nodes() {
			if r.status(n.Name).Role != "leader" && !slices.Contains(seats, n.Name) {
				members[i] = append(members[i], n.PID())
			}
		}
		r.watch.Stop() // A watcher wakes the daemon.
	}
	time.Sleep(settle)
	clocks := map[int]taskClock{}
	for _, pid := range slices.Concat(members...) {
		clocks[pid] = startTaskClock(b, pid)
	}
	time.Sleep(span)
	for i, pids := range members {
		var used []time.Duration
		for _, pid := range pids {
			used = append(used, clocks[pid].read(b))
		}
		slices.Sort(used)
		b.ReportMetric(used[len(used)/2].Seconds()*1000/span.Seconds(), "ms/s-"+settings[i].name)
	}
	b.ReportMetric(0, "ns/op")
}

// sequential lets a benchmark use the rig.
type sequential struct{ *testing.B }

func (sequential) Parallel() {}

// taskClock holds one performance counter for each thread of a process and of its descendants. Unlike the times in
// /proc, the counters include short-lived programs with a precision of nanoseconds.
type taskClock []int

func startTaskClock(b *testing.B, pid int) (clock taskClock) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid))
	for _, thread := range threads {
		tid, _ := strconv.Atoi(filepath.Base(thread))
		event := unix.PerfEventAttr{Type: unix.PERF_TYPE_SOFTWARE, Config: unix.PERF_COUNT_SW_TASK_CLOCK, Bits: unix.PerfBitInherit}
		fd, err := unix.PerfEventOpen(&event, tid, -1, -1, unix.PERF_FLAG_FD_CLOEXEC)
		if errors.Is(err, unix.ESRCH) {
			continue
		}
		must.Do(b, err)
		b.Cleanup(func() { unix.Close(fd) })
		clock = append(clock, fd)
		children, _ := os.ReadFile(thread + "/children") // The thread may have ended.
		for field := range strings.FieldsSeq(string(children)) {
			child, _ := strconv.Atoi(field)
			clock = append(clock, startTaskClock(b, child)...)
		}
	}
	return clock
}

// read returns the CPU time since the clock was started.
func (c taskClock) read(b *testing.B) (total time.Duration) {
	for _, fd := range c {
		var count [8]byte
		_, err := unix.Read(fd, count[:])
		must.Do(b, err)
		total += time.Duration(binary.NativeEndian.Uint64(count[:]))
	}
	return total
}
