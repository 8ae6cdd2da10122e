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

// agree expects that so many machines hold one view that they may trust.
func agree(machines int) func(*publish.VirtualCluster) bool {
	return func(c *publish.VirtualCluster) bool {
		return len(c.Views) == 1 && c.Views[0].Valid && len(c.Views[0].Nodes) == machines
	}
}

// TestTry has a kernel show that it boots here, which is how KVM is tried.
func TestTry(t *testing.T) {
	if os.Getenv("ROLLCALL_SITE") == "" {
		t.Skip("needs qemu and a kernel of Debian: make test-site")
	}
	dir, image := t.TempDir(), kernel(t).Image()
	must.Do(t, errors.Join(os.Chmod(dir, 0o711), os.Chmod(filepath.Dir(dir), 0o711)))
	const user = 0x70000000
	if err := testbridge.TryQEMU(t.Context(), dir, image, user, testbridge.QEMUEmulated); err != nil {
		t.Errorf("a kernel of Debian: %v", err)
	}
	none := filepath.Join(dir, "none")
	must.Do(t, os.WriteFile(none, []byte("no kernel"), 0o644))
	if err := testbridge.TryQEMU(t.Context(), dir, none, user, testbridge.QEMUEmulated); err == nil {
		t.Error("what is no kernel boots")
	}
}

// TestMachine has a machine live from its order to its end, with another one for a while.
func TestMachine(t *testing.T) {
	h := stand(t)
	endHands := h.beginHands()
	h.refuses("no such file", "vc", "create", "mpi", "--kernel", "none")
	h.refuses("no host offers", "vc", "create", "mpi", "--kernel", "vmlinuz", "--memory", "3G")
	h.rollcall("vc", "create", "mpi", "--kernel", "vmlinuz", "--initrd", "node.img", "--memory", "512M")
	h.rollcall("vc", "create", "dead", "--kernel", "vmlinuz", "--memory", "256M")
	first := h.awaits("the machine's own daemon has a view", "mpi", agree(1))
	h.awaits("a machine without a file system says so", "dead", func(c *publish.VirtualCluster) bool {
		return c.Machines[0].State == publish.MachineFailed && strings.Contains(c.Machines[0].Why, "Kernel panic")
	})
	h.rollcall("vc", "delete", "dead")

	endHands()
	h.beginHands()
	now := h.awaits("the machine goes on, and was kept from using another's address", "mpi", func(c *publish.VirtualCluster) bool {
		return agree(1)(c) && c.Machines[0].Strange > 0
	})
	if now.Views[0].Epoch != first.Views[0].Epoch {
		t.Errorf("the machine is another one: %+v, was %+v", now, first)
	}
	h.rollcall("vc", "scale", "mpi", "2")
	h.awaits("the second one is in the view of the first", "mpi", agree(2))
	t.Log("\n" + h.rollcall("vc", "show", "mpi", "-o", "wide") + h.rollcall("vc", "list"))

	h.rollcall("vc", "delete", "mpi")
	h.gone()
}
