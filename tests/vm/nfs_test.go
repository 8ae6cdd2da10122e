package vm

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"rollcall/tests/must"
	"rollcall/tests/vm/machine"
)

// TestNFS runs rollcall-vmd's reconciler on the kernel's NFS server and clients, and makes the server hang. The guest
// keeps virtual time, so the results do not depend on the load of this host.
func TestNFS(t *testing.T) {
	kernel := kernelOf(t, "6.1").WithModules("nfsd", "nfsv4")
	binary := filepath.Join(t.TempDir(), "vmd.test")
	const vmd = "rollcall/cmd/internal/vm/vmd"
	must.Do(t, machine.BuildTest(t.Context(), binary, vmd))
	t.Parallel()
	ctx, cancel := beforeDeadline(t)
	defer cancel()
	guest, err := kernel.BootAlone(ctx, machine.Files{"/bin/vmd.test": binary})
	must.Do(t, err)
	defer guest.Close()
	// The test runs in the background and writes to the console, because a process cannot exit while its NFS files hang.
	_, err = guest.Run(ctx, "sh", "-c", "ROLLCALL_SUITE=guest vmd.test -test.v -test.timeout=5m -test.run=TestOnNFS >/dev/console 2>&1 &")
	for err == nil && !testEnded.MatchString(guest.Console()) {
		time.Sleep(100 * time.Millisecond)
		err = ctx.Err()
	}
	t.Log(guest.Console())
	if err != nil || !strings.Contains(guest.Console(), "--- PASS") {
		t.Fatalf("TestOnNFS did not pass: %v", err)
	}
	must.RecordGuest(t, vmd, guest.Console())
}

// testEnded matches the output with which a test binary reports a result or a timeout.
var testEnded = regexp.MustCompile(`--- (PASS|FAIL|SKIP)|panic: `)
