package virtual

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
)

// Network is the IPv4 network from which VMs get their addresses. A new VM gets the next ID whose address, as
// AddressOf derives it, is free. Its Record keeps that address if the network changes.
type Network struct {
	Addresses netip.Prefix // Addresses is an IPv4 prefix. If it is the zero Prefix, VMs have no addresses.
	Reserved  []Span       // Reserved lists the addresses that must not be given to new VMs.
}

// Span is an inclusive range of addresses.
type Span struct{ First, Last netip.Addr }

// SpanOf returns the range of all addresses in a network.
func SpanOf(network netip.Prefix) Span {
	first := network.Masked().Addr()
	return Span{first, addressAt(numberOf(first) + uint32(uint64(1)<<(32-network.Bits())-1))}
}

func (s Span) contains(a netip.Addr) bool { return s.First.Compare(a) <= 0 && a.Compare(s.Last) <= 0 }

// AddressOf returns the address for a new VM with the given ID. IDs cycle through the usable addresses of the network.
// It returns the zero Addr if the network is invalid.
func AddressOf(id uint64, network netip.Prefix) netip.Addr {
	if !network.IsValid() {
		return netip.Addr{}
	}
	return addressAt(numberOf(network.Addr()) + 1 + uint32((id-1)%usable(network)))
}

// usable returns the number of addresses in a network, excluding the network and broadcast addresses.
func usable(network netip.Prefix) uint64 { return 1<<(32-network.Bits()) - 2 }

func numberOf(a netip.Addr) uint32 {
	four := a.As4()
	return binary.BigEndian.Uint32(four[:])
}

func addressAt(number uint32) netip.Addr {
	return netip.AddrFrom4([4]byte(binary.BigEndian.AppendUint32(nil, number)))
}

// idAllocator assigns IDs to new VMs.
type idAllocator struct {
	*Network
	last  uint64 // last is the most recently assigned ID.
	taken map[netip.Addr]bool
}

// newIDAllocator returns an allocator that continues after the highest ID ever used. It skips the addresses in taken
// and those of existing VMs.
func (t *Table) newIDAllocator(in *Network, taken []netip.Addr) *idAllocator {
	n := &idAllocator{Network: in, last: t.Made}
	if !in.Addresses.IsValid() {
		return n
	}
	n.taken = make(map[netip.Addr]bool)
	for _, a := range taken {
		n.taken[a] = true
	}
	for i := range t.Clusters {
		for _, m := range t.Clusters[i].Machines {
			r, _ := t.Records.find(m.ID)
			n.taken[r.Address(m.ID, in.Addresses).Addr()] = true
		}
	}
	return n
}

// next returns the next ID whose address is free.
func (n *idAllocator) next() (uint64, error) {
	if !n.Addresses.IsValid() {
		n.last++
		return n.last, nil
	}
	all := usable(n.Addresses)
	for id, left := n.last+1, all; ; {
		at, skip := AddressOf(id, n.Addresses), uint64(1)
		if i := slices.IndexFunc(n.Reserved, func(s Span) bool { return s.contains(at) }); i >= 0 {
			// Skip the rest of the span in one step, because it may be large.
			rest := numberOf(n.Reserved[i].Last) - numberOf(at)
			skip = min(1+uint64(rest), all-(id-1)%all)
		} else if !n.taken[at] {
			n.taken[at], n.last = true, id
			return id, nil
		}
		if skip >= left {
			return 0, fmt.Errorf("no free address in %v: delete VMs, or configure a larger network in [virtual]", n.Addresses)
		}
		id, left = id+skip, left-skip
	}
}
