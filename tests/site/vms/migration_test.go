package vms

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/vm/machine"
	"rollcall/view/publish"
)

// TestMigrationAndFailover moves a VM with a shared disk in four ways: by live migration, by draining its host, by
// cutting its host off, and by crashing the source during a live migration.
func TestMigrationAndFailover(t *testing.T) {
	h := startLab(t, cluster.Options{Nodes: 3, VMHosts: []string{"n02", "n03"}, Disks: true})
	marks := filepath.Join(t.TempDir(), "marking")
	h.must(os.WriteFile(h.images+"/empty.img", make([]byte, 1<<20), 0o644))
	h.must(os.WriteFile(marks, []byte(markingService), 0o755))
	h.must(kernel(t).Initramfs(t.Context(), h.images+"/marking.img", machine.Files{
		"/bin/rollcalld": labtest.Command("rollcalld"), machine.Service: marks,
	}))
	h.startVMD("n02", "n03")
	h.rollcall("vc", "create", "marks", "--image", "empty.img", "--disk", "1G", "--kernel", "vmlinuz", "--initrd", "marking.img", "--memory", "256M")
	initial := h.awaitCluster("the VM has found its mark on the disk", "marks", hasViewOf(1))
	first := initial.Machines[0].Host
	second := map[string]string{"n02": "n03", "n03": "n02"}[first]

	h.expectRefusal("n01 cannot take marks1", "vc", "move", "marks1", "n01")
	runsOn := func(host, after string) {
		t.Helper()
		now := h.awaitCluster("the VM runs after "+after, "marks", hasViewOf(1))
		if now.Machines[0].Host != host || now.Views[0].Epoch != initial.Views[0].Epoch {
			t.Errorf("after %s, the VM has rebooted or is on the wrong host: %+v, previously %+v", after, now, initial)
		}
	}
	h.rollcall("vc", "move", "marks1", second, "-t", "3m")
	runsOn(second, "a move")
	h.rollcall("vc", "drain", second, "-t", "3m")
	runsOn(first, "a drain")
	h.rollcall("vc", "undrain", second)

	h.must(h.lab.CutRail(0, netlab.Closed, first))
	c := h.awaitCluster("the VM runs on the other host", "marks", func(c *publish.VirtualCluster) bool {
		return c.Machines[0].Host == second && hasViewOf(1)(c)
	})
	if c.Machines[0].Starts != 1 {
		t.Errorf("the VM was started %d times on the other host, so its disk was new", c.Machines[0].Starts)
	}
	h.must(h.lab.Heal(first))
	h.rollcall("wait", first, "alive")
	h.awaitCluster("the table records that the VM runs there", "marks", func(c *publish.VirtualCluster) bool { return c.Machines[0].Disk == "" })

	moved := make(chan error, 1)
	go func() {
		_, err := h.run(labtest.Command("rollcall"), "vc", "move", "marks1", first, "-t", "3m")
		moved <- err
	}()
	h.awaitCluster("the migration back has started", "marks", func(c *publish.VirtualCluster) bool {
		return c.Machines[0].State == publish.MachineMigrates || c.Machines[0].Host == first
	})
	h.must(h.lab.Kill(second))
	err := <-moved
	c = h.awaitCluster("the VM runs on the destination after the source crashed", "marks", hasViewOf(1))
	if c.Machines[0].Host != first || c.Machines[0].Starts != 1 {
		t.Errorf("the VM has a new disk or is on the wrong host: %+v", c.Machines[0])
	}
	// The source may have crashed before or after the destination took the guest over.
	var exit *exec.ExitError
	if restarted := c.Machines[0].Anew != ""; restarted && (!errors.As(err, &exit) || exit.ExitCode() != 5) || !restarted && err != nil {
		t.Errorf("vc move ended with %v, and the reason for the VM's last restart is %q", err, c.Machines[0].Anew)
	}
	h.discard("marks", 1)
	h.poll("the shared disk is deleted", func() string {
		left, err := filepath.Glob(filepath.Join(filepath.Dir(h.images), "disks", "*", "*.qcow2*"))
		h.must(err)
		if len(left) > 0 {
			return left[0]
		}
		return ""
	})
}
