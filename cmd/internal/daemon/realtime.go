package daemon

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"sync/atomic"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/schedule"
	"rollcall/cmd/internal/schedule/softirqd"
)

// maxProcs is the daemon's GOMAXPROCS: one thread for the loop and one for everything else. More would only take CPU
// time from jobs.
const maxProcs = 2

// limitProcs sets GOMAXPROCS to maxProcs, or to 1 if the daemon may use only one CPU. The loop calls it on every tick,
// because a site may confine the daemon to one CPU after it has started.
//
// During a garbage collection, one thread may spin until another has finished. If both have real-time priority and
// share a CPU, the spinning thread keeps that CPU for a whole SCHED_RR time slice, which stalls the daemon for 100 ms.
func limitProcs() {
	cpus := runtime.NumCPU()
	var allowed unix.CPUSet
	if unix.SchedGetaffinity(os.Getpid(), &allowed) == nil {
		cpus = allowed.Count()
	}
	runtime.GOMAXPROCS(min(maxProcs, cpus))
}

// privileges records whether the process obtained real-time priority and locked memory.
type privileges struct{ realtime, locked bool }

// setRealtimePriority gives all threads of the process the same SCHED_RR priority. In some places Go's scheduler and
// garbage collector spin until another thread has finished. A thread with a lower priority would never get the CPU from
// the spinning one. With equal priorities, it runs when the time slice ends.
func setRealtimePriority(priority int) error {
	if err := schedule.RoundRobin(priority).ApplyToProcess(); err != nil {
		return fmt.Errorf("%w; grant CAP_SYS_NICE or set priority = 0", err)
	}
	return nil
}

// lockMemory prevents page faults that would wait for a disk. It locks pages once they are used, and reads the whole
// executable now, because the file server that holds it may be the next node to fail.
func lockMemory() error {
	if err := unix.Mlockall(unix.MCL_CURRENT | unix.MCL_FUTURE | unix.MCL_ONFAULT); err != nil {
		return fmt.Errorf("lock memory: %w; grant CAP_IPC_LOCK", err)
	}
	exe, err := os.Readlink("/proc/self/exe")
	if err != nil {
		return fmt.Errorf("lock memory: %w", err)
	}
	maps, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		return fmt.Errorf("lock memory: %w", err)
	}
	for s := bufio.NewScanner(bytes.NewReader(maps)); s.Scan(); {
		var start, end uintptr
		if !bytes.HasSuffix(s.Bytes(), []byte(" "+exe)) {
			continue
		}
		if _, err := fmt.Sscanf(s.Text(), "%x-%x ", &start, &end); err != nil {
			return fmt.Errorf("lock memory: parse the mapping %q: %w", s.Text(), err)
		}
		if _, _, errno := unix.Syscall(unix.SYS_MLOCK, start, end-start, 0); errno != 0 {
			return fmt.Errorf("lock the program in memory: %w", errno)
		}
	}
	return nil
}

// tryRealtime sets the configured priority, and reports whether that succeeded. It must run before the BPF programs are
// loaded. The verifier needs half a second of CPU time, which can take half a minute on a busy node, and a leader's
// daemon must be back within agent_grace.
func tryRealtime(priority int, log zerolog.Logger) (realtime bool) {
	if priority == 0 {
		return false
	}
	if err := setRealtimePriority(priority); err != nil {
		log.Warn().Err(err).Msg("failed to set real-time priority; the daemon may have to wait for a CPU")
		return false
	}
	return true
}

// tryLockMemory calls lockMemory, and reports whether that succeeded.
func tryLockMemory(log zerolog.Logger) (locked bool) {
	if err := lockMemory(); err != nil {
		log.Warn().Err(err).Msg("failed to lock memory; page faults may delay the daemon")
		return false
	}
	return true
}

// receivePriority ensures that packets reach the data plane even while jobs keep all CPUs busy. It raises the priority
// of ksoftirqd if the kernel needs that, and warns about the cases that it cannot fix.
type receivePriority struct {
	ksoftirqd    string // the value of the ksoftirqd setting
	interfaces   []string
	record       string      // the file that stores the threads' original priorities
	online       *os.File    // the sysfs file that lists the online CPUs
	onlineCPUs   string      // the content of that file at the last check
	watchHotplug atomic.Bool // whether CPUs that come online later must be handled too
	current      atomic.Pointer[[]string]
}

// checkHotplug calls apply in the background if the set of online CPUs has changed. The loop calls it on every tick.
func (r *receivePriority) checkHotplug() {
	if !r.watchHotplug.Load() {
		return
	}
	if r.online == nil {
		var err error
		if r.online, err = os.Open("/sys/devices/system/cpu/online"); err != nil {
			return
		}
	}
	var list [4096]byte // the maximum size of a sysfs file
	n, _ := r.online.ReadAt(list[:], 0)
	if string(list[:n]) == r.onlineCPUs {
		return
	}
	r.onlineCPUs = string(list[:n])
	go r.apply()
}

// apply raises the priorities as configured, and records a warning for each remaining risk.
func (r *receivePriority) apply() {
	var kernel unix.Utsname
	var warnings []string
	err := unix.Uname(&kernel)
	if err == nil {
		err = r.raise(unix.ByteSliceToString(kernel.Release[:]), unix.ByteSliceToString(kernel.Version[:]))
	}
	if err != nil {
		warnings = append(warnings, "a real-time job can silence this node and cause its removal: "+err.Error())
	}
	for _, name := range r.interfaces {
		if hasNormalPriorityNAPI(name) {
			warnings = append(warnings, fmt.Sprintf("a busy CPU can silence this node and cause its removal: %s processes packets in normal-priority threads (napi/%s-*); write 0 to /sys/class/net/%s/threaded, or run those threads under SCHED_FIFO", name, name, name))
		}
	}
	r.current.Store(&warnings)
}

// raise gives ksoftirqd real-time priority if the configuration asks for it. Its error explains why packets may still
// be delayed.
func (r *receivePriority) raise(release, version string) error {
	r.watchHotplug.Store(r.ksoftirqd == config.KsoftirqdRaise || softirqd.Needed(release))
	switch {
	case strings.Contains(version, "PREEMPT_RT"):
		return errors.New("with PREEMPT_RT, packets wait for the irq/* threads, which have priority 50; give jobs a lower priority, or give the interface's threads a higher one")
	case r.ksoftirqd == config.KsoftirqdRaise || r.ksoftirqd == config.KsoftirqdAuto && softirqd.Needed(release):
		return softirqd.Raise(r.record)
	case !softirqd.Needed(release):
		return nil
	}
	lowest, err := softirqd.Lowest(softirqd.Prefix)
	if err == nil && lowest == 0 {
		err = fmt.Errorf("on Linux %s, packets may wait for ksoftirqd, which has normal priority; set ksoftirqd = %q, or run its threads under SCHED_FIFO yourself", release, config.KsoftirqdAuto)
	}
	return err
}

// hasNormalPriorityNAPI reports whether an interface uses threaded NAPI without real-time priority.
func hasNormalPriorityNAPI(name string) bool {
	threaded, err := os.ReadFile("/sys/class/net/" + name + "/threaded")
	if err != nil || strings.TrimSpace(string(threaded)) == "0" {
		return false
	}
	lowest, err := softirqd.Lowest("napi/" + name + "-")
	return err == nil && lowest == 0
}

// warnings returns the warnings that apply recorded.
func (r *receivePriority) warnings() []string {
	if current := r.current.Load(); current != nil {
		return *current
	}
	return nil
}
