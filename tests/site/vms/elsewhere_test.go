package vms

import (
	"os"
	"path/filepath"
	"testing"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/vm/machine"
	"rollcall/view/publish"
)

// TestElsewhere has a machine go to another host as it runs, and back when its host is to be empty. Then its host is
// cut off, and it starts elsewhere with its disk; and that one crashes while the machine is on its way back.
func TestElsewhere(t *testing.T) {
	h := standWith(t, cluster.Options{Nodes: 3, Machines: []string{"n02", "n03"}, Disks: true})
	marks := filepath.Join(t.TempDir(), "marking")
	h.must(os.WriteFile(h.images+"/empty.img", make([]byte, 1<<20), 0o644))
	h.must(os.WriteFile(marks, []byte(marking), 0o755))
	h.must(kernel(t).Initramfs(t.Context(), h.images+"/marking.img", machine.Files{
		"/bin/rollcalld": built + "/rollcalld", machine.Service: marks,
	}))
	h.beginHands("n02", "n03")
	h.rollcall("vc", "create", "marks", "--image", "empty.img", "--disk", "1G", "--kernel", "vmlinuz", "--initrd", "marking.img", "--memory", "256M")
	began := h.awaits("the machine found its disk again", "marks", agree(1))
	first := began.Machines[0].Host
	second := map[string]string{"n02": "n03", "n03": "n02"}[first]

	h.refuses("n01 cannot take marks1", "vc", "move", "marks1", "n01")
	runsOn := func(host, after string) {
		t.Helper()
		now := h.awaits("it is there after "+after, "marks", agree(1))
		if now.Machines[0].Host != host || now.Views[0].Epoch != began.Views[0].Epoch {
			t.Errorf("after %s it is another one, or elsewhere: %+v, was %+v", after, now, began)
		}
	}
	h.rollcall("vc", "move", "marks1", second, "-t", "3m")
	runsOn(second, "a move")
	h.rollcall("vc", "drain", second, "-t", "3m")
	runsOn(first, "its host was drained")
	h.rollcall("vc", "undrain", second)

	h.must(h.lab.CutRail(0, netlab.Closed, first))
	c := h.awaits("it runs elsewhere", "marks", func(c *publish.VirtualCluster) bool { return c.Machines[0].Host == second && agree(1)(c) })
	if c.Machines[0].Starts != 1 {
		t.Errorf("elsewhere it was started %d times: its disk was new", c.Machines[0].Starts)
	}
	h.must(h.lab.Heal(first))
	h.rollcall("wait", first, "alive")
	h.awaits("all know that it runs there", "marks", func(c *publish.VirtualCluster) bool { return c.Machines[0].Disk == "" })

	moved := make(chan error, 1)
	go func() {
		_, err := h.run(built+"/rollcall", "vc", "move", "marks1", first, "-t", "3m")
		moved <- err
	}()
	h.awaits("it is on its way back", "marks", func(c *publish.VirtualCluster) bool {
		return c.Machines[0].State == publish.MachineMigrates || c.Machines[0].Host == first
	})
	h.must(h.lab.Kill(second))
	h.must(<-moved)
	if c = h.awaits("it runs where it was to go, though its host has crashed", "marks", agree(1)); c.Machines[0].Host != first || c.Machines[0].Starts != 1 {
		t.Errorf("it has another disk, or is elsewhere: %+v", c.Machines[0])
	}
	h.rollcall("vc", "delete", "marks")
	h.until("its disk is gone", func() string {
		left, err := filepath.Glob(filepath.Join(filepath.Dir(h.images), "disks", "*", "*"))
		h.must(err)
		if len(left) > 0 {
			return left[0]
		}
		return ""
	})
}
