package vms

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"rollcall/tests/lab/labtest"
	"rollcall/view/publish"
)

// mountScript runs a command with private copies of libvirt's directories, which are kept below its first argument. It
// also mounts user and group files that contain libvirt's user, because the package that creates that user requires
// systemd.
const mountScript = `#!/bin/sh -e
at=$1; shift
for place in /etc/libvirt /run/libvirt /var/lib/libvirt /var/cache/libvirt /var/log/libvirt; do
	mkdir -p $place $at$place
	mount --bind $at$place $place
done
for list in passwd group; do
	mount --bind $at/$list /etc/$list
done
exec "$@"
`

// daemonScript runs libvirtd. Each line of input stops it, and the next line starts it again. At EOF the PID namespace
// ends, which also kills the VMs. As PID 1, bash reaps the QEMU processes that exit, which libvirt waits for.
const daemonScript = `#!/bin/bash -e
virtlogd --daemon --pid-file /run/libvirt/virtlogd.pid
while
	libvirtd --pid-file /run/libvirt/libvirtd.pid & daemon=$!
	read -r
do
	kill $daemon
	wait $daemon
	read -r || exit 0
done
`

// qemuConf disables the libvirt features that do not work on a host without systemd.
const qemuConf = `user = "root"
group = "root"
security_driver = "none"
cgroup_controllers = []
namespaces = []
`

// libvirt is a host that runs a private libvirt daemon.
type libvirt struct {
	*host
	// unshareArgs are the arguments with which unshare runs a command that can reach this libvirt.
	unshareArgs []string
	root        string    // root contains the private copies of libvirt's directories.
	script      io.Writer // script is the input of daemonScript.
}

func (h *host) startLibvirt() *libvirt {
	h.Helper()
	root := h.dir + "/libvirt"
	h.startVMD()() // Starting rollcall-vmd once creates the bridge.
	h.must(os.MkdirAll(root+"/etc/libvirt", 0o755))
	h.must(os.WriteFile(root+"/etc/libvirt/qemu.conf", []byte(qemuConf), 0o644))
	h.must(os.WriteFile(root+"/places", []byte(mountScript), 0o755))
	h.must(os.WriteFile(root+"/daemons", []byte(daemonScript), 0o755))
	for list, line := range map[string]string{"passwd": "libvirt-qemu:x:64055:64055::/:/bin/false\n", "group": "libvirt-qemu:x:64055:\n"} {
		text, err := os.ReadFile("/etc/" + list)
		h.must(err)
		h.must(os.WriteFile(root+"/"+list, append(text, line...), 0o644))
	}
	c := h.command(context.Background(), "unshare", "--mount", "--pid", "--fork",
		"--kill-child", "--mount-proc", root+"/places", root, root+"/daemons")
	stdin, err := c.StdinPipe()
	h.must(err)
	var output bytes.Buffer
	c.Stdout, c.Stderr = &output, &output
	h.must(h.Start(h.name, c))
	h.Cleanup(func() {
		stdin.Close()
		if err := c.Wait(); h.Failed() {
			h.Logf("libvirt of %s: %v\n%s", h.name, err, output.String())
		}
	})
	l := &libvirt{host: h, unshareArgs: []string{"--mount", root + "/places", root}, root: root, script: stdin}
	l.editConfig("[virtual]\n", "[virtual]\ndriver = \"libvirt\"\n")
	l.awaitDaemon()
	return l
}

// editConfig replaces text in the host's configuration file.
func (l *libvirt) editConfig(from, to string) {
	l.Helper()
	text, err := os.ReadFile(l.dir + "/rollcall.toml")
	l.must(err)
	if !bytes.Contains(text, []byte(from)) {
		l.Fatalf("the configuration lacks %q:\n%s", from, text)
	}
	l.must(os.WriteFile(l.dir+"/rollcall.toml", bytes.Replace(text, []byte(from), []byte(to), 1), 0o644))
}

// stopDaemon stops libvirtd, and waits until it has exited. The VMs keep running.
func (l *libvirt) stopDaemon() {
	l.Helper()
	_, err := io.WriteString(l.script, "\n")
	l.must(err)
	l.poll("libvirtd has exited", func() string {
		pid, _ := os.ReadFile(l.root + "/run/libvirt/libvirtd.pid")
		return string(pid)
	})
}

// startDaemon starts libvirtd after stopDaemon. It does not wait for the daemon.
func (l *libvirt) startDaemon() {
	l.Helper()
	_, err := io.WriteString(l.script, "\n")
	l.must(err)
}

func (l *libvirt) awaitDaemon() {
	l.Helper()
	l.poll("libvirtd answers", func() string {
		if output, err := l.run("unshare", l.virshArgs("list")...); err != nil {
			return fmt.Sprint(err, output)
		}
		return ""
	})
}

// virshArgs returns the arguments with which unshare runs virsh against this libvirt.
func (l *libvirt) virshArgs(args ...string) []string {
	return slices.Concat(l.unshareArgs, []string{"virsh", "--quiet"}, args)
}

func (l *libvirt) virsh(args ...string) string {
	l.Helper()
	return l.mustRun("unshare", l.virshArgs(args...)...)
}

func (l *libvirt) startVMD() (end func()) {
	l.Helper()
	vmd := []string{labtest.Command("rollcall-vmd"), "--config", l.host.dir + "/rollcall.toml"}
	return l.startProcess("unshare", slices.Concat(l.unshareArgs, vmd)...)
}

// pause suspends and resumes the first VM of a virtual cluster with virsh, and returns the cluster's status during the
// pause.
func (l *libvirt) pause(name string) *publish.VirtualCluster {
	l.Helper()
	in := func(state publish.MachineState) func(*publish.VirtualCluster) bool {
		return func(c *publish.VirtualCluster) bool { return c.Machines[0].State == state }
	}
	l.virsh("suspend", name+"1")
	c := l.awaitCluster("the VM is paused", name, in(publish.MachinePaused))
	l.virsh("resume", name+"1")
	l.awaitCluster("the VM is running", name, in(publish.MachineRuns))
	return c
}

// TestLibvirt checks that a VM under libvirt survives restarts of libvirt and rollcall-vmd, and is restarted after
// virsh destroy.
func TestLibvirt(t *testing.T) {
	l := startHost(t).startLibvirt()
	stopVMD := l.startVMD()
	l.rollcall("vc", "create", "mpi", "--kernel", "vmlinuz", "--initrd", "node.img", "--memory", "512M")
	l.awaitCluster("the VM's own daemon has a view", "mpi", hasViewOf(1))
	if c := l.pause("mpi"); c.Machines[0].Strange == 0 {
		t.Errorf("the fence dropped no spoofed frames: %+v", c)
	}
	first := l.awaitCluster("the VM's daemon answers after the pause", "mpi", hasViewOf(1))
	id := l.virsh("domid", "mpi1")
	l.typeLine("mpi1", "hello")

	stopVMD()
	l.stopDaemon()
	l.startVMD()
	l.startDaemon()
	l.awaitDaemon()
	l.pause("mpi") // Pauses must also be detected for an adopted VM.
	now := l.awaitCluster("the VM's daemon answers after the restarts", "mpi", hasViewOf(1))
	if current := l.virsh("domid", "mpi1"); current != id || now.Views[0].Epoch != first.Views[0].Epoch {
		t.Errorf("the VM was restarted: domain %s, previously %s; %+v, previously %+v", current, id, now, first)
	}

	l.virsh("destroy", "mpi1")
	l.awaitCluster("the VM is restarted", "mpi", func(c *publish.VirtualCluster) bool {
		return c.Machines[0].State == publish.MachineRuns && c.Machines[0].Starts > 1
	})
	if current := l.virsh("domid", "mpi1"); current == id {
		t.Errorf("the domain ID is still %s", current)
	}
	l.rollcall("vc", "delete", "mpi")

	l.createShutdownGuests()
	l.rollcall("vc", "stop", "polite")
	if l.awaitCluster("it has shut down", "polite", isReleased); !l.hasShutDown() {
		t.Error("the guest was powered off")
	}
	l.discard("polite,deaf", 2)
	l.awaitCleanup()
	if left := l.virsh("list", "--all", "--name"); strings.TrimSpace(left) != "" {
		t.Errorf("libvirt still has %s", left)
	}
}
