package qemu

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Accelerator is the QEMU backend that executes a VM's instructions.
type Accelerator string

// These are the supported accelerators.
const (
	Emulated Accelerator = "tcg" // Emulated works on every host, but is about 20 times slower than KVM.
	KVM      Accelerator = "kvm" // KVM runs the guest on the host's CPU.
)

// kvmDevice exists if the host's kernel supports KVM. That does not prove that a given guest can use it.
const kvmDevice = "/dev/kvm"

// trialTimeout is how long a trial VM may take to reach its kernel panic. With KVM it takes a second or two.
const trialTimeout = 30 * time.Second

// Try returns an error if the kernel does not run with the given accelerator. It boots the kernel without a root file
// system and expects the resulting panic. If kernel is empty, it only checks the CPU's features. The directory must
// exist, and user has the same meaning as Options.User.
func Try(ctx context.Context, dir, kernel string, user uint32, accel Accelerator) error {
	if _, err := os.Stat(kvmDevice); accel == KVM && err != nil {
		return err
	}
	if kernel == "" {
		return accel.checkCPU()
	}
	m, err := Start(ctx, dir, Trial(kernel, user, accel), nil)
	if err != nil {
		return err
	}
	return AwaitTrial(ctx, m)
}

// Trial returns the options of a trial VM, which has only a kernel.
func Trial(kernel string, user uint32, accel Accelerator) Options {
	return Options{Name: "try", User: user, Kernel: kernel, CPUs: 1, Megabytes: 256, Accelerator: accel}
}

// AwaitTrial waits for a trial VM to reach its kernel panic, and returns an error if it does not. It always kills the
// VM.
func AwaitTrial(ctx context.Context, m interface {
	Ended() <-chan struct{}
	ConsoleOutput(ctx context.Context) string
	Kill() error
}) (err error) {
	select {
	case <-m.Ended():
	case <-time.After(trialTimeout):
		err = fmt.Errorf("the kernel did not boot within %v", trialTimeout)
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	if output := m.ConsoleOutput(ctx); err == nil && !strings.Contains(output, "Kernel panic") {
		err = fmt.Errorf("the kernel stopped before the end of its boot: %q", output[max(0, len(output)-200):])
	}
	return errors.Join(err, m.Kill())
}

// checkCPU returns an error if the accelerator is KVM and the CPU lacks hardware virtualization. KVM can be present
// without it, but then runs only specially built kernels.
func (a Accelerator) checkCPU() error {
	cpuinfo, err := os.ReadFile("/proc/cpuinfo")
	if a != KVM || err != nil || bytes.Contains(cpuinfo, []byte(" vmx ")) || bytes.Contains(cpuinfo, []byte(" svm ")) {
		return err
	}
	return errors.New("the CPU supports neither vmx nor svm, or they are disabled")
}

// Groups returns the supplementary groups that QEMU needs to use the accelerator.
func (a Accelerator) Groups() []uint32 {
	if info, err := os.Stat(kvmDevice); a == KVM && err == nil {
		return []uint32{info.Sys().(*syscall.Stat_t).Gid}
	}
	return nil
}

// EmulatedClock returns the kernel parameters that an emulated guest needs. On a busy host, timer interrupts arrive too
// late for the kernel's checks. Without these parameters it would panic, or switch from the TSC to a slower clock
// source.
func EmulatedClock() string {
	return fmt.Sprintf("no_timer_check tsc=reliable tsc_early_khz=%d", ticksPerMS())
}

// ticksPerMS returns the frequency of the time stamp counter in kHz. A guest would calibrate it at boot, but on a busy
// host the result, and thus the guest's clock, can be far off.
var ticksPerMS = sync.OnceValue(func() int64 {
	began, first := sampleClocks()
	time.Sleep(100 * time.Millisecond)
	ended, last := sampleClocks()
	return int64(last-first) * int64(time.Millisecond) / int64(ended.Sub(began))
})

// sampleClocks reads the monotonic clock and the time stamp counter within 10 microseconds of each other.
func sampleClocks() (time.Time, uint64) {
	for {
		before := time.Now()
		t := ticks()
		if time.Since(before) < 10*time.Microsecond {
			return before, t
		}
	}
}
