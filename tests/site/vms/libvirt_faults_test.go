package vms

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/view/publish"
)

// startLibvirtGuests starts a host with libvirt and the VMs of startShutdownHost. The test runs alone, because
// each new libvirt daemon first probes QEMU, which takes much CPU time.
func startLibvirtGuests(t *testing.T) (l *libvirt, stopVMD func()) {
	h := buildLab(t, cluster.Options{Nodes: 1, VMHosts: []string{"n01"}})
	labtest.Start(t, h.lab)
	l = h.startLibvirt()
	stopVMD = l.startVMD()
	l.createShutdownGuests()
	return l, stopVMD
}

// processesOf returns the IDs of the QEMU processes that this libvirt has started for a VM with a disk.
func (l *libvirt) processesOf(name string) (pids []int) {
	files, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, file := range files {
		if args, _ := os.ReadFile(file); strings.Contains(string(args), "\x00guest="+name+",") && strings.Contains(string(args), l.dir+"/") {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			pids = append(pids, pid)
		}
	}
	return pids
}

// expectCleanStop stops the VM of a virtual cluster, and checks that the host releases it only after its process.
func (l *libvirt) expectCleanStop(name string) {
	l.Helper()
	l.rollcall("vc", "stop", name, "--shutdown", "0")
	l.awaitCluster("the VM is released", name, isReleased)
	if pids := l.processesOf(name + "1"); pids != nil {
		l.Errorf("the host has released the VM, but its processes %v are running", pids)
	}
}

// TestLibvirtForgetsRunningVM damages the status file of a domain. libvirt skips such a file at its start, and leaves
// QEMU running.
func TestLibvirtForgetsRunningVM(t *testing.T) {
	l, _ := startLibvirtGuests(t)
	l.stopDaemon()
	l.must(os.Truncate(l.root+"/run/libvirt/qemu/deaf1.xml", 100))
	l.startDaemon()
	l.awaitDaemon()
	l.expectCleanStop("deaf")
	l.rollcall("vc", "start", "deaf")
	l.awaitOutput("deaf", "boot 2")
}

// TestLibvirtAdoptsVMInRenamedDir checks that a running VM is found although its UUID derives from another path.
func TestLibvirtAdoptsVMInRenamedDir(t *testing.T) {
	l, stopVMD := startLibvirtGuests(t)
	before := l.processesOf("deaf1")
	stopVMD()
	l.must(os.Rename(l.dir+"/vmd", l.dir+"/renamed"))
	l.editConfig(l.dir+"/vmd", l.dir+"/renamed")
	l.startVMD()
	l.awaitVMD()
	if _, err := l.run("sh", "-c", "ip link show $(cat "+l.dir+"/renamed/deaf1.*/device) | grep -w LOWER_UP"); err != nil {
		t.Errorf("the VM has lost its tap device: %v", err)
	}
	if now := l.processesOf("deaf1"); len(now) != 1 || now[0] != before[0] {
		t.Errorf("the VM has the processes %v, previously %v", now, before)
	}
	l.expectCleanStop("deaf")
}

// TestLibvirtVMIsFoundInUnrecordedDir changes dir on a host that has no list of its former directories.
func TestLibvirtVMIsFoundInUnrecordedDir(t *testing.T) {
	l, stopVMD := startLibvirtGuests(t)
	stopVMD()
	l.must(os.Remove(l.lab.Nodes()[0].StateDir() + "/vm-dirs.json"))
	l.editConfig(l.dir+"/vmd", l.dir+"/new")
	l.startVMD()
	l.awaitVMD()
	l.expectCleanStop("deaf")
}

// TestLibvirtDropsVMWithoutEvent lets QEMU die while a restarted libvirt is still connecting to it. libvirt reports the
// domain as running until then, and sends no event afterwards.
func TestLibvirtDropsVMWithoutEvent(t *testing.T) {
	l, _ := startLibvirtGuests(t)
	pid := l.processesOf("deaf1")[0]
	l.stopDaemon()
	l.must(syscall.Kill(pid, syscall.SIGSTOP))
	l.startDaemon()
	l.awaitDaemon()
	l.pause("polite") // This shows that rollcall-vmd has reconnected.
	l.must(syscall.Kill(pid, syscall.SIGKILL))
	l.awaitOutput("deaf", "boot 2")
}

// TestLibvirtIsNotNeededAfterReboot switches a host to the other driver, and lets it boot without libvirt.
func TestLibvirtIsNotNeededAfterReboot(t *testing.T) {
	l, stopVMD := startLibvirtGuests(t)
	stopVMD()
	for _, name := range []string{"polite1", "deaf1"} {
		l.virsh("destroy", name)
		l.mustRun("sh", "-c", "ip link delete $(cat "+l.dir+"/vmd/"+name+".*/device)")
	}
	l.stopDaemon()
	l.editConfig(`driver = "libvirt"`, `driver = "qemu"`)
	l.startVMD()
	l.awaitOutput("deaf", "boot 2")
}

// slowHook logs each start of a domain, and holds it until the file "continue" exists.
const slowHook = `#!/bin/sh
[ "$2" = prepare ] || exit 0
echo "$1" >>/run/libvirt/starts
until [ -e /run/libvirt/continue ]; do sleep 0.1; done
`

// TestLibvirtCanceledStartSparesOtherVMs stops one of two VMs while libvirt is slow to start them.
func TestLibvirtCanceledStartSparesOtherVMs(t *testing.T) {
	l, _ := startLibvirtGuests(t)
	l.expectCleanStop("polite")
	l.expectCleanStop("deaf")
	starts := l.root + "/run/libvirt/starts"
	l.stopDaemon()
	l.must(os.MkdirAll(l.root+"/etc/libvirt/hooks", 0o755))
	l.must(os.WriteFile(l.root+"/etc/libvirt/hooks/qemu", []byte(slowHook), 0o755))
	l.startDaemon()
	l.awaitDaemon()
	l.rollcall("vc", "start", "polite,deaf")
	l.poll("libvirt is starting both VMs", func() string {
		if names, _ := os.ReadFile(starts); len(strings.Fields(string(names))) < 2 {
			return fmt.Sprintf("it is starting %q", names)
		}
		return ""
	})
	l.rollcall("vc", "stop", "polite", "--shutdown", "0")
	time.Sleep(5 * time.Second) // rollcall-vmd cancels an obsolete start after 3 s.
	l.must(os.WriteFile(l.root+"/run/libvirt/continue", nil, 0o644))
	l.awaitOutput("deaf", "boot ")
	if names, _ := os.ReadFile(starts); strings.Count(string(names), "deaf1") != 1 {
		t.Errorf("the other VM was not started exactly once: %q", names)
	}
	l.expectCleanStop("polite")
}

// TestLibvirtGuestRebootsWithoutVMD is TestGuestRebootsWithoutVMD for libvirt.
func TestLibvirtGuestRebootsWithoutVMD(t *testing.T) {
	l, stopVMD := startLibvirtGuests(t)
	stopVMD()
	l.virsh("reset", "deaf1")
	l.poll("the guest has counted its second boot", func() string {
		if strings.Contains(l.diskOf("deaf1"), "\x55\xaa\x02") {
			return ""
		}
		return "it has not"
	})
	l.startVMD()
	l.awaitVMD()
	l.awaitOutput("deaf", "boot 2")
	l.virsh("reset", "deaf1")
	l.awaitCluster("rollcall-vmd has noticed the next reboot", "deaf", func(c *publish.VirtualCluster) bool { return c.Machines[0].Starts == 2 })
}

// TestLibvirtWaitsForLockedDisk checks that libvirt passes on QEMU's refusal of a disk that has another writer.
func TestLibvirtWaitsForLockedDisk(t *testing.T) {
	l, _ := startLibvirtGuests(t)
	l.expectCleanStop("deaf")
	disks, _ := filepath.Glob(l.dir + "/vmd/deaf1.*/disk.qcow2")
	disk, err := os.OpenFile(disks[0], os.O_RDWR, 0)
	l.must(err)
	defer disk.Close()
	const writeLockByte = 101 // A QEMU that may write to a file locks this byte.
	l.must(unix.FcntlFlock(disk.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: writeLockByte, Len: 1}))
	l.rollcall("vc", "start", "deaf")
	l.awaitCluster("the VM waits for the lock", "deaf", func(c *publish.VirtualCluster) bool {
		return c.Machines[0].State == publish.MachineWaits && strings.Contains(c.Machines[0].Why, "still locked")
	})
	l.must(disk.Close())
	l.awaitOutput("deaf", "boot 2")
}

// TestLibvirtShutdownSurvivesRestart asks for a clean shutdown while libvirtd is being restarted.
func TestLibvirtShutdownSurvivesRestart(t *testing.T) {
	l, _ := startLibvirtGuests(t)
	l.stopDaemon()
	l.rollcall("vc", "stop", "polite", "--shutdown", "15s")
	time.Sleep(2 * time.Second)
	l.startDaemon()
	if l.awaitCluster("it is off", "polite", isReleased); !l.hasShutDown() {
		t.Error("the guest was powered off without having been asked to shut down")
	}
}
