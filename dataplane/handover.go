package dataplane

import (
	"errors"
	"fmt"

	"rollcall/dataplane/kernel"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/socket"
)

// The registers move with a node that changes its data plane, so that the node keeps its incarnation. At no time may a
// copy exist that is older than a reply which has left, because a node that continued with it could break a promise.

// openKernel opens the kernel plane. If nothing is pinned, it continues with the registers that a socket plane left.
func openKernel(opt plane.Options) (*kernel.Plane, error) {
	forget := func() error {
		_, err := socket.Forget(opt.Registers)
		return err
	}
	if !isPinned(opt) {
		registers, err := socket.ReadRegisters(opt.Registers, opt.Cluster)
		if errors.Is(err, plane.ErrServed) {
			return nil, err
		}
		if registers != nil {
			return kernel.OpenAfter(opt, &kernel.Predecessor{Registers: registers, Release: forget})
		}
	}
	k, err := kernel.Open(opt)
	if err != nil {
		return nil, err
	}
	if err := forget(); err != nil {
		k.Close()
		return nil, err
	}
	return k, nil
}

// leaveKernel detaches the kernel plane and leaves its registers for the socket plane.
func leaveKernel(opt plane.Options) error {
	if _, err := socket.Forget(opt.Registers); err != nil {
		return err
	}
	registers, err := kernel.DetachRegisters(opt.PinDir, opt.Cluster)
	if err != nil {
		return fmt.Errorf("failed to detach the kernel data plane before opening the socket data plane: %w", err)
	}
	// The fences of VMs close when the kernel's register is no longer updated. Their host must therefore leave the
	// view, so that other hosts restart them.
	if registers != nil && opt.Registers != "" && !opt.RunsVMs {
		_ = socket.WriteRegisters(opt.Registers, opt.Cluster, registers) // The socket plane warns if it cannot write there.
	}
	return nil
}
