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
	"rollcall/cmd/internal/schedule/softirqd"
)

// processors is how many of the program's threads run Go code at once: the loop and one for
// everything else. More would only take more from the job. A daemon that starts does one thing after another, and has
// one: threads of Go's collector spin for each other where a processor is busy, as while many daemons start on it.
const processors = 2

// granted is what the host lets the process have.
type granted struct{ realtime, locked bool }

// preferThreads puts all threads of the process under one real-time policy and priority, the loop's as well. Go's
// scheduler and collector spin in places until another thread has finished what it is in the middle of. Were that one
// of a lower priority, it would never have the processor that the spinning one keeps; of equals under SCHED_RR it is
// the next.
func preferThreads(priority int) error {
	if err := schedule.RoundRobin(priority).Process(); err != nil {
		return fmt.Errorf("%w; grant CAP_SYS_NICE or set priority = 0", err)
	}
	return nil
}

// lockMemory keeps the process from waiting for a page: what it has used stays in memory,
// and all of the program is read now, for the node it was read from may be the next to die.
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
			return fmt.Errorf("lock memory: read own map %q: %w", s.Text(), err)
		}
		if _, _, errno := unix.Syscall(unix.SYS_MLOCK, start, end-start, 0); errno != 0 {
			return fmt.Errorf("lock the program in memory: %w", errno)
		}
	}
	return nil
}

// prefer gives the process the processors it needs to be on time, as far as it is let. It does so before programs
// are loaded: among other work, the half second that the kernel verifies them for may be half a minute's
// share, and the daemon of a leader is to be back within its grace.
func prefer(priority int, log zerolog.Logger) (realtime bool) {
	if priority == 0 {
		return false
	}
	if err := preferThreads(priority); err != nil {
		log.Warn().Err(err).Msg("the daemon may have to wait for a processor")
		return false
	}
	return true
}

// keepMemory locks what the process uses into memory, if it is let.
func keepMemory(log zerolog.Logger) (locked bool) {
	if err := lockMemory(); err != nil {
		log.Warn().Err(err).Msg("the daemon may have to wait for memory")
		return false
	}
	return true
}

// receiving sees to it that packets reach the plane whoever keeps the processors busy, as far as that takes a priority
// for threads of the kernel, and says where it cannot.
type receiving struct {
	ksoftirqd  string // as configured
	interfaces []string
	record     string      // of what the threads had before
	online     *os.File    // where the kernel lists the processors in use
	processors string      // that were in use when the threads were looked at
	mindful    atomic.Bool // threads of processors that are yet to come matter as well
	told       atomic.Pointer[[]string]
}

// look raises the threads of processors that have come since the last time. The loop calls it with every tick.
func (r *receiving) look() {
	if !r.mindful.Load() {
		return
	}
	if r.online == nil {
		var err error
		if r.online, err = os.Open("/sys/devices/system/cpu/online"); err != nil {
			return
		}
	}
	var list [4096]byte // sysfs has no longer ones
	n, _ := r.online.ReadAt(list[:], 0)
	if string(list[:n]) == r.processors {
		return
	}
	r.processors = string(list[:n])
	go r.see()
}

// see does what there is to do, and notes what keeps the promise from holding.
func (r *receiving) see() {
	var kernel unix.Utsname
	var warnings []string
	err := unix.Uname(&kernel)
	if err == nil {
		err = r.raise(unix.ByteSliceToString(kernel.Release[:]), unix.ByteSliceToString(kernel.Version[:]))
	}
	if err != nil {
		warnings = append(warnings, "a real-time job can silence this node, which is removed then: "+err.Error())
	}
	for _, name := range r.interfaces {
		if threadedAndOrdinary(name) {
			warnings = append(warnings, fmt.Sprintf("a busy processor can silence this node, which is removed then: %s hands packets to ordinary threads, napi/%s-*; "+
				"write 0 to /sys/class/net/%s/threaded, or put them under SCHED_FIFO", name, name, name))
		}
	}
	r.told.Store(&warnings)
}

// raise gives ksoftirqd its priority where that is wanted, or says why packets may have to wait.
func (r *receiving) raise(release, version string) error {
	r.mindful.Store(r.ksoftirqd == config.KsoftirqdRaise || softirqd.Needed(release))
	switch {
	case strings.Contains(version, "PREEMPT_RT"):
		return errors.New("with PREEMPT_RT, packets wait for the threads irq/*, which have priority 50: give jobs a lower one, or those of the interface a higher one")
	case r.ksoftirqd == config.KsoftirqdRaise || r.ksoftirqd == config.KsoftirqdAuto && softirqd.Needed(release):
		return softirqd.Raise(r.record)
	case !softirqd.Needed(release):
		return nil
	}
	lowest, err := softirqd.Lowest(softirqd.Prefix)
	if err == nil && lowest == 0 {
		err = fmt.Errorf("with Linux %s packets may wait for ksoftirqd, an ordinary thread; set ksoftirqd = %q, or put its threads under SCHED_FIFO yourself", release, config.KsoftirqdAuto)
	}
	return err
}

// threadedAndOrdinary reports whether an interface has packets wait for threads without a real-time priority.
func threadedAndOrdinary(name string) bool {
	threaded, err := os.ReadFile("/sys/class/net/" + name + "/threaded")
	if err != nil || strings.TrimSpace(string(threaded)) == "0" {
		return false
	}
	lowest, err := softirqd.Lowest("napi/" + name + "-")
	return err == nil && lowest == 0
}

// warnings are what was noted.
func (r *receiving) warnings() []string {
	if told := r.told.Load(); told != nil {
		return *told
	}
	return nil
}
