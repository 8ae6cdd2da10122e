package vmd

import (
	"context"
	"errors"
	"fmt"

	"rollcall/cmd/internal/vm/vmd/qemu"
)

// guestCPU describes the CPU that a guest sees.
type guestCPU struct {
	Model    string   `json:"model"`    // Model is the model name of the host's CPU.
	Features []string `json:"features"` // Features lists the CPU features by QEMU's names.
}

// cpuReporter is implemented by a runningVM that knows its guest's CPU features. See qemu.Machine for the methods.
type cpuReporter interface {
	CPUFeatures(ctx context.Context) ([]string, error)
	HidesCPUFeatures() (bool, error)
}

var _ cpuReporter = (*qemu.Machine)(nil)

// describeCPU adds the CPU that the guest uses to an offer whose Accelerator is set.
func (o *migrationOffer) describeCPU(ctx context.Context, guest migratable) error {
	o.Processor = o.Accelerator.CPUDescription()
	reporter, ok := guest.(cpuReporter)
	if !ok {
		return nil
	}
	features, err := reporter.CPUFeatures(ctx)
	if err != nil {
		return err
	}
	o.CPU = &guestCPU{Model: qemu.CPUModel(), Features: features}
	hides, err := reporter.HidesCPUFeatures()
	if hides {
		// A destination of release 0.3 would give the guest all its features, so it must see a different CPU.
		o.Processor += " with hidden features"
	}
	return err
}

// checkCompatible returns an error if the VM cannot continue on this host with the given accelerator. qemu.Start
// compares the CPU features later. The model must be the same, because the guest also depends on properties that
// cannot be hidden, such as the frequency of the time stamp counter.
func (in *incomingMigration) checkCompatible(accel qemu.Accelerator) error {
	switch {
	case accel != in.Accelerator:
		return fmt.Errorf("the destination uses the accelerator %s, but the VM runs with %s", accel, in.Accelerator)
	case in.CPU == nil && in.Processor != accel.CPUDescription():
		return errors.New(
			"the destination has a different CPU model or different CPU flags; if it only has more flags, upgrade rollcall-vmd on the source from release 0.3")
	case in.CPU != nil && in.CPU.Model != qemu.CPUModel():
		return fmt.Errorf("the destination has the CPU model %q, but the guest runs on %.100q", qemu.CPUModel(), in.CPU.Model)
	}
	return nil
}

// cpuFeatures returns the value of qemu.Options.CPUFeatures for the offered VM.
func (o *migrationOffer) cpuFeatures() []string {
	if o.CPU == nil {
		return nil
	}
	return o.CPU.Features
}
