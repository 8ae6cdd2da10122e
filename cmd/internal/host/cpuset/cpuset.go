// Package cpuset chooses the CPUs on which Rollcall may run, and confines processes to them.
package cpuset

import (
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/host/schedule"
)

// Size is the number of CPUs that a Set can hold.
const Size = 1024

// Set is a set of CPUs. The zero value is empty.
type Set unix.CPUSet

// Parse reads a list in the kernel's format, such as "0-3,64". The empty string is the empty set.
func Parse(list string) (s Set, err error) {
	if list == "" {
		return s, nil
	}
	for item := range strings.SplitSeq(list, ",") {
		from, to, isRange := strings.Cut(strings.TrimSpace(item), "-")
		if !isRange {
			to = from
		}
		first, firstErr := strconv.ParseUint(from, 10, 16)
		last, lastErr := strconv.ParseUint(to, 10, 16)
		if firstErr != nil || lastErr != nil || first > last || last >= Size {
			return Set{}, fmt.Errorf("bad CPU or range %.40q; write a list such as 0-1,64, with numbers below %d", item, Size)
		}
		for cpu := first; cpu <= last; cpu++ {
			s.Add(int(cpu))
		}
	}
	return s, nil
}

// String returns the list that Parse reads.
func (s Set) String() string {
	var items []string
	for cpu := 0; cpu < Size; cpu++ {
		if !s.Has(cpu) {
			continue
		}
		item := strconv.Itoa(cpu)
		if s.Has(cpu + 1) {
			for s.Has(cpu + 1) {
				cpu++
			}
			item += "-" + strconv.Itoa(cpu)
		}
		items = append(items, item)
	}
	return strings.Join(items, ",")
}

// Add adds a CPU to the set.
func (s *Set) Add(cpu int) { (*unix.CPUSet)(s).Set(cpu) }

// Has reports whether the set contains a CPU.
func (s Set) Has(cpu int) bool { return (*unix.CPUSet)(&s).IsSet(cpu) }

// Count returns the number of CPUs in the set.
func (s Set) Count() int { return (*unix.CPUSet)(&s).Count() }

// Empty reports whether the set contains no CPU.
func (s Set) Empty() bool { return s == Set{} }

// Or returns the CPUs that are in either set.
func (s Set) Or(other Set) Set {
	for i := range s {
		s[i] |= other[i]
	}
	return s
}

// Minus returns the CPUs of s that are not in other.
func (s Set) Minus(other Set) Set {
	for i := range s {
		s[i] &^= other[i]
	}
	return s
}

// And returns the CPUs that are in both sets.
func (s Set) And(other Set) Set { return s.Minus(s.Minus(other)) }

// Affinity returns the CPUs on which the main thread of this process may run, or the empty set if that is unknown.
func Affinity() (s Set) {
	if unix.SchedGetaffinity(os.Getpid(), (*unix.CPUSet)(&s)) != nil {
		return Set{}
	}
	return s
}

// Confine sets the affinity of all threads of a process. The kernel omits the CPUs that are offline or outside the
// cpuset of the process, and Confine fails if none remains. New threads and child processes inherit the affinity.
func (s Set) Confine(process int) error {
	return schedule.EachThread(process, func(thread int) error {
		if err := unix.SchedSetaffinity(thread, (*unix.CPUSet)(&s)); err != nil && err != unix.ESRCH {
			return fmt.Errorf("confine process %d to CPUs %v: %w", process, s, err)
		}
		return nil
	})
}

// Confines reports whether no thread of a process may run outside the set.
func (s Set) Confines(process int) bool {
	confined := true
	_ = schedule.EachThread(process, func(thread int) error {
		var allowed Set
		if unix.SchedGetaffinity(thread, (*unix.CPUSet)(&allowed)) == nil { // Otherwise the thread has exited.
			confined = confined && allowed.Minus(s).Empty()
		}
		return nil
	})
	return confined
}

// Host reads a host's CPU settings from the sys and proc directories of a file system.
type Host struct{ Root fs.FS }

// Local is the host on which this process runs.
var Local = Host{os.DirFS("/")}

// Online returns the CPUs that are online.
func (h Host) Online() Set { return h.readList("sys/devices/system/cpu/online") }

// Isolated returns the CPUs that the kernel parameters nohz_full and isolcpus reserve for jobs.
func (h Host) Isolated() Set {
	return h.readList("sys/devices/system/cpu/nohz_full").Or(h.readList("sys/devices/system/cpu/isolated"))
}

// readList returns the empty set if the file is missing or holds no list. Some kernels show "(null)" for an empty one.
func (h Host) readList(path string) Set {
	text, _ := fs.ReadFile(h.Root, path)
	s, _ := Parse(strings.TrimSpace(string(text)))
	return s
}

// Default returns the CPUs of an affinity that are not isolated. If all of them are isolated, the administrator has
// placed the process there deliberately, so Default returns them all.
func (h Host) Default(affinity Set) Set {
	if s := affinity.Minus(h.Isolated()); !s.Empty() {
		return s
	}
	return affinity
}

// Reserved returns the online CPUs that Rollcall must leave to jobs. configured is the value of the key cpus.
func (h Host) Reserved(configured Set) Set {
	online := h.Online()
	if configured.And(online).Empty() {
		return online.And(h.Isolated())
	}
	return online.Minus(configured)
}

// Apply confines this process to the configured CPUs, or to the default ones if configured is empty. inherited is the
// affinity with which the process was started.
//
// If no configured CPU is usable, Apply uses the default and returns an error. Callers must treat that as a warning,
// because one configuration file serves hosts of different sizes.
func Apply(configured, inherited Set) (err error) {
	if !configured.Empty() {
		if err = configured.Confine(os.Getpid()); err == nil {
			return nil
		}
	}
	fallback := Local.Default(inherited)
	if fallback != Affinity() {
		if err := fallback.Confine(os.Getpid()); err != nil {
			return err
		}
	}
	if err != nil {
		return fmt.Errorf("%w; using CPUs %v instead; set cpus to CPUs that are online and in the service's cpuset", err, fallback)
	}
	return nil
}
