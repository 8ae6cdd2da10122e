package netlab

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"unsafe"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const (
	bridgeName  = "switch"
	bridgeIndex = 2 // bridgeIndex is the interface index of the first bridge in its namespace.
	firstPort   = bridgeIndex
)

// port returns the interface index of the node's bridge port. The lab chooses the index, so that the node keeps its
// gate when it is plugged in again.
func (n *Node) port() int { return firstPort + n.Number + n.rail*railIndexes }

func (n *Node) portName() string {
	name := "port" + strconv.Itoa(n.Number)
	if n.rail > 0 {
		name += "r" + strconv.Itoa(n.rail)
	}
	return name
}

// addBridges creates the bridges. The caller must be in their namespace.
func (n *Network) addBridges() error {
	if err := errors.Join(disableIPv6("all", "default"), disableBridgeFilter()); err != nil {
		return err
	}
	for i := range n.config.segments() {
		if err := n.config.segment(i).addBridge(); err != nil {
			return err
		}
	}
	for rail := 1; rail < n.config.rails(); rail++ {
		if err := n.addRail(rail); err != nil {
			return err
		}
	}
	return nil
}

func (s segment) addBridge() error {
	return addBridge(s.bridgeName(), s.bridge(), net.HardwareAddr{0x02, 0x77, 0xff, 0, 0, byte(s.number)})
}

func addBridge(name string, index int, mac net.HardwareAddr) error {
	a := netlink.NewLinkAttrs()
	a.Name, a.Index, a.HardwareAddr = name, index, mac
	flood := false // Disable multicast snooping, which would stop forwarding to nodes that a test has silenced.
	b := &netlink.Bridge{LinkAttrs: a, MulticastSnooping: &flood}
	if err := netlink.LinkAdd(b); err != nil {
		return fmt.Errorf("add bridge: %w", err)
	}
	if err := netlink.LinkSetUp(b); err != nil {
		return fmt.Errorf("bring up bridge: %w", err)
	}
	return nil
}

// Plug creates the node's namespace and links. The state of their gates does not change.
func (n *Network) Plug(name string) error {
	node, err := n.Node(name)
	if err != nil {
		return err
	}
	return makeNamespace(node.Namespace, func() error {
		if !node.IPv6.IsValid() {
			if err := disableIPv6("all", "default"); err != nil {
				return err
			}
		}
		here, err := os.Open(ownNamespace)
		if err != nil {
			return fmt.Errorf("open own network namespace: %w", err)
		}
		defer here.Close()
		for rail := range n.config.rails() {
			on := node.OnRail(rail)
			if err := n.addPort(&on, int(here.Fd())); err != nil {
				return err
			}
			if err := on.configure(); err != nil {
				return err
			}
		}
		return nil
	})
}

// addPort creates the veth pair between the node's bridge and the namespace whose descriptor is peer.
func (n *Network) addPort(node *Node, peer int) error {
	return n.addLink(linkEnds{
		name: node.portName(), index: node.port(), bridge: node.bridge(),
		mac:      net.HardwareAddr{0x02, node.MAC[1], 1, 0, node.MAC[4], node.MAC[5]},
		peerName: node.Interface(), peerMAC: node.MAC, peer: peer,
	})
}

// linkEnds describes a veth pair. One end is a bridge port, and the other end is in another namespace.
type linkEnds struct {
	name          string
	index, bridge int // index and bridge are the interface indexes of the port and of its bridge.
	mac           net.HardwareAddr
	peerName      string
	peerMAC       net.HardwareAddr
	peer          int // peer is a file descriptor for the other end's namespace.
}

// addLink creates a veth pair, attaches a gate to the port and brings the port up.
func (n *Network) addLink(l linkEnds) error {
	return inside(switchNamespace(n.config.Lab), func() error {
		a := netlink.NewLinkAttrs()
		a.Name, a.Index, a.MasterIndex, a.HardwareAddr = l.name, l.index, l.bridge, l.mac
		port := &netlink.Veth{LinkAttrs: a, PeerName: l.peerName, PeerHardwareAddr: l.peerMAC, PeerNamespace: netlink.NsFd(l.peer)}
		if err := netlink.LinkAdd(port); err != nil {
			return fmt.Errorf("add port: %w", err)
		}
		if err := disableVLANOffload(l.name); err != nil {
			return err
		}
		if err := n.gates.attach(port); err != nil {
			return err
		}
		if err := netlink.LinkSetUp(port); err != nil {
			return fmt.Errorf("bring up port: %w", err)
		}
		return nil
	})
}

// configure assigns addresses and routes to the node's interface. The caller must be in the node's namespace.
func (n *Node) configure() error {
	bits := [2]int{16, 64}
	if n.segment.total > 1 {
		bits[0] = 24
	}
	addrs := []netip.Prefix{netip.PrefixFrom(n.IPv4, bits[0])}
	if n.IPv6.IsValid() {
		addrs = append(addrs, netip.PrefixFrom(n.IPv6, bits[1]))
	}
	if err := bringUp(n.Interface(), addrs); err != nil || n.segment.total == 1 {
		return err
	}
	return n.addRoutes()
}

// bringUp assigns addresses to an interface in the caller's namespace and brings it up.
func bringUp(name string, addrs []netip.Prefix) error {
	eth, err := netlink.LinkByName(name)
	if err != nil {
		return fmt.Errorf("find %s: %w", name, err)
	}
	for _, p := range addrs {
		a := &netlink.Addr{
			IPNet: &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())},
			Flags: unix.IFA_F_NODAD, // Skip duplicate address detection, so that the address is usable immediately.
		}
		if err := netlink.AddrAdd(eth, a); err != nil {
			return fmt.Errorf("add address %s: %w", p, err)
		}
	}
	if err := netlink.LinkSetUp(eth); err != nil {
		return fmt.Errorf("bring up %s: %w", name, err)
	}
	return nil
}

// Unplug removes the node's links and namespace, and with them all attached programs. The processes in the namespace
// must have exited.
func (n *Network) Unplug(name string) error {
	node, err := n.Node(name)
	if err != nil {
		return err
	}
	err = inside(switchNamespace(n.config.Lab), func() error {
		for rail := range n.config.rails() {
			on := node.OnRail(rail)
			port, err := netlink.LinkByName(on.portName())
			if err == nil {
				err = netlink.LinkDel(port)
			}
			if missing := (netlink.LinkNotFoundError{}); err != nil && !errors.As(err, &missing) {
				return fmt.Errorf("remove port: %w", err)
			}
		}
		return nil
	})
	return errors.Join(err, removeNamespace(node.Namespace))
}

// disableIPv6 disables IPv6 on interfaces in the caller's namespace, so that they send no unsolicited packets.
func disableIPv6(interfaces ...string) error {
	for _, i := range interfaces {
		path := filepath.Join("/proc/sys/net/ipv6/conf", i, "disable_ipv6")
		if err := os.WriteFile(path, []byte("1"), 0); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("disable IPv6: %w", err)
		}
	}
	return nil
}

// disableBridgeFilter stops the bridges in the caller's namespace from passing frames to netfilter, which they do if
// br_netfilter is loaded. The namespace has no rules, so that would only waste CPU time.
func disableBridgeFilter() error {
	for _, family := range []string{"arp", "ip", "ip6"} {
		path := "/proc/sys/net/bridge/bridge-nf-call-" + family + "tables"
		if err := os.WriteFile(path, []byte("0"), 0); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("disable bridge netfilter: %w", err)
		}
	}
	return nil
}

// Constants from linux/ethtool.h.
const (
	ethtoolGetFlags = 0x25
	ethtoolSetFlags = 0x26
	flagTXVLAN      = 1 << 7
)

// disableVLANOffload makes a port insert VLAN tags into the frame, as they appear on a cable. By default veth carries
// them as metadata, which XDP programs cannot see. The caller must be in the port's namespace.
func disableVLANOffload(port string) error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open socket: %w", err)
	}
	defer unix.Close(fd)
	flags := struct{ command, value uint32 }{command: ethtoolGetFlags}
	request := struct {
		name [unix.IFNAMSIZ]byte
		data unsafe.Pointer
		_    [16]byte
	}{data: unsafe.Pointer(&flags)}
	copy(request.name[:], port)
	var pin runtime.Pinner
	pin.Pin(&flags)
	defer pin.Unpin()
	for _, command := range []uint32{ethtoolGetFlags, ethtoolSetFlags} {
		flags.command = command
		flags.value &^= flagTXVLAN
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), unix.SIOCETHTOOL, uintptr(unsafe.Pointer(&request))); errno != 0 {
			return fmt.Errorf("disable VLAN offload: %w", errno)
		}
	}
	return nil
}
