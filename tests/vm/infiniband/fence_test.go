package infiniband

import (
	"errors"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"rollcall/dataplane/fence"
	"rollcall/dataplane/kernel"
	"rollcall/dataplane/plane"
	"rollcall/tests/must"
)

// A veth pair stands in for a VM. The VM sends through guestEnd, and the fence is attached to hostEnd.
const guestEnd, hostEnd = "vm0", "vm0-host"

var (
	vmMAC     = net.HardwareAddr{2, 0x76, 10, 90, 0, 7}
	vmAddress = netip.MustParsePrefix("10.90.0.7/24")
)

// fenceIsolatedMember checks that a VM's fence stays open while its host's daemon is stopped, and that it is closed
// when the other nodes have removed the host.
func (r *rig) fenceIsolatedMember(t *testing.T) {
	_, member := r.roles(t)
	n := r.node(t, member)
	pinned, err := kernel.Inspect(n.PinDir(), n.Lab)
	must.Do(t, err)
	right := &fence.Right{
		PinDir: n.PinDir(), Cluster: n.Lab, Incarnation: pinned.Register.Incarnation, Generation: pinned.Register.Committed.Ballot.Generation(),
	}
	must.Do(t, r.Network().Inside(member, func() error { return addFencedVM(right) }))

	must.Do(t, r.Signal(syscall.SIGSTOP, member))
	time.Sleep(outage)
	if counts := r.sendFromVM(t, member); counts.Passed != 1 || counts.Closed != 0 {
		t.Errorf("while the host is a member, the fence counts %+v", counts)
	}
	fault := plane.Now()
	must.Do(t, r.Isolate(member))
	r.removed(t, fault, member)
	if counts := r.sendFromVM(t, member); counts.Passed != 1 || counts.Closed == 0 {
		t.Errorf("after the host was removed, the fence counts %+v", counts)
	}
	must.Do(t, errors.Join(r.Isolate(), r.Signal(syscall.SIGCONT, member)))
	r.settled(t)
}

func addFencedVM(right *fence.Right) error {
	pair := &netlink.Veth{Name: guestEnd, HardwareAddr: vmMAC, TxQLen: -1, PeerName: hostEnd}
	if err := netlink.LinkAdd(pair); err != nil {
		return err
	}
	host, err := netlink.LinkByName(hostEnd)
	if err != nil {
		return err
	}
	address, err := netlink.ParseAddr(vmAddress.String())
	if err != nil {
		return err
	}
	fence := fence.Fence{MAC: vmMAC, Address: vmAddress.Addr(), Right: right}
	return errors.Join(netlink.AddrAdd(pair, address), netlink.LinkSetUp(pair), netlink.LinkSetUp(host), fence.Hang(hostEnd))
}

// sendFromVM broadcasts one datagram from the VM of a node, and returns the fence's counters afterwards.
func (r *rig) sendFromVM(t *testing.T, name string) (counts fence.Counts) {
	must.Do(t, r.Network().Inside(name, func() error {
		c, err := net.Dial("udp4", "10.90.0.255:9")
		if err != nil {
			return err
		}
		defer c.Close()
		if _, err := c.Write([]byte("hello")); err != nil {
			return err
		}
		time.Sleep(poll)
		counts, err = fence.Count(hostEnd)
		return err
	}))
	return counts
}
