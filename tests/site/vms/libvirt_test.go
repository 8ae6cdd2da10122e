package vms

import (
	"bytes"
	"context"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"rollcall/view/publish"
)

// places gives a command libvirt's places below the folder that is its first argument, and libvirt's user, whom a
// package makes that wants systemd.
const places = `#!/bin/sh -e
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

// daemons runs libvirt, and restarts it at each line of input. At the end of that its machines end, too. Bash takes
// note of orphans that end, and libvirt waits for that.
const daemons = `#!/bin/bash -e
virtlogd --daemon --pid-file /run/libvirt/virtlogd.pid
while
	libvirtd --pid-file /run/libvirt/libvirtd.pid & daemon=$!
	read -r
do
	kill $daemon
	wait $daemon
done
`

// settings have libvirt want nothing of a host without systemd.
const settings = `user = "root"
group = "root"
security_driver = "none"
cgroup_controllers = []
namespaces = []
`

// libvirt is that of a host.
type libvirt struct {
	*host
	in      []string             // arguments of unshare, for a command that finds it
	restart func() (back func()) // which waits until it answers again
}

func (h *host) beginLibvirt() *libvirt {
	h.Helper()
	at := h.dir + "/libvirt"
	h.beginHands()() // which makes the bridge
	h.must(os.MkdirAll(at+"/etc/libvirt", 0o755))
	h.must(os.WriteFile(at+"/etc/libvirt/qemu.conf", []byte(settings), 0o644))
	h.must(os.WriteFile(at+"/places", []byte(places), 0o755))
	h.must(os.WriteFile(at+"/daemons", []byte(daemons), 0o755))
	for list, line := range map[string]string{"passwd": "libvirt-qemu:x:64055:64055::/:/bin/false\n", "group": "libvirt-qemu:x:64055:\n"} {
		text, err := os.ReadFile("/etc/" + list)
		h.must(err)
		h.must(os.WriteFile(at+"/"+list, append(text, line...), 0o644))
	}
	c := h.command(context.Background(), "unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", at+"/places", at, at+"/daemons")
	orders, err := c.StdinPipe()
	h.must(err)
	var said bytes.Buffer
	c.Stdout, c.Stderr = &said, &said
	h.must(h.Start(h.name, c))
	h.Cleanup(func() {
		orders.Close()
		if err := c.Wait(); h.Failed() {
			h.Logf("libvirt of %s: %v\n%s", h.name, err, said.String())
		}
	})
	l := &libvirt{host: h, in: []string{"--mount", at + "/places", at}}
	daemon := func() string {
		noted, _ := os.ReadFile(at + "/run/libvirt/libvirtd.pid")
		return string(noted)
	}
	l.restart = func() (back func()) {
		before := daemon()
		_, err := io.WriteString(orders, "\n")
		h.must(err)
		return func() {
			h.Helper()
			h.until("libvirt is back", func() string {
				if now := daemon(); now == "" || now == before {
					return "process " + now
				}
				if said, err := l.run("unshare", l.virshBy("list")...); err != nil {
					return said
				}
				return ""
			})
		}
	}
	return l
}

// virshBy are the arguments of unshare by which virsh finds libvirt.
func (l *libvirt) virshBy(args ...string) []string {
	return slices.Concat(l.in, []string{"virsh", "--quiet"}, args)
}

func (l *libvirt) virsh(args ...string) string {
	l.Helper()
	return l.does("unshare", l.virshBy(args...)...)
}

func (l *libvirt) beginHands() (end func()) {
	l.Helper()
	return l.beginBy("unshare", slices.Concat(l.in, []string{built + "/rollcall-vmd", "--config", l.host.dir + "/rollcall.toml"})...)
}

// pause has somebody pause the first machine of a virtual cluster for a moment, and gives what was told meanwhile.
func (l *libvirt) pause(name string) *publish.VirtualCluster {
	l.Helper()
	in := func(state publish.MachineState) func(*publish.VirtualCluster) bool {
		return func(c *publish.VirtualCluster) bool { return c.Machines[0].State == state }
	}
	l.virsh("suspend", name+"1")
	c := l.awaits("it is paused", name, in(publish.MachinePaused))
	l.virsh("resume", name+"1")
	l.awaits("it runs", name, in(publish.MachineRuns))
	return c
}

// TestLibvirt has libvirt run a machine, which goes on while libvirt and rollcall-vmd are restarted, and comes back
// when somebody ends it.
func TestLibvirt(t *testing.T) {
	l := stand(t).beginLibvirt()
	text, err := os.ReadFile(l.host.dir + "/rollcall.toml")
	l.must(err)
	text = bytes.Replace(text, []byte("[virtual]\n"), []byte("[virtual]\ndriver = \"libvirt\"\n"), 1)
	l.must(os.WriteFile(l.host.dir+"/rollcall.toml", text, 0o644))
	endHands := l.beginHands()
	l.rollcall("vc", "create", "mpi", "--kernel", "vmlinuz", "--initrd", "node.img", "--memory", "512M")
	l.awaits("the machine's own daemon has a view", "mpi", agree(1))
	if c := l.pause("mpi"); c.Machines[0].Strange == 0 {
		t.Errorf("the machine was not kept from using another's address: %+v", c)
	}
	first := l.awaits("its daemon goes on", "mpi", agree(1))
	id := l.virsh("domid", "mpi1")
	l.types("mpi1", "hello")

	endHands()
	back := l.restart()
	l.beginHands()
	back()
	l.pause("mpi") // which is known of a machine that is looked after again
	now := l.awaits("the machine goes on", "mpi", agree(1))
	if is := l.virsh("domid", "mpi1"); is != id || now.Views[0].Epoch != first.Views[0].Epoch {
		t.Errorf("the machine is another one: domain %s, was %s; %+v, was %+v", is, id, now, first)
	}

	l.virsh("destroy", "mpi1")
	l.awaits("it is started again", "mpi", func(c *publish.VirtualCluster) bool {
		return c.Machines[0].State == publish.MachineRuns && c.Machines[0].Starts > 1
	})
	if is := l.virsh("domid", "mpi1"); is == id {
		t.Errorf("it is domain %s still", is)
	}
	l.rollcall("vc", "delete", "mpi")
	l.gone()
	if left := l.virsh("list", "--all", "--name"); strings.TrimSpace(left) != "" {
		t.Errorf("libvirt still has %s", left)
	}
}
