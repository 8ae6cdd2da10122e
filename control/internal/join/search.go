package join

import (
	"math/bits"
	"slices"

	"rollcall/control/awaiting"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
)

// searchStride is the distance between two nodes that a search asks, as a fraction of the inventory times 2^64. It is
// the golden section, which spreads the requests evenly at every size, so a search passes a block of dead nodes quickly.
const searchStride = 0x9e3779b97f4a7c15

// searchesPerRelay is how many nodes a relay asks at a time. It searches for its whole group, and would otherwise often
// need more than the recovery time to find the last few members of a cluster (G8).
const searchesPerRelay = 3

// withSearch adds the next nodes of the inventory to the receivers of a request, unless a member or a founder has
// answered recently. The cluster may run while all contacts are off, and a host without a disk knows no other daemon
// after a reboot (G8). Any member redirects the node. With relays, only the node that speaks for its group searches
// (G15).
func (j *Joiner) withSearch(n *member.State, to []string) []string {
	unansweredAt := max(j.foundAt, n.Since).Add(protocol.PromptRetryInterval + j.LongestPause(n, false))
	isPaused := n.Now.Before(max(unansweredAt, j.searchAgainAt))
	isSpokenFor := n.Cfg.UsesRelays && !j.Relay.speaksForGroup(n)
	if isPaused || isSpokenFor || n.Cfg.NodeCount() == 0 {
		return to
	}
	j.searchedAt = n.Now
	names, count := slices.Concat(n.Cfg.Inventory...), 1
	if n.Cfg.UsesRelays {
		count = searchesPerRelay
	}
	for range count {
		j.searches++
		index, _ := bits.Mul64((n.Reg.Incarnation+j.searches)*searchStride, uint64(len(names)))
		if name := names[index]; name != n.Cfg.Self.Name { // The node may not recognize its own name as an address.
			to = n.Cfg.AppendPeer(to, n.AddressOf(name))
		}
	}
	return to
}

// PaceSearch handles an answer to a request. The answer of a member suspends the search. So does that of a founder,
// unless it reports that any founder has left. The sender may be that founder, which will never redirect this node.
//
// Each request to another joining node costs both hosts a TLS handshake, so a crowded cluster searches about half as
// often after any other answer. With relays, so few nodes search that they need their full speed (G8).
func (j *Joiner) PaceSearch(n *member.State, answer *protocol.Message) {
	if answer.Instance != 0 || n.Cfg.IsClusterFounder(answer.From.Name) && answer.Answer.Reason().Code != awaiting.FounderLeft {
		j.foundAt = n.Now
	} else if !n.Cfg.UsesRelays {
		j.searchAgainAt = j.searchedAt.Add(n.RetryPause(protocol.RetryInterval, 2*j.LongestPause(n, false), j.Attempts))
	}
}
