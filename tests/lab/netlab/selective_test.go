package netlab

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/tests/must"
)

// flows is the number of source ports from which arrivals sends.
const flows = 64

// arrivals sends one IP packet of the given size and DSCP from each of several ports, and counts those that arrive. It
// waits until want have arrived, and then briefly for any further ones.
func arrivals(t *testing.T, n *Network, from, to Node, address func(Node) netip.Addr, size, dscp, want int) (count int) {
	t.Helper()
	in := listen(t, n, to.Name, address(to))
	must.Do(t, in.SetReadBuffer(1<<20))
	level, option, headers := unix.IPPROTO_IP, unix.IP_TOS, 28
	if address(to).Is6() {
		level, option, headers = unix.IPPROTO_IPV6, unix.IPV6_TCLASS, 48
	}
	must.Do(t, n.Inside(from.Name, func() error {
		for port := range flows {
			out, err := net.DialUDP("udp", &net.UDPAddr{Port: 20000 + port}, in.LocalAddr().(*net.UDPAddr))
			must.Do(t, err)
			raw, err := out.SyscallConn()
			must.Do(t, err)
			must.Do(t, raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), level, option, dscp<<2) }))
			must.Do(t, err)
			_, err = out.Write(make([]byte, size-headers))
			must.Do(t, err)
			out.Close()
		}
		return nil
	}))
	for ; ; count++ {
		wait := waitTimeout
		if count >= want {
			wait = 10 * time.Millisecond
		}
		must.Do(t, in.SetReadDeadline(time.Now().Add(wait)))
		if _, err := in.Read(make([]byte, 1)); err != nil {
			return count
		}
	}
}

func TestSelectiveFaultsDropOnlyTheirPackets(t *testing.T) {
	n := routed(t)
	nodes := n.Nodes()
	onFirst := func(s Selective) func() error {
		return func() error { return n.Change(func(l *Link) { l.Selective = s }, "n01") }
	}
	uplink := func() error { return n.ChangeUplink(0, func(l *Link) { l.MTU = 1400 }) }
	pair := func() error { return n.CutBetween([]string{"n01"}, []string{"n03"}) }
	racks := func() error { return n.CutBetween([]string{"n01", "n02"}, []string{"n03", "n04"}) }
	for _, address := range []func(Node) netip.Addr{func(n Node) netip.Addr { return n.IPv4 }, func(n Node) netip.Addr { return n.IPv6 }} {
		for _, peer := range nodes[1:] { // This resolves the neighbors.
			if !reaches(t, listen(t, n, "n01", address(nodes[0])), echo(t, n, peer.Name, address(peer))) {
				t.Fatalf("n01 does not reach %s", peer.Name)
			}
		}
		for _, tc := range []struct {
			name                          string
			fault                         func() error
			peer, size, dscp, least, most int
		}{
			{"at the MTU", onFirst(Selective{MTU: 1400}), 1, 1400, 0, flows, flows},
			{"above the MTU", onFirst(Selective{MTU: 1400}), 1, 1401, 0, 0, 0},
			{"across the uplink", uplink, 2, 1401, 0, 0, 0},
			{"below the uplink", uplink, 1, 1401, 0, flows, flows},
			{"dead class", onFirst(Selective{DeadClasses: 1 << 26}), 1, 100, 26, 0, 0},
			{"other class", onFirst(Selective{DeadClasses: 1 << 26}), 1, 100, 48, flows, flows},
			{"one of four paths", onFirst(Selective{Paths: 4}), 2, 100, 0, flows*3/4 - 3, flows*3/4 + 3},
			{"cut pair", pair, 2, 100, 0, 0, 0},
			{"next to the cut pair", pair, 3, 100, 0, flows, flows},
			{"cut racks", racks, 3, 100, 0, 0, 0},
			{"within a cut rack", racks, 1, 100, 0, flows, flows},
		} {
			must.Do(t, tc.fault())
			for _, way := range [][2]Node{{nodes[0], nodes[tc.peer]}, {nodes[tc.peer], nodes[0]}} {
				if got := arrivals(t, n, way[0], way[1], address, tc.size, tc.dscp, tc.least); got < tc.least || got > tc.most {
					t.Errorf("%s, to %v: %d packets arrived, want %d to %d", tc.name, address(way[1]), got, tc.least, tc.most)
				}
			}
			must.Do(t, n.Heal(n.Names()...))
			must.Do(t, n.ChangeUplink(0, func(l *Link) { *l = Link{} }))
		}
	}
	for _, bad := range [][]string{nil, {"n01", "n03"}, {"n09"}, {"n04"}} {
		if n.CutBetween(bad, []string{"n04"}) == nil {
			t.Errorf("a cut between %v and n04 was accepted", bad)
		}
	}
}
