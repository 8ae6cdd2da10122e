package degraded

// extent says how far the loss that one node observes reaches.
type extent string

const (
	extentPeer  extent = "peer"  // Pings to one peer are lost, and pings to that peer's neighbors arrive.
	extentGroup extent = "group" // Pings to one other group are lost, and pings to further groups arrive.
	extentFar   extent = "far"   // Pings to all other groups are lost, and pings within the node's group arrive.
	extentAll   extent = "all"   // Even pings within the node's group are lost.
	extentHost  extent = "host"  // The node fails a host check or is unstable, which needs no second opinion.
)

// claim is an observation of one node, or the same observation of several members of a group. A claim about the network
// always has two explanations, one at each end of the path, so the root needs further claims to choose between them.
type claim struct {
	Symptom
	Extent extent `json:"extent"`
	// Node is the observer, or for extentHost the faulty node. It is empty if the claim stands for most of the group.
	Node string `json:"node,omitempty"`
	// Peer is the other end of the path, for extentPeer.
	Peer string `json:"peer,omitempty"`
	// PeerGroup is the group at the other end, for extentPeer and extentGroup.
	PeerGroup uint16 `json:"peer_group,omitempty"`
	// Count is the number of nodes that make the claim.
	Count int `json:"count"`
}

func (c *claim) isValid() bool {
	if !c.Symptom.isValid() || !isCount(c.Count) || c.Node != "" && !isName(c.Node) {
		return false
	}
	switch c.Extent {
	case extentPeer:
		return c.Rail != NoRail && c.Node != "" && isName(c.Peer) && c.Peer != c.Node
	case extentGroup, extentFar, extentAll:
		return c.Rail != NoRail && c.Peer == ""
	}
	return c.Extent == extentHost && c.Rail == NoRail && c.Peer == ""
}
