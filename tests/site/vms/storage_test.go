package vms

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/view/publish"
)

// TestStorageFaults follows one VM while hosts lack the shared storage, crash, and hang on the storage. The VM must
// keep its data throughout.
func TestStorageFaults(t *testing.T) {
	h := startLab(t, cluster.Options{Nodes: 5, VMHosts: []string{"n03", "n04", "n05"}, Disks: true})
	image, disks := make([]byte, 1<<20), filepath.Join(filepath.Dir(h.images), "disks")
	copy(image, bootCounter)
	copy(image[510:], "\x55\xaa")
	h.must(os.WriteFile(h.images+"/count.img", image, 0o644))
	h.startVMD("n03", "n04", "n05")
	h.rollcall("vc", "create", "db", "--image", "count.img", "--memory", "64M")
	first := h.awaitStart(1)

	unmounted := first.Next
	h.mountFor(unmounted, nil, "mount", "-t", "tmpfs", "none", disks)
	h.must(h.lab.Kill(first.Host))
	hung := h.awaitStart(2).Host
	h.awaitStorageCheck(unmounted, "is not the storage")
	h.mountFor(unmounted, nil, "umount", disks)
	h.awaitStorageCheck(unmounted, "OK")

	// A FUSE file system without a server blocks every access until its device is closed.
	fuse, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
	h.must(err)
	defer fuse.Close()
	h.mountFor(hung, fuse, "mount", "-i", "-c", "-t", "fuse", "-o", "fd=3,rootmode=40000,user_id=0,group_id=0,allow_other", "none", disks)
	h.must(syscall.Kill(h.pidIn(hung, "vmd/db1.1/process"), syscall.SIGSTOP)) // QEMU no longer answers either.
	h.rollcall("vc", "stop", "db", "--shutdown", "0")
	h.awaitCluster("the VM has stopped", "db", func(c *publish.VirtualCluster) bool { return c.Machines[0].Host == "" })
	h.rollcall("vc", "drain", unmounted)
	h.rollcall("vc", "start", "db") // The VM goes to the hung host, unless that host has already noticed the hang.
	h.rollcall("vc", "undrain", unmounted)
	if m := h.awaitStart(3); m.Host == hung {
		t.Errorf("the VM runs on %s, whose storage hangs", hung)
	}
	h.awaitStorageCheck(hung, "does not answer")
	h.expectRefusal("cannot use the shared storage", "vc", "create", "more", "--image", "count.img", "--memory", "64M", "--hosts", hung)
	h.rollcall("vc", "create", "web", "--kernel", "vmlinuz", "--initrd", "node.img", "--memory", "256M", "--hosts", hung)
	h.awaitCluster("a VM without a disk runs on the host whose storage hangs", "web", func(c *publish.VirtualCluster) bool {
		return c.Machines[0].State == publish.MachineRuns
	})
	h.rollcall("vc", "delete", "web")

	h.rollcall("vc", "stop", "db")
	h.awaitCluster("the VM has stopped", "db", func(c *publish.VirtualCluster) bool { return c.Machines[0].Host == "" })
	disk, err := filepath.Glob(disks + "/*/db1.*.qcow2")
	if err != nil || len(disk) != 1 {
		t.Fatalf("the VM's disks are %v, %v", disk, err)
	}
	h.must(os.Rename(disk[0], disks+"/saved"))
	h.rollcall("vc", "start", "db")
	h.awaitCluster("the VM waits for its disk", "db", func(c *publish.VirtualCluster) bool {
		return strings.Contains(c.Machines[0].Why, "is missing")
	})
	h.must(os.Rename(disks+"/saved", disk[0]))
	h.awaitStart(4)
}

// awaitStart waits until db1 has counted the given number of starts. For the first, it also waits for a standby.
func (h *host) awaitStart(count int) publish.VirtualMachine {
	h.Helper()
	want := fmt.Sprintf("boot %d", count)
	return h.awaitCluster("the VM prints "+want, "db", func(c *publish.VirtualCluster) bool {
		m := c.Machines[0]
		return m.State == publish.MachineRuns && strings.Contains(h.outputOf("db1"), want) && (count > 1 || m.Next != "")
	}).Machines[0]
}

// pidIn returns the process ID in a JSON file below a node's directory.
func (h *host) pidIn(name, file string) int {
	h.Helper()
	n, err := h.lab.Node(name)
	h.must(err)
	text, err := os.ReadFile(filepath.Join(n.Dir, file))
	h.must(err)
	var process struct{ PID int }
	if err := json.Unmarshal(text, &process); err != nil || process.PID <= 0 {
		h.Fatalf("%s of %s contains %s: %v", file, name, text, err)
	}
	return process.PID
}

// mountFor runs a command in the mount namespace of a node's rollcall-vmd. file, if not nil, becomes descriptor 3.
func (h *host) mountFor(name string, file *os.File, command ...string) {
	h.Helper()
	target := strconv.Itoa(h.pidIn(name, "vmd.pid"))
	c := exec.CommandContext(h.Context(), "nsenter", append([]string{"--mount", "--target", target}, command...)...)
	c.ExtraFiles = []*os.File{file}
	if out, err := c.CombinedOutput(); err != nil {
		h.Fatalf("%s: %s: %v: %s", name, strings.Join(command, " "), err, out)
	}
}

// awaitStorageCheck waits until the output of "rollcall check" on a node contains want.
func (h *host) awaitStorageCheck(name, want string) {
	h.Helper()
	n, err := h.lab.Node(name)
	h.must(err)
	h.poll("the check on "+name+" prints "+want, func() string {
		if out, _ := h.run(labtest.Command("rollcall"), "--socket", n.Dir+"/rollcall.sock", "check"); !strings.Contains(out, want) {
			return "the output is " + out
		}
		return ""
	})
}

// TestLocalLocksAreFound gives each host its own FUSE mount of one directory, so that the hosts share files but not
// locks. Both hosts must refuse that storage, and accept it again once their locks cross hosts.
func TestLocalLocksAreFound(t *testing.T) {
	hosts := []string{"n02", "n03"}
	h := startLabWithoutImages(t, cluster.Options{Nodes: 3, VMHosts: hosts, Disks: true})
	disks := filepath.Join(filepath.Dir(h.images), "disks")
	h.startVMD(hosts...)
	for _, name := range hosts {
		h.awaitStorageCheck(name, "OK")
	}
	for _, name := range hosts {
		h.mountFor(name, nil, "bindfs", "-o", "attr_timeout=0,entry_timeout=0,negative_timeout=0", disks, disks)
	}
	for _, name := range hosts {
		h.awaitStorageCheck(name, "do not reach other hosts")
	}
	for _, name := range hosts {
		h.mountFor(name, nil, "umount", "--lazy", disks)
	}
	for _, name := range hosts {
		h.awaitStorageCheck(name, "OK")
	}
}
