package join

import (
	"slices"

	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
)

// searchStride is the distance in the inventory between two nodes that a search asks. It is a prime above the size of
// any cluster, so the search reaches every node. It also passes a block of dead nodes quickly.
const searchStride = 2_654_435_761

// withSearch adds the next node of the inventory to the receivers of a request, unless a member or a founder has
// answered recently. The cluster may run while all contacts are off, and a host without a disk knows no other daemon
// after a reboot (G8). Any member redirects the node. With relays, only the node that speaks for its group searches
// (G15).
func (j *Joiner) withSearch(n *member.State, to []string) []string {
	isAnswered := n.Now.Since(max(j.FoundAt, n.Since)) < protocol.PromptRetryInterval+j.LongestPause(n, false)
	isSpokenFor := n.Cfg.UsesRelays && !j.Relay.speaksForGroup(n)
	if isAnswered || isSpokenFor || n.Cfg.NodeCount() == 0 {
		return to
	}
	j.searches++
	names := slices.Concat(n.Cfg.Inventory...)
	name := names[(n.Reg.Incarnation>>1+j.searches*searchStride)%uint64(len(names))]
	if name == n.Cfg.Self.Name { // The node may not recognize its own name as an address.
		return to
	}
	return n.Cfg.AppendPeer(to, n.AddressOf(name))
}
