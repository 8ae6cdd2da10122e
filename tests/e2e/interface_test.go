package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/link"
	"github.com/vishvananda/netlink"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// TestInterfacesComeLate checks, for both data planes, that a daemon that starts before its interface exists reports
// that, and joins when the interface appears.
func TestInterfacesComeLate(t *testing.T) {
	r := build(t, cluster.Options{Nodes: 3, AttachOf: map[string]string{"n02": "socket"}})
	planes := map[string]string{"n02": "socket", "n03": "kernel"}
	for name := range planes {
		r.ip(name, "link", "set", "eth0", "down")
		r.ip(name, "link", "set", "eth0", "name", "away0")
	}
	r.must(r.Start(r.Names()...))
	for name := range planes {
		n := r.named(name)
		r.eventually(n, "the daemon waits for its interface", func(d *publish.StatusDocument) bool {
			return d.AwaitingCode == "interface" && strings.Contains(d.Awaiting, "eth0") && d.Plane == ""
		})
		r.ip(name, "link", "set", "away0", "name", "eth0")
		r.ip(name, "link", "set", "eth0", "up")
	}
	r.agreed(r.Names()...)
	for name, plane := range planes {
		if d := r.status(name); d.Plane != plane {
			t.Errorf("%s uses the wrong data plane: %s", name, d.Plane)
		}
	}
}

// useTunDevices replaces each node's interface with a tun device, which like IP over InfiniBand has no Ethernet header.
// It forwards packets between the devices.
func (r *rig) useTunDevices() {
	r.Helper()
	ports := map[[4]byte]*os.File{}
	for _, n := range r.Nodes() {
		r.ip(n.Name, "link", "set", "eth0", "down")
		r.ip(n.Name, "link", "set", "eth0", "name", "away0")
		r.ip(n.Name, "address", "flush", "dev", "away0")
		port := &netlink.Tuntap{
			Name: "eth0", Mode: netlink.TUNTAP_MODE_TUN, Queues: 1, Flags: netlink.TUNTAP_MULTI_QUEUE_DEFAULTS,
		}
		if err := r.Network().Inside(n.Name, func() error { return netlink.LinkAdd(port) }); errors.Is(err, os.ErrNotExist) {
			must.SkipForHost(r, "this kernel has no tun devices: %v", err)
		} else if err != nil {
			r.Fatal(err)
		}
		ports[n.IPv4.As4()] = port.Fds[0]
		r.ip(n.Name, "address", "add", n.IPv4.String()+"/16", "dev", "eth0")
		r.ip(n.Name, "link", "set", "eth0", "up")
	}
	for _, from := range ports {
		r.Cleanup(func() { from.Close() })
		go func() {
			packet := make([]byte, 1500)
			for {
				length, err := from.Read(packet)
				if err != nil {
					return
				}
				if length < 20 || packet[0]>>4 != 4 {
					continue
				}
				if to := ports[[4]byte(packet[16:20])]; to != nil {
					to.Write(packet[:length])
				}
			}
		}()
	}
}

// The kernel answers on devices without Ethernet headers, so killed daemons remove no node. Doctor warns that tun
// depends on a process.
func TestNoEthernetHeaders(t *testing.T) { retryOnStall(testNoEthernetHeaders)(t) }

func testNoEthernetHeaders(t T) {
	t.Parallel()
	r := build(t, cluster.Options{Nodes: 3, Attach: "auto", Interval: 200 * time.Millisecond})
	r.useTunDevices()
	r.startAll()
	n := r.named(r.members(1)[0])
	if d := r.status(n.Name); d.Plane != "kernel" || d.Attach != "tc" || len(d.Refused) != 0 {
		t.Errorf("status: plane %s, attach %s, refused %q", d.Plane, d.Attach, d.Refused)
	}
	r.must(r.Terminate(syscall.SIGKILL, n.Name))
	r.until("the node is stale", r.without(n.Name), func(s cluster.NodeState) bool { return s.View != nil && state(s.View, n.Name) == "stale" })
	r.must(r.Start(n.Name))
	if previous, got := incarnations(r.first), incarnations(r.agreed(r.Names()...)); !maps.Equal(previous, got) {
		t.Errorf("the incarnations changed from %v to %v", previous, got)
	}
	var out bytes.Buffer
	doctor := exec.Command(labtest.Command("rollcall"), "doctor", "--config", n.Config(), "-o", "json")
	doctor.Stdout = &out
	r.must(r.Network().Start(n.Name, doctor))
	doctor.Wait() // Ignore the exit status, which also reflects unrelated checks.
	var found []struct{ Check, Verdict, What string }
	r.must(json.Unmarshal(out.Bytes(), &found))
	for check, want := range map[string]string{"interface": "the kernel answers", "fabric": "a busy CPU can silence"} {
		if !slices.ContainsFunc(found, func(f struct{ Check, Verdict, What string }) bool {
			return f.Check == check && strings.Contains(f.What, want)
		}) {
			t.Errorf("doctor does not say %q about the %s: %+v", want, check, found)
		}
	}
}

// TestEntryProgramReattached attaches a foreign TC program ahead of Rollcall's entry program, so that it receives no
// frames. The daemon must move its program to the front before the node is removed, and must report a warning.
func TestEntryProgramReattached(t *testing.T) { retryOnStall(testEntryProgramReattached)(t) }

func testEntryProgramReattached(t T) {
	t.Parallel()
	r := startCluster(t, cluster.Options{Nodes: 3, Attach: "tc", Interval: 200 * time.Millisecond})
	victim := r.members(1)[0]
	n := r.named(victim)
	program, err := ebpf.NewProgram(&ebpf.ProgramSpec{
		Name: "greedy", Type: ebpf.SchedCLS, License: "GPL", Instructions: asm.Instructions{asm.Mov.Imm(asm.R0, 0), asm.Return()},
	})
	r.must(err)
	defer program.Close()
	var l link.Link
	if err := r.Network().Inside(victim, func() (err error) {
		eth0, err := net.InterfaceByName("eth0")
		if err == nil {
			l, err = link.AttachTCX(link.TCXOptions{Program: program, Interface: eth0.Index, Attach: ebpf.AttachTCXIngress, Anchor: link.Head()})
		}
		return err
	}); errors.Is(err, ebpf.ErrNotSupported) {
		must.SkipForHost(t, "this kernel lacks tcx, which requires Linux 6.6: %v", err)
	} else if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	r.eventually(n, "the status names the program that was attached first", func(d *publish.StatusDocument) bool {
		return d.Valid && slices.ContainsFunc(d.Warnings, func(w string) bool {
			return strings.Contains(w, "greedy") && strings.Contains(w, "was reattached")
		})
	})
	if now := r.agreed(r.Names()...); now.Epoch != r.first.Epoch {
		t.Errorf("the epoch is %d, want it unchanged at %d: %+v", now.Epoch, r.first.Epoch, r.watch.State(r.first.Leader).Events)
	}
}
