package vmd

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"rollcall/cmd/internal/vm/vmd/qemu"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// TestConfine checks that a restarted VM gets a new scope even if its previous scope still exists. tests/site/packages
// runs this test on a host with systemd.
func TestConfine(t *testing.T) {
	must.Suite(t, "guest")
	c := &publish.HostedCluster{VirtualSpec: publish.VirtualSpec{CPUs: 2, Memory: 1 << 30}}
	for range 2 {
		process := exec.CommandContext(t.Context(), "sleep", "60")
		must.Do(t, process.Start())
		must.Do(t, confine(t.Context(), process.Process.Pid, c, &publish.VirtualMachine{Name: "mpi1", ID: 7}, qemu.Emulated))
		group, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", process.Process.Pid))
		want := fmt.Sprintf("/rollcall.slice/rollcall-vm-mpi1-%d.scope\n", process.Process.Pid)
		if err != nil || !strings.HasSuffix(string(group), want) {
			t.Errorf("the cgroup is %q, error %v; want %q", group, err, want)
		}
	}
}

// The kernel would kill a guest that uses all its memory if the limit had no room for the page tables.
func TestMemoryLimitCoversPageTables(t *testing.T) {
	for _, guest := range []uint64{1 << 30, 1 << 40} {
		if limit, tables := memoryLimit(guest, qemu.KVM), 3*8*(guest/4096); limit < guest+tables+overhead {
			t.Errorf("a guest of %d GiB has %d MiB of page tables, and may use %d MiB in all", guest>>30, tables>>20, limit>>20)
		}
	}
}
