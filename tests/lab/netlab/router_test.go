package netlab

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"rollcall/tests/must"
)

// routed creates a network of two segments with two nodes each.
func routed(t *testing.T) *Network {
	t.Helper()
	return buildFrom(t, Config{Lab: fmt.Sprintf("t%d", os.Getpid()), IPv6: true, PerSegment: 2, Nodes: []string{"n01", "n02", "n03", "n04"}})
}

// echo runs a UDP echo server on a node's address until the test ends.
func echo(t *testing.T, n *Network, name string, at netip.Addr) netip.AddrPort {
	t.Helper()
	c := listen(t, n, name, at)
	go func() {
		b := make([]byte, 64)
		for {
			size, from, err := c.ReadFromUDPAddrPort(b)
			if err != nil {
				return
			}
			c.WriteToUDPAddrPort(b[:size], from)
		}
	}()
	return c.LocalAddr().(*net.UDPAddr).AddrPort()
}

func listen(t *testing.T, n *Network, name string, at netip.Addr) (c *net.UDPConn) {
	t.Helper()
	err := n.Inside(name, func() (err error) {
		c, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(at, 0)))
		return err
	})
	must.Do(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

// ping sends a numbered datagram and reports whether it comes back in time.
func ping(t *testing.T, c *net.UDPConn, to netip.AddrPort, number byte, within time.Duration) bool {
	t.Helper()
	if _, err := c.WriteToUDPAddrPort([]byte{number}, to); err != nil {
		return false // There is no route or no listener.
	}
	must.Do(t, c.SetReadDeadline(time.Now().Add(within)))
	b := make([]byte, 64)
	for {
		size, _, err := c.ReadFromUDPAddrPort(b)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return false
		}
		if err == nil && size == 1 && b[0] == number {
			return true
		}
	}
}

// reaches pings until it gets an answer. Datagrams can be lost while a port comes up.
func reaches(t *testing.T, c *net.UDPConn, to netip.AddrPort) bool {
	t.Helper()
	for end := time.Now().Add(waitTimeout); time.Now().Before(end); {
		if ping(t, c, to, 1, 100*time.Millisecond) {
			return true
		}
	}
	return false
}

func TestRouterJoinsSegments(t *testing.T) {
	n := routed(t)
	from, near, far := n.Nodes()[0], n.Nodes()[1], n.Nodes()[2]
	if near.Segment != 0 || far.Segment != 1 {
		t.Fatalf("nodes are in segments %d and %d", near.Segment, far.Segment)
	}
	for _, family := range []struct {
		name            string
		from, near, far netip.Addr
	}{{"IPv4", from.IPv4, near.IPv4, far.IPv4}, {"IPv6", from.IPv6, near.IPv6, far.IPv6}} {
		c := listen(t, n, from.Name, family.from)
		nearby, away := echo(t, n, near.Name, family.near), echo(t, n, far.Name, family.far)
		if !reaches(t, c, nearby) {
			t.Fatalf("%s: the node in the same segment does not answer", family.name)
		}
		if !reaches(t, c, away) {
			t.Fatalf("%s: the node behind the router does not answer", family.name)
		}
		must.Do(t, n.SetUplink(1, Closed))
		if ping(t, c, away, 2, 200*time.Millisecond) {
			t.Errorf("%s: a datagram passed the closed uplink", family.name)
		}
		if !reaches(t, c, nearby) {
			t.Errorf("%s: closing the uplink affected the other segment", family.name)
		}
		must.Do(t, n.SetUplink(1, Open))
		if !reaches(t, c, away) {
			t.Errorf("%s: no answer after the uplink was reopened", family.name)
		}
	}
}

func TestSegmentsHaveTheirOwnAddresses(t *testing.T) {
	c := Config{Lab: "a", PerSegment: 16, IPv6: true}
	for i := range 248 * 4 {
		c.Nodes = append(c.Nodes, fmt.Sprintf("n%d", i))
	}
	c.PerSegment = 4
	must.Do(t, c.Validate())
	addresses, indexes := map[netip.Addr]bool{}, map[int]bool{}
	take := func(index int, at ...netip.Addr) {
		for _, a := range at {
			if addresses[a] {
				t.Fatalf("address %v is assigned twice", a)
			}
			addresses[a] = true
		}
		if indexes[index] || index > maxIndex {
			t.Fatalf("interface index %d is assigned twice or is too high to have a gate", index)
		}
		indexes[index] = true
	}
	for i := range c.Nodes {
		n := c.node(i)
		take(n.port(), n.IPv4, n.IPv6)
	}
	for i := range c.segments() {
		s := c.segment(i)
		four, six := s.router()
		take(s.uplink(), four.Addr(), six.Addr())
		take(s.bridge())
	}
	for _, c := range []Config{
		{Lab: "a", Nodes: []string{"router"}},
		{Lab: "a", Nodes: []string{"n1"}, PerSegment: -1},
		{Lab: "a", Nodes: []string{"n1"}, PerSegment: MaxSegmentSize + 1},
		{Lab: "a", Nodes: c.Nodes[:MaxSegments+1], PerSegment: 1},
	} {
		if err := c.Validate(); err == nil {
			t.Errorf("%.80v: no error", c)
		}
	}
}
