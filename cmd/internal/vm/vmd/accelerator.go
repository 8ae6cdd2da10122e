package vmd

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/vm/vmd/libvirt"
	"rollcall/cmd/internal/vm/vmd/qemu"
)

// trialCostFactor is how many times its own duration a failed trial stays valid. A trial can fail for a reason that
// passes, such as an overloaded host, so it must be repeated, but it must not delay every start.
const trialCostFactor = 10

// accelerators chooses between KVM and emulation by trial boots. The zero value is ready for use.
type accelerators struct {
	mu     sync.Mutex       // mu is held during a trial, because all trials use one directory.
	trials map[string]trial // trials holds the latest trial of each kernel, by its path.
}

// trial is the outcome of booting a kernel with KVM.
type trial struct {
	file    fileVersion
	failure string    // failure is empty if KVM works.
	expires time.Time // expires is when a failed trial must be repeated.
}

// fileVersion changes whenever a file is replaced, written to, or given other permissions.
type fileVersion struct {
	inode   uint64
	size    int64
	changed unix.Timespec
}

// versionOfKernel returns the version of a kernel file, or the zero version if path is empty.
func versionOfKernel(ctx context.Context, path string) (fileVersion, error) {
	if path == "" {
		return fileVersion{}, nil
	}
	return callStorage(ctx, "kernel "+path, func() (fileVersion, error) {
		var stat unix.Stat_t
		if err := unix.Stat(path, &stat); err != nil {
			return fileVersion{}, fmt.Errorf("read the kernel %s: %w", path, err)
		}
		return fileVersion{stat.Ino, stat.Size, stat.Ctim}, nil
	})
}

// choose returns the fastest accelerator with which a kernel runs on this host. It calls tryKVM unless an earlier trial
// of the same file is still valid. kernel is empty for a VM that boots the kernel inside its image.
func (c *accelerators) choose(ctx context.Context, kernel string, log zerolog.Logger, tryKVM func() error) (qemu.Accelerator, error) {
	file, err := versionOfKernel(ctx, kernel)
	if err != nil {
		return "", err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	before, known := c.trials[kernel]
	if known && before.file == file && (before.failure == "" || time.Now().Before(before.expires)) {
		return before.accelerator(), nil
	}
	began, now := time.Now(), trial{file: file}
	if err := tryKVM(); err != nil {
		if ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, libvirt.ErrUnavailable) {
			return "", err // This failure says nothing about KVM.
		}
		now.failure, now.expires = err.Error(), time.Now().Add(trialCostFactor*time.Since(began))
		if now.failure != before.failure {
			log.Warn().Err(err).Str("kernel", kernel).Msg("KVM does not work with this kernel; its VMs will be emulated, which is slow")
		}
	}
	if c.trials == nil {
		c.trials = map[string]trial{}
	}
	c.trials[kernel] = now
	return now.accelerator(), nil
}

func (t *trial) accelerator() qemu.Accelerator {
	if t.failure != "" {
		return qemu.Emulated
	}
	return qemu.KVM
}
