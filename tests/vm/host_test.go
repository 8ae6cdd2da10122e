package vm

import (
	"flag"
	"path/filepath"
	"strings"
	"testing"

	"rollcall/tests/must"
	"rollcall/tests/vm/machine"
)

var hostArguments = flag.String("host", "", "further `arguments` for the tests that TestHost runs in its guest")

// TestHost runs the tests of package host. The guest keeps virtual time, so the results do not depend on the load of
// this host.
func TestHost(t *testing.T) {
	kernel := kernelOf(t, "6.1").WithModules("bridge")
	files := machine.Files{"/bin/host.test": filepath.Join(t.TempDir(), "host.test"), "/bin/rollcalld": filepath.Join(binaries, "rollcalld")}
	must.Do(t, machine.BuildTest(t.Context(), files["/bin/host.test"], "rollcall/tests/vm/host"))
	t.Parallel()
	ctx, cancel := beforeDeadline(t)
	defer cancel()
	guest, err := kernel.BootAlone(ctx, files)
	must.Do(t, err)
	defer guest.Close()
	command := []string{"env", "ROLLCALL_SUITE=guest", "host.test", "-test.v", "-test.timeout=0"}
	out, err := guest.Run(ctx, append(command, strings.Fields(*hostArguments)...)...)
	t.Log(out)
	if err != nil || strings.Contains(out, "--- SKIP") {
		t.Fatalf("a test failed or was skipped: %.200v\nthe console:\n%s", err, guest.Console())
	}
	must.RecordGuest(t, "rollcall/tests/vm/host", out)
}
