package sim

import (
	"math/rand/v2"
	"net/netip"
)

// Aliases says whether a daemon has a second address. At most sites it does, because the configuration lists host
// names, while each daemon announces its IP address.
type Aliases uint8

// These are the values of Aliases. With each but the first, a daemon announces its IP address on the first rail.
const (
	NoAliases     Aliases = iota // NoAliases makes each daemon announce the address that the configuration lists.
	NameAliases                  // NameAliases lists the contacts by their names.
	DomainAliases                // DomainAliases lists the contacts by their names with a domain.
	RailAliases                  // RailAliases lists their addresses on a second rail, even if that rail is unused.
)

// assignAddresses sets the address that the host's daemon announces, and its aliases.
func (h *host) assignAddresses() {
	named := h.name + ":7746"
	h.aliases = [...]string{named, named, h.name + ".example.org:7746", railAddress(1, h.id).String()}
	if h.peer.RPC = named; h.w.Aliases != NoAliases {
		h.peer.RPC = railAddress(0, h.id).String()
	}
}

// railAddress returns the address of a host on a rail.
func railAddress(rail byte, id int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, rail, byte(id >> 8), byte(id)}), 7746)
}

// contactAddress returns the address under which the host's configuration lists a contact. A daemon recognizes its own
// name among the contacts, but not its other IP addresses.
func (h *host) contactAddress(contact *host) string {
	if contact == h && h.w.Aliases != RailAliases {
		return h.peer.RPC
	}
	return contact.aliases[h.w.Aliases]
}

// drawAliases returns the options of a run of another kind, in which each daemon has two addresses.
func drawAliases(seed uint64) Options {
	r := rand.New(rand.NewPCG(seed, 0x616c6961736573))
	o := pick(r, Draw, DrawGroups, DrawStalls, drawRelays, drawRestarts, drawVotes)(r.Uint64())
	o.Aliases = pick(r, NameAliases, RailAliases)
	return o
}
