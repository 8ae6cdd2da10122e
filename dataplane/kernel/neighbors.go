package kernel

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"rollcall/dataplane/plane"
)

// neighbor identifies an entry of the kernel's neighbor table.
type neighbor struct {
	link int
	addr netip.Addr
}

// readNeighbors copies the hardware addresses of the paths' next hops from the kernel's neighbor table. It asks for
// single entries, because the table of a large network has thousands, and a change of leader waits for this. It lists
// the whole table only if the kernel is too old for such a request.
func (p *peers) readNeighbors(paths []*peerPath) error {
	socket, err := nl.Subscribe(unix.NETLINK_ROUTE) // Without groups, the socket receives only answers.
	if err != nil {
		return fmt.Errorf("open a netlink socket to read neighbors: %w", err)
	}
	defer socket.Close()
	_ = socket.SetReceiveTimeout(&nl.SocketTimeoutTv) // It only stores the value.
	shared := map[int]*nl.SocketHandle{unix.NETLINK_ROUTE: {Socket: socket}}
	known := map[neighbor][6]byte{}
	for _, s := range paths {
		hop := neighbor{s.out.Index, s.hop}
		if _, asked := known[hop]; asked || !s.hop.IsValid() {
			continue
		}
		entries, err := hop.get(shared)
		if err != nil {
			// An IPv4 route may have an IPv6 gateway.
			if entries, err = plane.Dump(func() ([]netlink.Neigh, error) { return netlink.NeighList(0, netlink.FAMILY_ALL) }); err != nil {
				return fmt.Errorf("list neighbors: %w", err)
			}
			noteNeighbors(known, entries)
			break
		}
		noteNeighbors(known, entries)
	}
	for _, s := range paths {
		if mac, ok := known[neighbor{s.out.Index, s.hop}]; ok {
			s.mac = mac
		}
	}
	return nil
}

// noteNeighbors adds the resolved entries to known.
func noteNeighbors(known map[neighbor][6]byte, entries []netlink.Neigh) {
	for i := range entries {
		if addr, mac, ok := neighborAddresses(&entries[i]); ok {
			known[neighbor{entries[i].LinkIndex, addr}] = mac
		}
	}
}

// get returns the neighbor's entry as a list, which is empty if there is none.
func (n neighbor) get(sockets map[int]*nl.SocketHandle) ([]netlink.Neigh, error) {
	request := nl.NewNetlinkRequest(unix.RTM_GETNEIGH, 0)
	request.Sockets = sockets
	request.AddData(&netlink.Ndmsg{Family: uint8(nl.GetIPFamily(n.addr.AsSlice())), Index: uint32(n.link)})
	request.AddData(nl.NewRtAttr(netlink.NDA_DST, n.addr.AsSlice()))
	answers, err := request.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWNEIGH)
	if errors.Is(err, unix.ENOENT) {
		return nil, nil
	}
	if err != nil || len(answers) == 0 {
		return nil, err
	}
	entry, err := netlink.NeighDeserialize(answers[0])
	if err != nil {
		return nil, err
	}
	return []netlink.Neigh{*entry}, nil
}

// neighborAddresses returns a neighbor's IP and hardware addresses, or false if the entry is unresolved.
func neighborAddresses(n *netlink.Neigh) (netip.Addr, [6]byte, bool) {
	const known = netlink.NUD_REACHABLE | netlink.NUD_STALE | netlink.NUD_DELAY | netlink.NUD_PROBE | netlink.NUD_PERMANENT
	addr, ok := netip.AddrFromSlice(n.IP)
	if !ok || n.State&known == 0 || len(n.HardwareAddr) != 6 {
		return netip.Addr{}, [6]byte{}, false
	}
	return addr.Unmap(), [6]byte(n.HardwareAddr), true
}

// resolveMissing makes the kernel resolve the unknown hardware addresses. The results arrive as neighbor notifications.
func (p *peers) resolveMissing() {
	p.missing = false
	for slot := range p.slots {
		if s := &p.slots[slot]; s.hop.IsValid() && s.err == nil && s.mac == [6]byte{} && s.out.Layer().Ethernet {
			p.missing = true
			resolveNeighbor(s.out.Index, s.hop)
		}
	}
}

// resolveNeighbor makes the kernel resolve a neighbor. It ignores the error that occurs if resolution is already in
// progress.
func resolveNeighbor(link int, neighbor netip.Addr) {
	netlink.NeighSet(&netlink.Neigh{LinkIndex: link, IP: neighbor.AsSlice(), State: netlink.NUD_NONE, Flags: netlink.NTF_USE})
}
