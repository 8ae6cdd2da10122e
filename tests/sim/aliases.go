package sim

import "math/rand/v2"

// Aliases says whether a daemon has a second address. At most sites it does, because the configuration lists host
// names, while each daemon announces its IP address.
type Aliases uint8

// These are the values of Aliases.
const (
	NoAliases   Aliases = iota // NoAliases makes each daemon announce the address that the configuration lists.
	PeerAliases                // PeerAliases makes each daemon announce its IP address.
	OwnAliases                 // OwnAliases also lists each contact under a name that not even that contact knows.
)

// aliasPrefix turns the name of a host into the name of one of its interfaces.
const aliasPrefix = "ib-"

// contactAddress returns the address under which the host's configuration lists a contact.
func (h *host) contactAddress(contact *host) string {
	switch {
	case h.w.Aliases == OwnAliases:
		return aliasPrefix + contact.namedRPC
	case contact == h:
		return h.peer.RPC
	}
	return contact.namedRPC
}

// drawAliases returns the options of a run of another kind, in which each daemon has two addresses.
func drawAliases(seed uint64) Options {
	r := rand.New(rand.NewPCG(seed, 0x616c6961736573))
	o := pick(r, Draw, DrawGroups, DrawStalls, drawRelays, drawRestarts, drawVotes)(r.Uint64())
	o.Aliases = pick(r, PeerAliases, OwnAliases)
	return o
}
