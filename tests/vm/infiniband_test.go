package vm

import (
	"context"
	"flag"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"rollcall/tests/must"
	"rollcall/tests/vm/machine"
)

var (
	allFabrics = flag.Bool("all-fabrics", false, "run TestInfiniBand with every combination of kernel, mode, IP version and bond")
	previous   = flag.String("previous", "", "rollcalld of the previous release; with it, TestInfiniBand also tests the upgrade")
)

// fabricCase is one guest in which the tests of package infiniband run.
type fabricCase struct {
	series, mode string
	ipv6, bond   bool
}

// usualFabrics cover each kernel, mode and IP version once, and a bond.
var usualFabrics = []fabricCase{{"6.1", "datagram", false, false}, {"6.12", "connected", true, true}}

func fabricCases() (all []fabricCase) {
	if !*allFabrics {
		return usualFabrics
	}
	for _, series := range []string{"6.1", "6.12"} {
		for _, mode := range []string{"datagram", "connected"} {
			for _, ipv6 := range []bool{false, true} {
				all = append(all, fabricCase{series, mode, ipv6, false}, fabricCase{series, mode, ipv6, true})
			}
		}
	}
	return all
}

// TestInfiniBand runs daemons on the kernel's ib_ipoib driver. The guests keep virtual time, so the results do not
// depend on the load of this host.
func TestInfiniBand(t *testing.T) {
	must.Suite(t, "vm", "fabrics")
	cache := kernelCache(t)
	files := machine.Files{"/bin/infiniband.test": filepath.Join(t.TempDir(), "infiniband.test")}
	must.Do(t, machine.BuildTest(t.Context(), files["/bin/infiniband.test"], "rollcall/tests/vm/infiniband"))
	for _, name := range []string{"rollcalld", "rollcall", "kernel.test"} {
		files["/bin/"+name] = filepath.Join(binaries, name)
	}
	if *previous != "" {
		files["/bin/rollcalld-previous"] = *previous
	}
	for _, c := range fabricCases() {
		kernel, err := machine.FetchInfiniBand(t.Context(), cache, c.series)
		must.Do(t, err)
		t.Run(fmt.Sprintf("%s,%s,ipv6=%v,bond=%v", c.series, c.mode, c.ipv6, c.bond), func(t *testing.T) {
			t.Parallel()
			ctx, cancel := beforeDeadline(t)
			defer cancel()
			guest, err := kernel.BootAlone(ctx, files)
			must.Do(t, err)
			defer guest.Close()
			c.run(ctx, t, guest)
		})
	}
}

func (c fabricCase) run(ctx context.Context, t *testing.T, guest *machine.Alone) {
	runTests := func(binary, pattern string, flags ...string) string {
		command := []string{"env", "ROLLCALL_SUITE=guest", binary, "-test.v", "-test.timeout=0", "-test.run=" + pattern}
		out, err := guest.Run(ctx, append(command, flags...)...)
		t.Log(out)
		if err != nil || !strings.Contains(out, "--- PASS") || strings.Contains(out, "\n--- SKIP") {
			t.Fatalf("%s failed or skipped a test: %.200v\nthe console:\n%s", binary, err, guest.Console())
		}
		return out
	}
	runTests("kernel.test", "TestStacked")
	flags := []string{"-mode=" + c.mode, fmt.Sprint("-ipv6=", c.ipv6), fmt.Sprint("-bond=", c.bond)}
	tests := "TestFaults|TestSecondRail"
	if *previous != "" && !c.bond { // With bonds, the fabric has too few adapters for a third cluster.
		tests, flags = tests+"|TestUpgrade", append(flags, "-previous=/bin/rollcalld-previous")
	}
	must.RecordGuest(t, "rollcall/tests/vm/infiniband", runTests("infiniband.test", tests, flags...))
	if console := guest.Console(); strings.Contains(console, "WARNING:") || strings.Contains(console, "BUG:") {
		t.Errorf("the kernel reported a defect:\n%s", console)
	}
}
