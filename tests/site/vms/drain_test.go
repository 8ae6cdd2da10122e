package vms

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/lab/netlab"
	"rollcall/view/publish"
)

// startSilentVM starts a lab with two rails and the VM hosts n02 to n04. It runs the VM quiet1 on n02. That guest only
// halts, so it never sends a packet.
func startSilentVM(t *testing.T) *host {
	h := startLabWithoutImages(t, cluster.Options{Nodes: 4, Rails: 2, VMHosts: []string{"n02", "n03", "n04"}, Disks: true})
	image := make([]byte, 1<<20)
	copy(image, []byte{0xf4, 0xeb, 0xfd}) // These are the instructions hlt and jmp to hlt.
	copy(image[510:], []byte{0x55, 0xaa})
	h.must(os.WriteFile(h.images+"/quiet.img", image, 0o644))
	h.startVMD("n02", "n03", "n04")
	h.awaitMigrationPort("n02", "n03", "n04")
	h.rollcall("vc", "create", "quiet", "--image", "quiet.img", "--memory", "64M")
	h.awaitSilentVMOn("n02")
	return h
}

// awaitMigrationPort waits until the migration port of each host is open on its two rails, and on no other address.
func (h *host) awaitMigrationPort(names ...string) {
	h.Helper()
	for _, name := range names {
		h.poll("the migration port of "+name+" is open on its rails", func() string {
			sockets := h.mustRun("ss", "-N", netlab.Namespace(h.lab.Options().Lab, name), "-Hltn", "sport = :7748")
			if strings.Count(sockets, ":7748") == 2 && !strings.Contains(sockets, "10.79.") {
				return ""
			}
			return "listening: " + sockets
		})
	}
}

// awaitSilentVMOn waits until quiet1 runs on a host, and until the switch of the VM network has learned that.
func (h *host) awaitSilentVMOn(name string) {
	h.Helper()
	h.awaitCluster("the VM runs on "+name, "quiet", func(c *publish.VirtualCluster) bool {
		m := c.Machines[0]
		return m.Host == name && m.State == publish.MachineRuns && m.Disk == ""
	})
	port := "port" + strings.TrimPrefix(name, "n0") + "r2"
	h.poll("the switch has the VM at "+port, func() string {
		table := h.mustRun("bridge", "-n", strings.TrimSuffix(netlab.Namespace(h.lab.Options().Lab, ""), "-"), "fdb", "show")
		if strings.Contains(table, "02:76:0a:4f:00:01 dev "+port+" ") {
			return ""
		}
		return table
	})
}

// expectExit runs a rollcall command that must exit with the given code and print all the given texts.
func (h *host) expectExit(code int, args string, texts ...string) {
	h.Helper()
	out, err := h.run(labtest.Command("rollcall"), strings.Fields(args)...)
	if exit := (*exec.ExitError)(nil); !errors.As(err, &exit) || exit.ExitCode() != code {
		h.Fatalf("rollcall %s: %v, want exit code %d: %s", args, err, code, out)
	}
	for _, text := range texts {
		if !strings.Contains(out, text) {
			h.Errorf("rollcall %s printed %s\nwant %s", args, out, text)
		}
	}
}

// TestDrainUsesEveryHostAndRail drains a host while rollcall-vmd is missing on various hosts, and finally over the
// second rail. It also checks that the switch follows the silent guest through the migration and through a restart.
func TestDrainUsesEveryHostAndRail(t *testing.T) {
	h := startSilentVM(t)
	h.must(h.lab.StopVMD("n02", "n03", "n04"))
	h.expectExit(1, "vc drain n02", "quiet1 stays on n02: rollcall-vmd is not running on n02")
	h.must(h.lab.StartVMD("n02"))
	h.awaitMigrationPort("n02")
	h.expectExit(1, "vc drain n02", "connect to rollcall-vmd on n03", "connect to rollcall-vmd on n04")

	h.must(h.lab.StartVMD("n04"))
	h.awaitMigrationPort("n04")
	h.must(h.lab.CutRail(0, netlab.Closed, "n04"))
	h.poll("the drain succeeds", func() string { // n04 refuses VMs until it has checked the shared storage.
		if out, err := h.run(labtest.Command("rollcall"), "vc", "drain", "n02"); err != nil {
			return out
		}
		return ""
	})
	h.awaitSilentVMOn("n04")
	h.must(h.lab.Heal("n04"))

	h.rollcall("vc", "undrain", "n02")
	h.must(h.lab.StopVMD("n04")) // A new rollcall-vmd reports the fence's current counters.
	h.must(h.lab.StartVMD("n03", "n04"))
	h.awaitMigrationPort("n03", "n04")
	c := h.awaitCluster("the VM has a standby host", "quiet", func(c *publish.VirtualCluster) bool {
		return c.Machines[0].Next != "" && c.Machines[0].Stays == "" && c.Machines[0].State == publish.MachineRuns
	})
	if dropped := c.Machines[0].Strange; dropped != 0 {
		t.Errorf("the fence dropped %d of QEMU's announcements", dropped)
	}
	h.must(h.lab.Kill("n04"))
	h.awaitSilentVMOn(c.Machines[0].Next)
}

// TestMoveIsCanceledByTimeout migrates a VM over links that are too slow for the command's timeout, and then over fast
// ones.
func TestMoveIsCanceledByTimeout(t *testing.T) {
	h := startSilentVM(t)
	source := netlab.Namespace(h.lab.Options().Lab, "n02")
	// Only the migration is slowed, so that heartbeats are not delayed.
	for _, command := range []string{
		"qdisc add dev eth0 root handle 1: htb",
		"class add dev eth0 parent 1: classid 1:1 htb rate 100kbit",
		"filter add dev eth0 parent 1: protocol ip u32 match ip dport 7748 0xffff flowid 1:1",
	} {
		h.mustRun("tc", append([]string{"-n", source}, strings.Fields(command)...)...)
	}
	h.expectExit(4, "vc move quiet1 n03 -t 5s", "quiet1: migrating from n02 to n03", "quiet1 stays on n02")
	h.awaitSilentVMOn("n02")
	h.mustRun("tc", "-n", source, "qdisc", "del", "dev", "eth0", "root")
	h.rollcall("vc", "move", "quiet1", "n03")
	h.awaitSilentVMOn("n03")
}
