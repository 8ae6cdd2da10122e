package vmd

import (
	"testing"

	"rollcall/cmd/internal/vm/vmd/qemu"
)

// TestCPUCheck checks which offers a KVM host accepts.
func TestCPUCheck(t *testing.T) {
	for name, c := range map[string]struct {
		accelerator qemu.Accelerator
		model       string
		isAccepted  bool
	}{
		"the same CPU":      {qemu.KVM, qemu.CPUModel(), true},
		"another model":     {qemu.KVM, "another", false},
		"an emulated guest": {qemu.Emulated, qemu.CPUModel(), false},
	} {
		var in incomingMigration
		in.Accelerator, in.CPU.Model = c.accelerator, c.model
		if err := in.checkCompatible(qemu.KVM); (err == nil) != c.isAccepted {
			t.Errorf("%s: %v", name, err)
		}
	}
}
