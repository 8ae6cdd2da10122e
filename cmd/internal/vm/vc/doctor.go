package vc

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/cli/doctor"
	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/vm/hypervisor"
	"rollcall/cmd/internal/vm/vmhost"
	"rollcall/dataplane/kernel"
)

// checkVMHost checks that this host can run VMs. The daemon runs regardless, so no finding is a failure.
func checkVMHost(c *config.Config) (found []doctor.Result) {
	if !c.VirtualHost() {
		return nil
	}
	v := &c.Virtual
	dir := cmp.Or(v.Dir, config.VirtualDir)
	for _, f := range []doctor.Result{
		checkBridge(v.Bridge), checkPrograms(v.Driver), checkVMDir(dir), checkLabel(dir, v.Driver), checkImages(v.Images),
		checkSharedDisks(v.Disks), checkLockTest(dir, v.Disks),
	} {
		if f.Verdict != "" {
			found = append(found, f)
		}
	}
	if found == nil {
		found = []doctor.Result{doctor.OK("machines", "bridge "+v.Bridge+" and driver "+v.Driver+" are ready")}
	}
	return append(found, checkMigrationPort(c)...)
}

// checkFence checks that the data plane that the daemon will use allows this host to run VMs.
func checkFence(c *config.Config, kernelPlane bool) []doctor.Result {
	if err := vmhost.CheckFence(c, kernelPlane); err != nil {
		problem, remedy, _ := strings.Cut(err.Error(), ": ")
		return []doctor.Result{doctor.Note("machines", problem, remedy)}
	}
	return nil
}

// checkVMDir checks that rollcall-vmd accepts the directory for VMs, and that no user can get in its way there.
func checkVMDir(dir string) (none doctor.Result) {
	if err := cmp.Or(vmhost.CheckDir(dir), vmhost.CheckSearchable(dir)); err != nil {
		problem, remedy, _ := strings.Cut(err.Error(), ": ")
		return doctor.Note("machines", problem, remedy)
	}
	if info, err := os.Stat(dir); err == nil && info.Mode()&0o044 != 0 {
		return doctor.Note("machines", "other users can open "+dir+", and keep rollcall-vmd from starting by locking it",
			"if only Rollcall uses the directory, run: chmod 711 "+dir)
	}
	return none
}

// checkBridge checks the bridge to which VMs are connected.
func checkBridge(name string) (none doctor.Result) {
	if _, err := net.InterfaceByName(name); err != nil {
		return doctor.Note("machines", "bridge "+name+" does not exist, so VMs cannot start here",
			"run: ip link add "+name+" up type bridge, then add the interface of the VMs' network to it")
	}
	device, err := kernel.InspectDevice(name)
	if err != nil {
		return doctor.Note("machines", err.Error(), "")
	}
	if _, err := os.Stat(filepath.Join("/sys/class/net", name, "bridge")); err != nil {
		return doctor.Note("machines", name+" is not a bridge, so VMs cannot start here", "correct bridge in the [virtual] table")
	}
	if !device.Up {
		return doctor.Note("machines", "bridge "+name+" is down", "run: ip link set "+name+" up")
	}
	if delay := learningTime(name); delay > 0 {
		return doctor.Note("machines",
			fmt.Sprintf("bridge %s runs the spanning tree protocol, so a VM has no network for %v after it starts", name, delay),
			"if you do not need that protocol, run: ip link set "+name+" type bridge stp_state 0")
	}
	return none
}

// learningTime returns how long a bridge blocks traffic on a new port.
func learningTime(bridge string) time.Duration {
	number := func(file string) int {
		text, _ := os.ReadFile(filepath.Join("/sys/class/net", bridge, "bridge", file))
		n, _ := strconv.Atoi(strings.TrimSpace(string(text)))
		return n
	}
	if number("stp_state") == 0 {
		return 0
	}
	// The port spends one forward delay listening and one learning.
	return 2 * time.Duration(number("forward_delay")) * 10 * time.Millisecond
}

// checkPrograms checks that QEMU and qemu-img are installed.
func checkPrograms(driver string) (none doctor.Result) {
	_, err := hypervisor.Program()
	if driver == config.DriverLibvirt {
		err = nil // libvirt finds QEMU by itself.
	}
	if err == nil {
		_, err = exec.LookPath("qemu-img")
	}
	if err != nil {
		return doctor.Note("machines", err.Error(), "install qemu-system-x86 and qemu-utils on Debian, or qemu-kvm and qemu-img on RHEL")
	}
	return none
}

// checkLabel checks that SELinux lets libvirt's processes access the files of VMs.
func checkLabel(dir, driver string) (none doctor.Result) {
	enforces, _ := os.ReadFile("/sys/fs/selinux/enforce")
	if driver != config.DriverLibvirt || strings.TrimSpace(string(enforces)) != "1" {
		return none
	}
	label := make([]byte, 256)
	n, _ := unix.Getxattr(dir, "security.selinux", label)
	return judgeLabel(dir, string(label[:max(0, n)]))
}

// judgeLabel requires the SELinux type that both QEMU and libvirt's log daemon may write to.
func judgeLabel(dir, label string) (none doctor.Result) {
	const writable = "svirt_image_t"
	if strings.Contains(label, ":"+writable+":") {
		return none
	}
	return doctor.Note("machines",
		fmt.Sprintf("SELinux denies libvirt's VMs access to %s, which has the label %q", dir, strings.TrimRight(label, "\x00")),
		fmt.Sprintf("run: semanage fcontext -a -t %s '%s(/.*)?' && restorecon -R %s", writable, dir, dir))
}
