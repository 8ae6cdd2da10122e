package vm

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"rollcall/tests/must"
	"rollcall/tests/vm/machine"
)

// arm64Packages is the directory that `make packages-arm64` fills.
const arm64Packages = "../../bin/arm64/packages"

// TestARM64Guest runs the commands of the arm64 package as a cluster of three nodes, on a kernel with pages of 16 KiB.
// The guest keeps virtual time, so the results do not depend on the load of this host.
func TestARM64Guest(t *testing.T) {
	must.Suite(t, "arm64")
	kernel, err := machine.FetchARM64(t.Context(), kernelCache(t))
	must.Do(t, err)
	archives, err := filepath.Glob(arm64Packages + "/*.deb")
	if err != nil || len(archives) != 1 {
		t.Fatalf("%s contains the packages %q, want one: %v", arm64Packages, archives, err)
	}
	root := t.TempDir()
	must.Do(t, exec.Command("dpkg-deb", "--extract", archives[0], root).Run())
	ctx, cancel := beforeDeadline(t)
	defer cancel()
	guest, err := kernel.WithModules("bridge").BootAlone(ctx, machine.Files{
		"/bin/rollcalld": root + "/usr/sbin/rollcalld", "/bin/rollcall": root + "/usr/bin/rollcall", "/opt/arm64.sh": "testdata/arm64.sh",
	})
	must.Do(t, err)
	defer guest.Close()
	// The daemons outlive the script, and would keep a pipe open.
	out, err := guest.Run(ctx, "sh", "-c", "sh /opt/arm64.sh >/run/out 2>&1; cat /run/out")
	t.Logf("Linux %s:\n%s", kernel.Release, out)
	if err != nil || !strings.HasSuffix(out, "\nall steps have passed\n") {
		t.Errorf("the script failed: %.200v\nthe console:\n%s", err, guest.Console())
	}
}
