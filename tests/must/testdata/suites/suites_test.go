// Package suites declares suites in every possible way, for the tests of tests/testreport.
package suites

import (
	"testing"

	"rollcall/tests/must"
)

func TestPlain(t *testing.T) {}

func TestLong(t *testing.T) { must.Suite(t, "long") }

type rig struct{ *testing.T }

func (r rig) build() { must.Suite(r, "site", "slurm") }

var start = func(t *testing.T) { rig{t}.build() }

func TestThroughRig(t *testing.T) { t.Run("inner", start) }

func TestOverridesRig(t *testing.T) {
	must.Suite(t, "private")
	t.Run("inner", start)
}

func TestInGuest(t *testing.T) { must.Suite(t, "guest") }

func TestBootsGuest(t *testing.T) {
	must.Suite(t, "vm")
	must.RecordGuest(t, "rollcall/tests/must/testdata/suites", "--- PASS: TestInGuest (0.00s)\n")
}

func TestLacksKernelFeature(t *testing.T) {
	must.Suite(t, "vm")
	must.SkipForHost(t, "this kernel lacks %s", "tcx")
}

func TestLacksTool(t *testing.T) {
	must.Suite(t, "tools")
	t.Skip("needs QEMU; run: make test-vm")
}

func BenchmarkThroughRig(b *testing.B) { must.Suite(b, "site") }
