package cli

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/hypervisor"
	"rollcall/dataplane"
)

// checkMachines looks at what virtual machines need of this host. The daemon runs without it, so nothing is a failure.
func checkMachines(c *config.Config) (found []finding) {
	if !c.VirtualHost() {
		return nil
	}
	v := &c.Virtual
	for _, f := range []finding{checkBridge(v.Bridge), checkPrograms(v.Driver), checkLabel(v.Dir, v.Driver), checkLocks(v.Disks)} {
		if f.Verdict != "" {
			found = append(found, f)
		}
	}
	if found == nil {
		return []finding{fine("machines", "bridge "+v.Bridge+" and driver "+v.Driver+" are ready")}
	}
	return found
}

// checkBridge looks at where machines are plugged in.
func checkBridge(name string) (none finding) {
	device, err := dataplane.InspectDevice(name)
	if err != nil {
		return finding{"machines", verdictNote, err.Error() + "; no machine starts without a bridge", "run: ip link add " + name + " type bridge"}
	}
	if _, err := os.Stat(filepath.Join("/sys/class/net", name, "bridge")); err != nil {
		return finding{"machines", verdictNote, name + " is no bridge: no machine starts here", "set bridge in [virtual] of the configuration"}
	}
	if !device.Up {
		return finding{"machines", verdictNote, "bridge " + name + " is down", "run: ip link set " + name + " up"}
	}
	if learns := learningTime(name); learns > 0 {
		return finding{"machines", verdictNote,
			fmt.Sprintf("bridge %s speaks the spanning tree protocol: a machine's network passes nothing for %v after its start", name, learns),
			"if nothing needs that, run: ip link set " + name + " type bridge stp_state 0"}
	}
	return none
}

// learningTime is for how long a bridge passes nothing to a port that is new.
func learningTime(bridge string) time.Duration {
	number := func(file string) int {
		text, _ := os.ReadFile(filepath.Join("/sys/class/net", bridge, "bridge", file))
		n, _ := strconv.Atoi(strings.TrimSpace(string(text)))
		return n
	}
	if number("stp_state") == 0 {
		return 0
	}
	return 2 * time.Duration(number("forward_delay")) * 10 * time.Millisecond // listening, then learning
}

// checkPrograms looks for those that run machines.
func checkPrograms(driver string) (none finding) {
	_, err := hypervisor.Program()
	if driver == config.DriverLibvirt {
		err = nil // it knows where its own is
	}
	if err == nil {
		_, err = exec.LookPath("qemu-img")
	}
	if err != nil {
		return finding{"machines", verdictNote, err.Error(), "Debian's packages are qemu-system-x86 and qemu-utils, RHEL's qemu-kvm and qemu-img"}
	}
	return none
}

// checkLabel looks whether SELinux lets libvirt's processes have the files of machines.
func checkLabel(dir, driver string) (none finding) {
	enforces, _ := os.ReadFile("/sys/fs/selinux/enforce")
	if driver != config.DriverLibvirt || strings.TrimSpace(string(enforces)) != "1" {
		return none
	}
	label := make([]byte, 256)
	n, _ := unix.Getxattr(dir, "security.selinux", label)
	return judgeLabel(dir, string(label[:max(0, n)]))
}

// judgeLabel goes by the type of a label: both QEMU and libvirt's log daemon may write to files of this one.
func judgeLabel(dir, label string) (none finding) {
	const writable = "svirt_image_t"
	if strings.Contains(label, ":"+writable+":") {
		return none
	}
	return finding{"machines", verdictNote, fmt.Sprintf("SELinux keeps libvirt's machines from %s, whose label is %q", dir, strings.TrimRight(label, "\x00")),
		fmt.Sprintf("run: semanage fcontext -a -t %s '%s(/.*)?' && restorecon -R %s", writable, dir, dir)}
}

// checkLocks looks whether other hosts see the locks of shared disks.
func checkLocks(disks string) (none finding) {
	if disks == "" {
		return none
	}
	if _, err := os.Stat(disks); err != nil {
		return finding{"machines", verdictNote, "the folder for disks that hosts share: " + err.Error(), "mount it, or correct disks in [virtual] of the configuration"}
	}
	mounts, _ := os.ReadFile("/proc/self/mounts")
	return judgeLocks(disks, string(mounts))
}

// judgeLocks finds the mount of a folder in a list of them, as /proc/self/mounts has it. QEMU's locks are POSIX ones.
func judgeLocks(disks, mounts string) (none finding) {
	at, options := "", ""
	for line := range strings.Lines(mounts) {
		if f := strings.Fields(line); len(f) > 3 {
			if within, err := filepath.Rel(f[1], disks); err == nil && filepath.IsLocal(within) && len(f[1]) >= len(at) {
				at, options = f[1], f[3]
			}
		}
	}
	for _, o := range strings.Split(options, ",") {
		if o == "nolock" || o == "local_lock=all" || o == "local_lock=posix" {
			return finding{"machines", verdictNote, fmt.Sprintf("%s is mounted with %s: two hosts could write to one disk of a machine", at, o), "mount it without that option"}
		}
	}
	return none
}
