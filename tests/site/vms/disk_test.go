package vms

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/vm/machine"
	"rollcall/view/publish"
)

// rebootLoader is a boot sector that prints a message to the serial console and reboots the VM.
const rebootLoader = "\x31\xc0\x8e\xd8" + // xor ax,ax; mov ds,ax
	"\xbe\x15\x7c\xba\xf8\x03" + // mov si,text; mov dx,0x3f8
	"\xac\xee\x84\xc0\x75\xfa" + // next: lodsb; out dx,al; test al,al; jnz next
	"\xb0\xfe\xe6\x64\xf4" + // mov al,0xfe; out 0x64,al; hlt
	"no system here\r\n\x00"

// markingService starts rollcalld only if it finds its mark on the disk. Otherwise it writes the mark and reboots. A VM
// therefore needs two starts with a new disk, and one start with a disk that it has used before.
const markingService = `#!/bin/sh
if dd if=/dev/vda skip=9 count=1 | grep -q mine; then exec rollcalld; fi
printf mine | dd of=/dev/vda seek=9
sync
reboot -f
`

// TestDiskPersists checks that a VM boots from its disk, and that the disk keeps its data across a reboot, a stop and a
// power cut.
func TestDiskPersists(t *testing.T) {
	h := startHost(t)
	images, marks := h.images+"/", filepath.Join(t.TempDir(), "marking")
	disk := make([]byte, 1<<20)
	h.must(os.WriteFile(images+"empty.img", disk, 0o644))
	copy(disk, rebootLoader)
	copy(disk[510:], "\x55\xaa")
	h.must(os.WriteFile(images+"disk,1.img", disk, 0o644))
	h.must(os.WriteFile(marks, []byte(markingService), 0o755))
	h.must(kernel(t).Initramfs(t.Context(), images+"marking.img", machine.Files{
		"/bin/rollcalld": labtest.Command("rollcalld"), machine.Service: marks,
	}))
	h.startVMD()
	h.expectRefusal("has no boot loader", "vc", "create", "bare", "--image", "empty.img")
	h.rollcall("vc", "create", "marks", "--image", "empty.img", "--disk", "1G", "--kernel", "vmlinuz", "--initrd", "marking.img", "--memory", "512M")
	h.rollcall("vc", "create", "bare", "--image", "disk,1.img", "--memory", "64M")
	h.awaitCluster("the boot loader's message is reported", "bare", func(c *publish.VirtualCluster) bool {
		return c.Machines[0].State == publish.MachineFailed && strings.Contains(h.outputOf("bare1"), "no system here")
	})
	h.discard("bare", 1)
	c := h.awaitCluster("the VM has found its mark on the disk", "marks", hasViewOf(1))
	if c.Machines[0].Starts != 2 {
		t.Errorf("the VM was started %d times, want 2", c.Machines[0].Starts)
	}
	expectSameDisk := func(after string) {
		t.Helper()
		if c := h.awaitCluster("the VM runs after "+after, "marks", hasViewOf(1)); c.Machines[0].Starts != 1 {
			t.Errorf("after %s, the VM was started %d times, so its disk was new", after, c.Machines[0].Starts)
		}
	}
	h.rollcall("vc", "stop", "marks", "--shutdown", "0")
	h.awaitCluster("the VM has stopped", "marks", func(c *publish.VirtualCluster) bool {
		return c.Machines[0].State == publish.MachineStopped && c.Machines[0].Disk == h.name
	})
	h.rollcall("vc", "start", "marks")
	expectSameDisk("a stop")
	h.must(h.lab.Kill(h.name))
	h.must(h.lab.Boot(h.name))
	h.must(h.lab.WaitForAPI(t.Context(), h.name))
	h.rollcall("wait", h.name, "alive")
	h.startVMD()
	expectSameDisk("a power cut")
	h.discard("marks", 1)
	h.awaitCleanup()
}

// diskFiller is a boot sector that writes to the disk forever, 32 KiB at a time.
const diskFiller = "\x31\xc0\x8e\xd8" + // xor ax,ax; mov ds,ax
	"\xbe\x18\x7c" + // mov si,packet
	"\xb8\x00\x43\xcd\x13" + // next: mov ax,0x4300; int 0x13
	"\x83\x06\x20\x7c\x40\x83\x16\x22\x7c\x00\xeb\xef" + // add word [packet+8],64; adc word [packet+10],0; jmp next
	// packet: 64 sectors from 1000:0000 to LBA 0x800
	"\x10\x00\x40\x00\x00\x00\x00\x10" + "\x00\x08\x00\x00\x00\x00\x00\x00"

// TestFullDiskPausesVM fills the host's file system from inside a VM. It checks that the VM is reported as paused, and
// resumes when there is space again.
func TestFullDiskPausesVM(t *testing.T) {
	t.Run("qemu", func(t *testing.T) { testFullDisk(t, func(h *host) { h.startVMD() }) })
	t.Run("libvirt", func(t *testing.T) { testFullDisk(t, func(h *host) { h.startLibvirt().startVMD() }) })
}

func testFullDisk(t *testing.T, startVMD func(*host)) {
	h := startLabWithoutImages(t, cluster.Options{Nodes: 1, VMHosts: []string{"n01"}})
	disk, vmDir := make([]byte, 1<<20), h.dir+"/vmd"
	copy(disk, diskFiller)
	copy(disk[510:], "\x55\xaa")
	h.must(os.WriteFile(h.images+"/writer.img", disk, 0o644))
	h.must(os.MkdirAll(vmDir, 0o711))
	h.must(unix.Mount("tmpfs", vmDir, "tmpfs", 0, "size=16M,mode=711"))
	t.Cleanup(func() { h.must(unix.Unmount(vmDir, unix.MNT_DETACH)) })
	startVMD(h)
	h.rollcall("vc", "create", "full", "--image", "writer.img", "--disk", "1G", "--memory", "64M")
	h.awaitCluster("the VM is paused by its full disk", "full", func(c *publish.VirtualCluster) bool {
		return c.Machines[0].State == publish.MachinePaused && strings.Contains(c.Machines[0].Why, "no space for its disk")
	})
	h.must(unix.Mount("", vmDir, "", unix.MS_REMOUNT, "size=1G"))
	h.awaitCluster("the VM has resumed", "full", func(c *publish.VirtualCluster) bool {
		return c.Machines[0].State == publish.MachineRuns && c.Machines[0].Starts == 1
	})
	h.discard("full", 1)
	h.awaitCleanup()
}
