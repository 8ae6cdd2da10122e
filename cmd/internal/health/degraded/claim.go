package degraded

import (
	"cmp"

	"rollcall/view"
)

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
	// Node is the observer, or for extentHost the faulty node. It is empty in a merged claim.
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

// isRemote reports whether c is about the paths to one or all other groups.
func (c *claim) isRemote() bool { return c.Extent == extentGroup || c.Extent == extentFar }

// covers reports whether c, a claim of self, accounts for loss on the path to peer.
func (c *claim) covers(rail int, self, peer view.Identity) bool {
	if c.Rail != rail {
		return false
	}
	switch c.Extent {
	case extentPeer:
		return c.Peer == peer.Name
	case extentGroup:
		return c.PeerGroup == peer.Group
	case extentFar:
		return self.Group != peer.Group
	}
	return c.Extent == extentAll
}

// compareSubjects orders claims by what they are about. It ignores the observer and the measurements.
func compareSubjects(a, b claim) int {
	return cmp.Or(
		cmp.Compare(a.Extent, b.Extent), cmp.Compare(a.Rail, b.Rail), cmp.Compare(a.Check, b.Check),
		cmp.Compare(a.PeerGroup, b.PeerGroup), cmp.Compare(a.Peer, b.Peer),
	)
}

// isSameClaim reports whether a and b have the same effect on the root's decisions.
func isSameClaim(a, b claim) bool {
	return compareSubjects(a, b) == 0 && a.Node == b.Node && min(a.Count, 2) == min(b.Count, 2)
}
