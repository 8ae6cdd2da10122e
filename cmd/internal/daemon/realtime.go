package daemon

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/schedule"
	"rollcall/cmd/internal/schedule/cpuset"
	"rollcall/cmd/internal/schedule/softirqd"
)

// privileges records whether the process obtained real-time priority and locked memory.
type privileges struct{ realtime, locked bool }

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

// checkRealtime reports whether the daemon has obtained the configured real-time priority, and logs a warning if not.
func checkRealtime(priority int, log zerolog.Logger) (realtime bool) {
	if priority == 0 {
		return false
	}
	current, err := schedule.Current()
	if err == nil && current.Priority() != priority {
		err = fmt.Errorf("the kernel refused priority %d; grant CAP_SYS_NICE and a real-time budget, or set priority = 0", priority)
	}
	if err != nil {
		log.Warn().Err(err).Msg("failed to set real-time priority; the daemon may have to wait for a CPU")
	}
	return err == nil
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
	ksoftirqd  string // the value of the ksoftirqd setting
	interfaces []string
	cpus       cpuset.Set  // the value of the cpus setting
	record     string      // the file that stores the threads' original priorities
	watch      atomic.Bool // whether a change of the receiving CPUs must be handled; false during a recheck
	handled    cpuset.Set  // the receiving CPUs at the last call of apply
	current    atomic.Pointer[[]string]
}

// receiving returns the CPUs whose ksoftirqd may have to process frames. With ksoftirqd = "raise", all CPUs count.
func (r *receivePriority) receiving() cpuset.Set {
	if r.ksoftirqd == config.KsoftirqdRaise {
		return cpuset.Local.Online()
	}
	return cpuset.Local.Online().Minus(cpuset.Local.NeverReceiving(r.cpus, cpuset.Affinity(), r.interfaces))
}

// recheck calls apply in the background if a CPU has come online or an interrupt has moved. The loop calls it on every
// tick.
func (r *receivePriority) recheck() {
	if !r.watch.CompareAndSwap(true, false) {
		return
	}
	go func() {
		if r.receiving() == r.handled {
			r.watch.Store(true)
			return
		}
		r.apply()
	}()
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
	if r.ksoftirqd == config.KsoftirqdRaise || softirqd.Needed(release) {
		r.handled = r.receiving()
		defer r.watch.Store(true)
	}
	switch {
	case strings.Contains(version, "PREEMPT_RT"):
		return errors.New("with PREEMPT_RT, packets wait for the irq/* threads, which have priority 50; give jobs a lower priority, or give the interface's threads a higher one")
	case r.ksoftirqd == config.KsoftirqdRaise || r.ksoftirqd == config.KsoftirqdAuto && softirqd.Needed(release):
		return softirqd.Raise(r.record, cpuset.Local.Online().Minus(r.handled))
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
