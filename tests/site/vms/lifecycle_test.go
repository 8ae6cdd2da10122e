package vms

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rollcall/cmd/testbridge"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// hasViewOf returns a condition that holds if the given number of VMs agree on one valid view.
func hasViewOf(machines int) func(*publish.VirtualCluster) bool {
	return func(c *publish.VirtualCluster) bool {
		return len(c.Views) == 1 && c.Views[0].Valid && len(c.Views[0].Nodes) == machines
	}
}

// TestTrialBoot checks the trial boot with which rollcall-vmd tests whether KVM works.
func TestTrialBoot(t *testing.T) {
	must.Suite(t, "site", "vms-debian13")
	dir, image := t.TempDir(), kernel(t).Image()
	must.Do(t, errors.Join(os.Chmod(dir, 0o711), os.Chmod(filepath.Dir(dir), 0o711)))
	const user = 0x70000000
	if err := testbridge.TryQEMU(t.Context(), dir, image, user, testbridge.QEMUEmulated); err != nil {
		t.Errorf("the trial of a Debian kernel failed: %v", err)
	}
	none := filepath.Join(dir, "none")
	must.Do(t, os.WriteFile(none, []byte("no kernel"), 0o644))
	if err := testbridge.TryQEMU(t.Context(), dir, none, user, testbridge.QEMUEmulated); err == nil {
		t.Error("the trial succeeded with a file that is not a kernel")
	}
}

// TestVMLifecycle creates, scales and deletes a virtual cluster, and restarts rollcall-vmd in between.
func TestVMLifecycle(t *testing.T) {
	h := startHost(t)
	stopVMD := h.startVMD()
	h.expectRefusal("no such file", "vc", "create", "mpi", "--kernel", "none")
	h.expectRefusal("no host offers", "vc", "create", "mpi", "--kernel", "vmlinuz", "--memory", "3G")
	h.rollcall("vc", "create", "mpi", "--kernel", "vmlinuz", "--initrd", "node.img", "--memory", "512M")
	h.rollcall("vc", "create", "dead", "--kernel", "vmlinuz", "--memory", "256M")
	first := h.awaitCluster("the VM's own daemon has a view", "mpi", hasViewOf(1))
	h.awaitCluster("the VM without a root file system reports its panic", "dead", func(c *publish.VirtualCluster) bool {
		return c.Machines[0].State == publish.MachineFailed && strings.Contains(c.Machines[0].Why, "kernel panic")
	})
	h.rollcall("vc", "delete", "dead")

	stopVMD()
	h.startVMD()
	now := h.awaitCluster("the VM still runs, and its spoofed frames were dropped", "mpi", func(c *publish.VirtualCluster) bool {
		return hasViewOf(1)(c) && c.Machines[0].Strange > 0
	})
	if now.Views[0].Epoch != first.Views[0].Epoch {
		t.Errorf("the VM was restarted: %+v, previously %+v", now, first)
	}
	h.rollcall("vc", "scale", "mpi", "2")
	h.awaitCluster("the second VM has joined the first", "mpi", hasViewOf(2))
	t.Log("\n" + h.rollcall("vc", "show", "mpi", "-o", "wide") + h.rollcall("vc", "list"))

	h.rollcall("vc", "delete", "mpi")
	h.awaitCleanup()
}
