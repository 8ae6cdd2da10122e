package vmd

import (
	"context"

	"rollcall/view/publish"
)

// driver starts and fences VMs. Start may be called for several VMs concurrently. Each VM has its own directory, which
// is empty at the first start and contains the files of the previous run at a restart.
type driver interface {
	// Start starts a VM with its fence in place.
	Start(ctx context.Context, vmDir string, a *assignment) (runningVM, error)
	// Fence attaches or updates the VM's fence. The fence passes only frames from the VM's own addresses, and only
	// while the fencing token of the assignment is valid.
	Fence(a *assignment) error
	// Adopt returns the VM that an earlier process started in the directory, or nil if none is running.
	Adopt(ctx context.Context, vmDir string) (runningVM, error)
	// Frames returns the fence's counters for a running VM, in the form of publish.MachineReport.Frames.
	Frames(id uint64) map[string]uint64
}

// assignment describes a VM that this host should run.
type assignment struct {
	cluster *publish.HostedCluster
	spec    *publish.VirtualMachine
	// token is the fencing token, which identifies the host's current membership in the view. It is nil if the host's
	// kernel cannot detect the end of the lease.
	token *publish.Right
	// images is the directory of the operator's images. It is set only while the VM's disk is prepared.
	images string
}

// runningVM is a VM that a driver has started or adopted.
type runningVM interface {
	Ended() <-chan struct{}                   // Ended returns a channel that is closed when the VM exits.
	ConsoleOutput(ctx context.Context) string // ConsoleOutput returns the most recent console output.
	Kill() error                              // Kill stops the VM and releases its process and tap device.
}
