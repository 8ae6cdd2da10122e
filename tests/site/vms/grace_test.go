package vms

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/netlab"
	"rollcall/view/publish"
)

// bootCounter is a boot sector that counts its boots in the second sector of the disk, and prints "boot N". The
// number therefore shows which disk a guest has, and whether it was rebooted. It obeys the power button. It
// repeats its text at every timer tick, because a console misses what a guest prints just as it is opened.
const bootCounter = countBoot + "\xba\x02\x06\xb8\x00\x01\xef\xba\x00\x06" + // enable the power button, as acpiGuest does
	"\xfb\xf4\xed\xf6\xc4\x01\x74\xd6" + // sti; hlt; in ax,dx; test ah,PWRBTN; jz print again
	"\xba\x04\x06\xb8\x00\x20\xef\xf4" // power off

// countBoot is the first part of bootCounter.
const countBoot = "\x31\xc0\x8e\xd8\x8e\xc0" + // xor ax,ax; mov ds,ax; mov es,ax
	"\xb8\x01\x02\xb9\x02\x00\x30\xf6\xbb\x00\x7e\xcd\x13" + // int 0x13: read sector 2 to 0x7e00
	"\xfe\x06\x00\x7e" + // inc byte [0x7e00]
	"\xb8\x01\x03\xcd\x13" + // int 0x13: write it back
	"\xfa\xa0\x00\x7e\x00\x06\x38\x7c" + // cli; mov al,[0x7e00]; add [digit],al
	"\xbe\x33\x7c\xba\xf8\x03" + // mov si,text; mov dx,0x3f8
	"\xac\xee\x84\xc0\x75\xfa" + // next: lodsb; out dx,al; test al,al; jnz next
	"\xeb\x0a\x90" + // jmp past the text; nop
	"boot 0\r\n\x00"

// TestLocalDiskSurvivesOutages follows a disposable VM through a short outage of its host, a long outage under
// announced maintenance, a restart elsewhere, and the restore and expiry of retained disks. The cluster has several
// groups, because a host then rejoins one epoch before it gets its VMs back.
func TestLocalDiskSurvivesOutages(t *testing.T) {
	const home, other = "n06", "n03"
	const grace = 15 * time.Second // This leaves a busy host enough time to end the short outage.
	h := startLabWithoutImages(t, cluster.Options{
		Groups: 2, PerGroup: 3, VMHosts: []string{other, home}, Extra: fmt.Sprintf("grace_period = %q\n", grace),
	})
	image := make([]byte, 1<<20)
	copy(image, bootCounter)
	copy(image[510:], "\x55\xaa")
	h.must(os.WriteFile(h.images+"/counter.img", image, 0o644))
	h.startVMD(home, other)
	h.rollcall("vc", "drain", other)
	h.rollcall("vc", "create", "db", "--image", "counter.img", "--memory", "64M", "--wait-for-host", "1s")
	h.rollcall("vc", "undrain", other)
	h.awaitBoot("the first start", home, 1)
	h.rollcall("vc", "stop", "db")
	h.awaitCluster("it has stopped", "db", func(c *publish.VirtualCluster) bool { return c.Machines[0].Host == "" })
	h.rollcall("vc", "start", "db")
	h.awaitBoot("the second start", home, 2)

	t.Log("a short outage")
	h.must(h.lab.Cut(netlab.Closed, home))
	h.awaitWait(publish.WaitGracePeriod)
	h.must(h.lab.Heal(home))
	h.awaitBoot("a short outage", home, 2)

	t.Log("an outage under maintenance, longer than the grace period")
	h.rollcall("expect", "outage", home, "--for", "1h", "--reason", "switch upgrade")
	h.must(h.lab.Cut(netlab.Closed, home))
	h.awaitWait(publish.WaitMaintenance)
	time.Sleep(grace + time.Second)
	h.awaitWait(publish.WaitMaintenance)
	t.Log("\n" + h.rollcall("vc", "show", "db"))

	t.Log("the maintenance ends, and then the grace period")
	cleared := time.Now()
	h.rollcall("expect", "clear", "--outage", home)
	if m := h.awaitBoot("the grace period", other, 1); m.Since.Sub(cleared) < grace {
		t.Errorf("the VM started without its disk %v after the maintenance", m.Since.Sub(cleared))
	}
	h.must(h.lab.Heal(home))
	old := h.awaitRetained(home)[0]
	t.Log("\n" + h.rollcall("vc", "disks", "-o", "wide"))

	t.Log("restore the old disk, and then the one that it replaced")
	h.expectRefusal("no retained disk", "vc", "disks", "restore", "db1.00000000")
	h.rollcall("vc", "disks", "restore", old.Name)
	h.awaitBoot("a restore", home, 3)
	h.rollcall("vc", "disks", "restore", h.awaitRetained(other)[0].Name)
	h.awaitBoot("the second restore", other, 2)
	h.rollcall("vc", "disks", "delete", h.awaitRetained(home)[0].Name)
	h.awaitRetained()

	t.Log("a retained disk expires, but not during maintenance")
	h.rollcall("vc", "stop", "db")
	h.awaitCluster("it has stopped", "db", func(c *publish.VirtualCluster) bool { return c.Machines[0].Host == "" })
	h.rollcall("vc", "drain", other)
	h.rollcall("vc", "start", "db")
	h.awaitWait(publish.WaitUnavailable)
	h.rollcall("vc", "disks", "abandon", "db")
	h.awaitRetained(other)
	h.rollcall("vc", "disks", "dismiss", "db")
	h.rollcall("expect", "outage", other, "--for", "1h", "--reason", "switch upgrade")
	h.restartVMDWith(other, `retain_disks = "1s"`)
	h.awaitRetained(other)
	time.Sleep(3 * time.Second)
	h.awaitRetained(other)
	h.rollcall("expect", "clear", "--outage", other)
	h.awaitRetained()
}

// awaitBoot waits until db1 runs and has printed its boot count, and checks the host and the count.
func (h *host) awaitBoot(after, host string, count int) publish.VirtualMachine {
	h.Helper()
	m := h.awaitOutput("db", "boot ")
	if m.Host != host || !strings.Contains(h.outputOf("db1"), fmt.Sprintf("boot %d", count)) {
		h.Fatalf("after %s, db1 should be in boot %d on %s: %+v", after, count, host, m)
	}
	return m
}

// awaitWait waits until db1 waits for its host for the given reason.
func (h *host) awaitWait(reason publish.WaitReason) {
	h.Helper()
	h.awaitCluster("db1 waits for "+string(reason), "db", func(c *publish.VirtualCluster) bool {
		return c.Machines[0].State == publish.MachineWaits && c.Machines[0].WaitsFor == reason
	})
}

// awaitRetained waits until all hosts answer and exactly the given ones retain a disk each.
func (h *host) awaitRetained(hosts ...string) []publish.RetainedDisk {
	h.Helper()
	var d publish.DisksDocument
	h.poll(fmt.Sprint("disks are retained on ", hosts), func() string {
		out := h.rollcall("vc", "disks", "-o", "json")
		d = publish.DisksDocument{}
		h.must(json.Unmarshal([]byte(out), &d))
		if len(d.Silent) == 0 && slices.EqualFunc(d.Disks, hosts, func(d publish.RetainedDisk, host string) bool { return d.Host == host }) {
			return ""
		}
		return out
	})
	return d.Disks
}

// restartVMDWith restarts rollcall-vmd on a node with one more line in [virtual].
func (h *host) restartVMDWith(name, line string) {
	h.Helper()
	n, err := h.lab.Node(name)
	h.must(err)
	config, err := os.ReadFile(n.Config())
	h.must(err)
	h.must(os.WriteFile(n.Config(), []byte(strings.Replace(string(config), "[virtual]\n", "[virtual]\n"+line+"\n", 1)), 0o644))
	h.must(h.lab.StopVMD(name))
	h.must(h.lab.StartVMD(name))
}
