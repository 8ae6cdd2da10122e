package vmd

import (
	"context"
	"slices"
	"testing"

	"rollcall/cmd/internal/vm/vmd/qemu"
	"rollcall/tests/must"
)

// fakeCPU is a guest that reports only its CPU.
type fakeCPU struct {
	migratable
	hides bool
}

func (fakeCPU) CPUFeatures(context.Context) ([]string, error) { return []string{"aes"}, nil }
func (c fakeCPU) HidesCPUFeatures() (bool, error)             { return c.hides, nil }

// TestCPUCheck checks which offers a KVM host accepts, from current sources and from those of release 0.3.
func TestCPUCheck(t *testing.T) {
	for name, c := range map[string]struct {
		hides  bool
		change func(*migrationOffer)
		want   bool
	}{
		"the same CPU":                       {false, func(*migrationOffer) {}, true},
		"a source with fewer flags":          {false, func(o *migrationOffer) { o.Processor = qemu.CPUModel() + " with aes" }, true},
		"a guest with hidden features":       {true, func(*migrationOffer) {}, true},
		"another model":                      {false, func(o *migrationOffer) { o.CPU.Model = "another" }, false},
		"the old check with the same CPU":    {false, func(o *migrationOffer) { o.CPU = nil }, true},
		"the old check with hidden features": {true, func(o *migrationOffer) { o.CPU = nil }, false},
	} {
		in := &incomingMigration{migrationOffer: migrationOffer{Hardware: qemu.Hardware{Accelerator: qemu.KVM}}}
		must.Do(t, in.describeCPU(t.Context(), fakeCPU{hides: c.hides}))
		if !slices.Equal(in.cpuFeatures(), []string{"aes"}) {
			t.Errorf("%s: the offer lists the features %v", name, in.cpuFeatures())
		}
		c.change(&in.migrationOffer)
		if err := in.checkCompatible(qemu.KVM); (err == nil) != c.want {
			t.Errorf("%s: %v", name, err)
		}
	}
}
