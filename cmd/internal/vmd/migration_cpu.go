package vmd

import (
	"context"
	"errors"
	"fmt"

	"rollcall/cmd/internal/vmd/qemu"
)

// describeCPU adds the CPU that the guest uses to an offer whose Accelerator is set.
func (o *migrationOffer) describeCPU(_ context.Context, _ migratable) error {
	o.Processor = o.Accelerator.CPUDescription()
	return nil
}

// checkCompatible returns an error if the VM cannot continue on this host with the given accelerator.
func (in *incomingMigration) checkCompatible(accel qemu.Accelerator) error {
	if accel != in.Accelerator {
		return fmt.Errorf("the destination uses the accelerator %s, but the VM runs with %s", accel, in.Accelerator)
	}
	if there := accel.CPUDescription(); there != in.Processor {
		return errors.New("the destination has a different CPU")
	}
	return nil
}
