package vms

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"rollcall/tests/vm/machine"
	"rollcall/view/publish"
)

// loader is the first sector of a disk. It says so to the console, and restarts the machine.
const loader = "\x31\xc0\x8e\xd8" + // xor ax,ax; mov ds,ax
	"\xbe\x15\x7c\xba\xf8\x03" + // mov si,words; mov dx,0x3f8
	"\xac\xee\x84\xc0\x75\xfa" + // next: lodsb; out dx,al; test al,al; jnz next
	"\xb0\xfe\xe6\x64\xf4" + // mov al,0xfe; out 0x64,al; hlt
	"no system here\r\n\x00"

// marking is a service that expects to find on its disk what it wrote there before the machine restarted.
const marking = `#!/bin/sh
if dd if=/dev/vda skip=9 count=1 | grep -q mine; then exec rollcalld; fi
printf mine | dd of=/dev/vda seek=9
sync
reboot -f
`

// TestDisk has machines boot from their disk, and find on it what they wrote: when they restart, after they were
// stopped, and after a power cut.
func TestDisk(t *testing.T) {
	h := stand(t)
	images, marks := h.images+"/", filepath.Join(t.TempDir(), "marking")
	disk := make([]byte, 1<<20)
	h.must(os.WriteFile(images+"empty.img", disk, 0o644))
	copy(disk, loader)
	copy(disk[510:], "\x55\xaa")
	h.must(os.WriteFile(images+"disk,1.img", disk, 0o644))
	h.must(os.WriteFile(marks, []byte(marking), 0o755))
	h.must(kernel(t).Initramfs(t.Context(), images+"marking.img", machine.Files{
		"/bin/rollcalld": built + "/rollcalld", machine.Service: marks,
	}))
	h.beginHands()
	h.refuses("has no boot loader", "vc", "create", "bare", "--image", "empty.img")
	h.rollcall("vc", "create", "marks", "--image", "empty.img", "--disk", "1G", "--kernel", "vmlinuz", "--initrd", "marking.img", "--memory", "512M")
	h.rollcall("vc", "create", "bare", "--image", "disk,1.img", "--memory", "64M")
	h.awaits("the boot loader's words", "bare", func(c *publish.VirtualCluster) bool {
		return c.Machines[0].State == publish.MachineFailed && strings.Contains(c.Machines[0].Why, "no system here")
	})
	h.rollcall("vc", "delete", "bare")
	c := h.awaits("the machine found its disk again", "marks", agree(1))
	if c.Machines[0].Starts != 2 {
		t.Errorf("it was started %d times", c.Machines[0].Starts)
	}
	goesOn := func(after string) {
		t.Helper()
		if c := h.awaits("it runs after "+after, "marks", agree(1)); c.Machines[0].Starts != 1 {
			t.Errorf("after %s it was started %d times: its disk was new", after, c.Machines[0].Starts)
		}
	}
	h.rollcall("vc", "stop", "marks")
	h.awaits("it has ended", "marks", func(c *publish.VirtualCluster) bool {
		return c.Machines[0].State == publish.MachineStopped && c.Machines[0].Disk == h.name
	})
	h.rollcall("vc", "start", "marks")
	goesOn("it was stopped")
	h.must(h.lab.Kill(h.name))
	h.must(h.lab.Boot(h.name))
	h.must(h.lab.WaitForAPI(t.Context(), h.name))
	h.rollcall("wait", h.name, "alive")
	h.beginHands()
	goesOn("a power cut")
	h.rollcall("vc", "delete", "marks")
	h.gone()
}

// writer is the first sector of a disk. It writes to the disk for ever, 32 KiB after another.
const writer = "\x31\xc0\x8e\xd8" + // xor ax,ax; mov ds,ax
	"\xbe\x18\x7c" + // mov si,where
	"\xb8\x00\x43\xcd\x13" + // next: mov ax,0x4300; int 0x13
	"\x83\x06\x20\x7c\x40\x83\x16\x22\x7c\x00\xeb\xef" + // add word [where+8],64; adc word [where+10],0; jmp next
	"\x10\x00\x40\x00\x00\x00\x00\x10" + "\x00\x08\x00\x00\x00\x00\x00\x00" // where: 64 sectors from 0:0x1000 to 0x800

// TestFullDisk has a machine write until its host has no room for its disk. It says so, and goes on when there is room.
func TestFullDisk(t *testing.T) {
	h := stand(t)
	disk, machines := make([]byte, 1<<20), h.dir+"/vmd"
	copy(disk, writer)
	copy(disk[510:], "\x55\xaa")
	h.must(os.WriteFile(h.images+"/writer.img", disk, 0o644))
	h.must(os.MkdirAll(machines, 0o711))
	h.must(unix.Mount("tmpfs", machines, "tmpfs", 0, "size=16M,mode=711"))
	t.Cleanup(func() { h.must(unix.Unmount(machines, unix.MNT_DETACH)) })
	h.beginHands()
	h.rollcall("vc", "create", "full", "--image", "writer.img", "--disk", "1G", "--memory", "64M")
	h.awaits("it stands still, and says why", "full", func(c *publish.VirtualCluster) bool {
		return c.Machines[0].State == publish.MachinePaused && strings.Contains(c.Machines[0].Why, "no space for its disk")
	})
	h.must(unix.Mount("", machines, "", unix.MS_REMOUNT, "size=1G"))
	h.awaits("it goes on", "full", func(c *publish.VirtualCluster) bool {
		return c.Machines[0].State == publish.MachineRuns && c.Machines[0].Starts == 1
	})
	h.rollcall("vc", "delete", "full")
	h.gone()
}
