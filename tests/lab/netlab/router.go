package netlab

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"

	"github.com/vishvananda/netlink"
)

// routerName takes the place of a node name in the name of the router's namespace.
const routerName = "router"

// addRouter creates the namespace that forwards packets between the segments.
func (n *Network) addRouter() error {
	return makeNamespace(Namespace(n.config.Lab, routerName), func() error {
		if !n.config.IPv6 {
			if err := disableIPv6("all", "default"); err != nil {
				return err
			}
		}
		for _, path := range []string{"/proc/sys/net/ipv4/ip_forward", "/proc/sys/net/ipv6/conf/all/forwarding"} {
			if err := os.WriteFile(path, []byte("1"), 0); err != nil && !os.IsNotExist(err) {
				return fmt.Errorf("enable IP forwarding: %w", err)
			}
		}
		here, err := os.Open(ownNamespace)
		if err != nil {
			return fmt.Errorf("open own network namespace: %w", err)
		}
		defer here.Close()
		for i := range n.config.segments() {
			if err := n.addUplink(n.config.segment(i), int(here.Fd())); err != nil {
				return err
			}
		}
		return nil
	})
}

// addUplink connects a segment to the router. The caller must be in the router's namespace.
func (n *Network) addUplink(s segment, router int) error {
	mac := func(end byte) net.HardwareAddr { return net.HardwareAddr{0x02, 0x77, 2, end, 0, byte(s.number)} }
	err := n.addLink(linkEnds{
		name: s.uplinkName(), index: s.uplink(), bridge: s.bridge(), mac: mac(0),
		peerName: s.routerPort(), peerMAC: mac(1), peer: router,
	})
	if err != nil {
		return err
	}
	four, six := s.router()
	addrs := []netip.Prefix{four}
	if n.config.IPv6 {
		addrs = append(addrs, six)
	}
	return bringUp(s.routerPort(), addrs)
}

// addRoutes adds default routes via the router. The caller must be in the node's namespace.
func (n *Node) addRoutes() error {
	eth, err := netlink.LinkByName(Interface)
	if err != nil {
		return fmt.Errorf("find %s: %w", Interface, err)
	}
	four, six := n.segment.router()
	gateways := []netip.Addr{four.Addr()}
	if n.IPv6.IsValid() {
		gateways = append(gateways, six.Addr())
	}
	for _, gateway := range gateways {
		if err := netlink.RouteAdd(&netlink.Route{LinkIndex: eth.Attrs().Index, Gw: gateway.AsSlice()}); err != nil {
			return fmt.Errorf("add route via %s: %w", gateway, err)
		}
	}
	return nil
}

// SetUplink opens or closes the link between a segment and the router. The nodes within the segment can reach each
// other either way.
func (n *Network) SetUplink(segment int, to Gate) error {
	return n.ChangeUplink(segment, func(l *Link) { l.Gate = to })
}

// ChangeUplink modifies the link between a segment and the router. The router takes the place of the link's node.
func (n *Network) ChangeUplink(segment int, change func(*Link)) error {
	if of := n.config.segments(); of == 1 || segment < 0 || segment >= of {
		return fmt.Errorf("lab %s has no segment %d with an uplink", n.config.Lab, segment)
	}
	port := n.config.segment(segment).uplink()
	l, err := n.gates.read(port)
	if err != nil {
		return err
	}
	change(&l)
	return n.gates.write(port, l)
}

// Limits of a network with several segments. The router uses the last address of each segment.
const (
	MaxSegments    = 248
	MaxSegmentSize = 253
)

// segment is one bridge with its nodes and, in a network with several segments, its link to the router.
type segment struct {
	number int // number starts at 0.
	total  int // total is the number of segments in the network.
}

// segments returns the number of segments.
func (c *Config) segments() int {
	if c.PerSegment == 0 {
		return 1
	}
	return 1 + (len(c.Nodes)-cmp.Or(c.FirstSegment, c.PerSegment)+c.PerSegment-1)/c.PerSegment
}

func (c *Config) segment(number int) segment { return segment{number, c.segments()} }

// segmentOf returns the segment of node i and the node's position in it. Both i and the position start at 0.
func (c *Config) segmentOf(i int) (s segment, place int) {
	first := cmp.Or(c.FirstSegment, c.PerSegment)
	if c.PerSegment == 0 || i < first {
		return c.segment(0), i
	}
	return c.segment(1 + (i-first)/c.PerSegment), (i - first) % c.PerSegment
}

// bridge returns the interface index of the segment's bridge. The indexes of additional bridges and of uplinks follow
// those of the node ports.
func (s segment) bridge() int {
	if s.number == 0 {
		return bridgeIndex
	}
	return firstPort + MaxNodes + s.number
}

func (s segment) uplink() int { return firstPort + MaxNodes + MaxSegments + s.number }

// maxIndex is the highest interface index that can have a gate.
const maxIndex = firstPort + MaxNodes + 2*MaxSegments + (MaxRails-1)*railIndexes

func (s segment) bridgeName() string {
	if s.total == 1 {
		return bridgeName
	}
	return bridgeName + strconv.Itoa(s.number)
}

func (s segment) uplinkName() string { return "uplink" + strconv.Itoa(s.number) }

// routerPort returns the name of the router's interface in the segment.
func (s segment) routerPort() string { return "port" + strconv.Itoa(s.number) }

// address returns the IPv4 and IPv6 addresses for a position in the segment, in a network with several segments.
func (s segment) address(place int) (four, six netip.Prefix) {
	host := byte(place + 1)
	four = netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 77, byte(s.number), host}), 24)
	six = netip.PrefixFrom(netip.AddrFrom16([16]byte{0: 0xfd, 1: 0x77, 7: byte(s.number), 15: host}), 64)
	return four, six
}

// router returns the router's addresses in the segment.
func (s segment) router() (four, six netip.Prefix) { return s.address(MaxSegmentSize) }
