package qemu

import (
	"slices"
	"strings"
	"testing"

	"rollcall/cmd/internal/vm/hypervisor"
	"rollcall/tests/must"
)

// TestGuestKeepsItsCPUFeatures starts real QEMU processes for a guest that comes from a host with the same, fewer and
// more CPU features.
func TestGuestKeepsItsCPUFeatures(t *testing.T) {
	if _, err := hypervisor.Program(); err != nil {
		t.Skip("needs QEMU: ", err)
	}
	must.NeedRoot(t, "needs root, because each VM has its own user")
	startWith := func(features []string) (seen []string, err error) {
		m, err := Start(t.Context(), t.TempDir(), Options{Name: "cpu", CPUs: 1, Megabytes: 32, Accelerator: Emulated, CPUFeatures: features}, nil)
		if err != nil {
			return nil, err
		}
		defer m.Kill()
		return m.CPUFeatures(t.Context())
	}
	all, err := startWith(nil)
	must.Do(t, err)
	fewer := without(all, []string{"aes", "sse4.2"})
	if len(fewer) != len(all)-2 {
		t.Fatalf("the emulated CPU lacks aes or sse4.2: %v", all)
	}
	for _, want := range [][]string{all, fewer} {
		if seen, err := startWith(want); err != nil || !slices.Equal(seen, want) {
			t.Errorf("the guest gains %v and loses %v; error: %v", without(seen, want), without(want, seen), err)
		}
	}
	if _, err := startWith(append(fewer, "future")); err == nil ||
		!strings.HasSuffix(err.Error(), "lacks CPU features that the guest has: future") {
		t.Errorf("with a feature that this host lacks: %v", err)
	}
}
