package qemu

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Accelerator is what runs the instructions of a machine.
type Accelerator string

// The accelerators.
const (
	Emulated Accelerator = "tcg" // everywhere, some 20 times slower
	KVM      Accelerator = "kvm" // the host's processor
)

// kvmDevice is there where the host's kernel has KVM; whether a machine can use it is another question.
const kvmDevice = "/dev/kvm"

// tryTime is how long a kernel may take until it finds no file system. With KVM it takes a second or two.
const tryTime = 30 * time.Second

// Try reports why machines with a kernel do not run with an accelerator: one boots, without a file system, until the
// kernel panics for the lack of that. Without a kernel the processor alone is asked. The folder must be there; the
// user is as in Options.
func Try(ctx context.Context, folder, kernel string, user uint32, by Accelerator) error {
	if _, err := os.Stat(kvmDevice); by == KVM && err != nil {
		return err
	}
	if kernel == "" {
		return by.processor()
	}
	m, err := Start(ctx, folder, Trial(kernel, user, by), nil)
	if err != nil {
		return err
	}
	return Boots(ctx, m)
}

// Trial is a machine that has a kernel alone.
func Trial(kernel string, user uint32, by Accelerator) Options {
	return Options{Name: "try", User: user, Kernel: kernel, Processors: 1, Megabytes: 256, Accelerator: by}
}

// Boots reports why a trial does not come as far as it can, and ends it.
func Boots(ctx context.Context, m interface {
	Ended() <-chan struct{}
	Said(ctx context.Context) string
	Kill() error
}) (err error) {
	select {
	case <-m.Ended():
	case <-time.After(tryTime):
		err = fmt.Errorf("a kernel does not boot within %v", tryTime)
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	if said := m.Said(ctx); err == nil && !strings.Contains(said, "Kernel panic") {
		err = fmt.Errorf("a kernel does not come to its end: %q", said[max(0, len(said)-200):])
	}
	return errors.Join(err, m.Kill())
}

// processor reports what this host's lacks. KVM may be there without it, and then runs only kernels made for that.
func (a Accelerator) processor() error {
	about, err := os.ReadFile("/proc/cpuinfo")
	if a != KVM || err != nil || bytes.Contains(about, []byte(" vmx ")) || bytes.Contains(about, []byte(" svm ")) {
		return err
	}
	return errors.New("the processor has neither vmx nor svm, or they are switched off")
}

// Groups are those that a machine's process needs beside its own.
func (a Accelerator) Groups() []uint32 {
	if info, err := os.Stat(kvmDevice); a == KVM && err == nil {
		return []uint32{info.Sys().(*syscall.Stat_t).Gid}
	}
	return nil
}

// Processor describes that of this host, as far as machines notice: two hosts with the same can hand them to each other
// as they run. Emulated ones count its time; others also use what it is capable of.
func (a Accelerator) Processor() string {
	about, _ := os.ReadFile("/proc/cpuinfo")
	is := map[string]string{}
	for line := range strings.Lines(string(about)) {
		name, value, _ := strings.Cut(line, ":")
		is[strings.TrimSpace(name)] = strings.TrimSpace(value)
	}
	if a == Emulated {
		return is["model name"]
	}
	flags := strings.Fields(is["flags"])
	slices.Sort(flags)
	return is["model name"] + " with " + strings.Join(flags, " ")
}

// EmulatedClock is what a kernel must be told that runs on an emulated processor. While the host is busy, timers are
// too late for its checks: it would panic, or give up the clock that is quick to read.
func EmulatedClock() string {
	return fmt.Sprintf("no_timer_check tsc=reliable tsc_early_khz=%d", ticksPerMS())
}

// ticksPerMS is how quickly the processor counts. Kernels measure that when they boot; while the host is busy they can
// be wrong by much, and their clocks with them.
var ticksPerMS = sync.OnceValue(func() int64 {
	began, first := reading()
	time.Sleep(100 * time.Millisecond)
	ended, last := reading()
	return int64(last-first) * int64(time.Millisecond) / int64(ended.Sub(began))
})

// reading reads the clock and the counter at the same time.
func reading() (time.Time, uint64) {
	for {
		before := time.Now()
		t := ticks()
		if time.Since(before) < 10*time.Microsecond {
			return before, t
		}
	}
}
