package vm

import (
	"context"
	"flag"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rollcall/tests/must"
	"rollcall/tests/vm/machine"
)

var differentialSteps = flag.Int("differential-steps", 550_000, "the `number` of frames for each entry program in TestDifferentialOnOldestKernel")

// TestDifferentialOnOldestKernel compares the BPF programs with package control/rules on Linux 5.10, where the loader
// replaces the features that the kernel lacks.
func TestDifferentialOnOldestKernel(t *testing.T) {
	must.Suite(t, "vm-differential")
	kernel := kernelOf(t, "5.10")
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute+time.Duration(*differentialSteps)*5*time.Millisecond)
	defer cancel()
	guest, err := kernel.BootAlone(ctx, machine.Files{"/bin/kernel.test": filepath.Join(binaries, "kernel.test")})
	must.Do(t, err)
	defer guest.Close()
	out, err := guest.Run(ctx, "sh", "-c", fmt.Sprintf(
		"ulimit -l unlimited; ROLLCALL_REQUIRE_BPF=1 ROLLCALL_STEPS=%d kernel.test -test.v -test.run='^TestDifferential$'", *differentialSteps))
	t.Log(out)
	if err != nil || !strings.Contains(out, "--- PASS: TestDifferential ") || strings.Contains(out, "--- SKIP") {
		t.Fatalf("the test failed or was skipped: %.200v\nthe console:\n%s", err, guest.Console())
	}
}
