package vmd

import (
	"fmt"

	"rollcall/cmd/internal/vm/vmd/qemu"
)

// guestCPU describes the CPU that a guest sees.
type guestCPU struct {
	Model    string   `json:"model"`    // Model is the model name of the host's CPU.
	Features []string `json:"features"` // Features lists the CPU features by QEMU's names.
}

// checkCompatible returns an error if the VM cannot continue on this host with the given accelerator. qemu.Start
// compares the CPU features later. The model must be the same, because the guest also depends on properties that
// cannot be hidden, such as the frequency of the time stamp counter.
func (in *incomingMigration) checkCompatible(accel qemu.Accelerator) error {
	switch {
	case accel != in.Accelerator:
		return fmt.Errorf("the destination uses the accelerator %s, but the VM runs with %s", accel, in.Accelerator)
	case in.CPU.Model != qemu.CPUModel():
		return fmt.Errorf("the destination has the CPU model %q, but the guest runs on %.100q", qemu.CPUModel(), in.CPU.Model)
	}
	return nil
}
