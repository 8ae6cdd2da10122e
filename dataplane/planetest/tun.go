package planetest

import (
	"errors"
	"net/netip"
	"os"
	"sync"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/tests/must"
)

// TunSwitch connects network namespaces through devices without an Ethernet header. Each host has a tun device named
// Interface, with an IPv4 and an IPv6 address. Goroutines forward packets by their destination address.
type TunSwitch struct {
	hosts   []*Namespace
	ports   []*os.File
	blocked sync.Map // The keys are [2]int{source host, destination host}.
}

// NewTunSwitch creates a switch with n hosts. From then on the test stays on one thread, which Enter moves.
func NewTunSwitch(t testing.TB, n int) *TunSwitch {
	t.Helper()
	lockThread(t)
	s := &TunSwitch{}
	for i := range n {
		s.hosts = append(s.hosts, NewNamespace(t))
		s.Enter(t, i)
		s.ports = append(s.ports, addTunPort(t, s.hosts[i], Interface))
		must.Do(t, errors.Join(AddAddress(Interface, s.Four(i).String()+"/24"), AddAddress(Interface, s.Six(i).String()+"/64"), LinkUp(Interface)))
	}
	for i := range s.ports {
		go s.forward(i)
	}
	return s
}

// ConnectTuns gives each host a tun device with the given name, which is down and has no address. The address of host i
// must end in the byte i+1.
func ConnectTuns(t testing.TB, hosts []*Namespace, name string) {
	t.Helper()
	s := &TunSwitch{hosts: hosts}
	for _, host := range hosts {
		s.ports = append(s.ports, addTunPort(t, host, name))
	}
	for i := range s.ports {
		go s.forward(i)
	}
}

// addTunPort creates a tun device on a host, and returns the file through which its packets pass.
func addTunPort(t testing.TB, host *Namespace, name string) *os.File {
	t.Helper()
	tun := &netlink.Tuntap{
		Name: name, Mode: netlink.TUNTAP_MODE_TUN, Queues: 1, Flags: netlink.TUNTAP_MULTI_QUEUE_DEFAULTS,
	}
	var err error
	host.Do(t, func() error { err = netlink.LinkAdd(tun); return nil })
	Need(t, "create a tun device", err)
	t.Cleanup(func() { tun.Fds[0].Close() })
	return tun.Fds[0]
}

// Four returns the IPv4 address of a host.
func (s *TunSwitch) Four(host int) netip.Addr {
	return netip.AddrFrom4([4]byte{10, 99, 0, byte(host + 1)})
}

// Six returns the IPv6 address of a host.
func (s *TunSwitch) Six(host int) netip.Addr {
	return netip.AddrFrom16([16]byte{0xfd, 0x99, 15: byte(host + 1)})
}

// Enter moves the test's thread into a host's namespace.
func (s *TunSwitch) Enter(t testing.TB, host int) {
	t.Helper()
	must.Do(t, unix.Setns(s.hosts[host].fd, unix.CLONE_NEWNET))
}

// Block drops all further packets between two hosts, in both directions.
func (s *TunSwitch) Block(a, b int) {
	s.blocked.Store([2]int{a, b}, true)
	s.blocked.Store([2]int{b, a}, true)
}

// forward delivers the packets that a host sends until its port is closed.
func (s *TunSwitch) forward(from int) {
	packet := make([]byte, 1500)
	for {
		n, err := s.ports[from].Read(packet)
		if err != nil {
			return
		}
		destination := netip.AddrFrom4([4]byte(packet[16:20]))
		if packet[0]>>4 == 6 {
			destination = netip.AddrFrom16([16]byte(packet[24:40]))
		}
		to := int(destination.As16()[15]) - 1
		if _, blocked := s.blocked.Load([2]int{from, to}); !blocked && destination.IsGlobalUnicast() && to >= 0 && to < len(s.ports) {
			_, _ = s.ports[to].Write(packet[:n]) // A switch may lose packets.
		}
	}
}
