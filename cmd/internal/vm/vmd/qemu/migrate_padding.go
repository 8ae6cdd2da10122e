package qemu

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"sync"

	"rollcall/cmd/internal/vm/hypervisor"
)

// Before version 9.0, QEMU loses writes of an emulated guest during a live migration. When it clears the dirty bits of
// a memory block in cpu_physical_memory_sync_dirty_bitmap, it leaves the emulated CPU's TLB as it is, so further writes
// to the same pages go unnoticed (fixed by QEMU commit 03bfc2188f). Only the fast path of that function has the bug,
// and QEMU takes that path only for blocks whose size is a multiple of 64 pages. Two more pages of memory avoid it.
const (
	paddingBytes      = 8 << 10 // QEMU rounds the size of the memory up to a multiple of this.
	fastPathBytes     = 64 * 4096
	firstFixedVersion = 9
)

// ErrLosesWrites is returned by Send for a running guest that has the bug and no padding.
var ErrLosesWrites = errors.New("QEMU before 9.0 would corrupt the memory of this emulated guest: pause the VM for the migration, or restart it once")

// NeedsPadding reports whether a VM that boots with the accelerator needs Options.Padded to be migrated.
func (a Accelerator) NeedsPadding() bool {
	return a == Emulated && installedVersion() < firstFixedVersion
}

// IsPadded reports whether the VM was started with Options.Padded.
func (h *Hardware) IsPadded() bool { return h.MemoryBytes%fastPathBytes != 0 }

// installedVersion returns the major version of the installed QEMU, or 0 if it is unknown.
var installedVersion = sync.OnceValue(func() (major int) {
	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()
	if program, err := hypervisor.Program(); err == nil {
		output, _ := exec.CommandContext(ctx, program, "--version").Output()
		_, _ = fmt.Sscanf(string(output), "QEMU emulator version %d.", &major)
	}
	return major
})

// losesWrites reports whether a migration would corrupt the guest if it ran meanwhile.
func (m *Machine) losesWrites(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	var version struct {
		QEMU struct {
			Major int `json:"major"`
		} `json:"qemu"`
	}
	h, err := m.Hardware(ctx)
	if err == nil {
		err = m.monitor.do(ctx, "query-version", nil, &version)
	}
	return h.Accelerator == Emulated && version.QEMU.Major < firstFixedVersion && !h.IsPadded(), err
}

// memoryArgument returns the value of QEMU's option -m.
func (o *Options) memoryArgument() string {
	if o.Padded {
		return fmt.Sprintf("%dK", o.Megabytes<<10+paddingBytes>>10)
	}
	return fmt.Sprint(o.Megabytes)
}
