package vmd

import (
	"errors"
	"io/fs"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/vm/vmd/qemu"
)

func TestFailedKVMTrialIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const trialTime = 30 * time.Second
		var c accelerators
		kernel, trials, outcome := filepath.Join(t.TempDir(), "kernel"), 0, errors.New("the kernel did not boot")
		choose := func() (qemu.Accelerator, error) {
			return c.choose(t.Context(), kernel, zerolog.Nop(), func() error { trials++; time.Sleep(trialTime); return outcome })
		}
		expect := func(what string, want qemu.Accelerator, wantTrials int) {
			t.Helper()
			if got, err := choose(); got != want || trials != wantTrials || err != nil {
				t.Errorf("%s: %q, %v after %d trials, want %q after %d", what, got, err, trials, want, wantTrials)
			}
		}
		if _, err := choose(); !errors.Is(err, fs.ErrNotExist) || trials != 0 {
			t.Errorf("a missing kernel gives %v after %d trials", err, trials)
		}
		writeFile(t, kernel, "half")
		expect("the copy is incomplete", qemu.Emulated, 1)
		expect("the next start", qemu.Emulated, 1)
		writeFile(t, kernel, "the whole kernel")
		expect("the copy is complete, but the host is overloaded", qemu.Emulated, 2)
		outcome = nil
		time.Sleep(trialCostFactor * trialTime)
		expect("the overload is over", qemu.KVM, 3)
		time.Sleep(24 * time.Hour)
		expect("a success stays valid", qemu.KVM, 3)
	})
}
