package member

import (
	"strings"

	"rollcall/control/rules"
	"rollcall/control/virtual"
)

// FreeSlot returns a slot from first on that is not busy, preferring one that r has never assigned. It returns
// rules.Slots if there is none.
func FreeSlot(r *rules.Roster, first uint16, busy rules.Bitmap) uint16 {
	reusable := uint16(rules.Slots)
	for s := first; s < rules.Slots; s++ {
		switch {
		case busy.Has(s):
		case r.At(s) == nil:
			return s
		case reusable == rules.Slots:
			reusable = s
		}
	}
	return reusable
}

// HeldRoster is a roster together with its hashes, which are expensive to compute.
type HeldRoster struct {
	*rules.Roster
	// Hash is the result of Roster.Version.
	Hash uint64
	// TableHash is the hash of the roster's table of virtual clusters, or 0 if it has none.
	TableHash uint64
}

// NewHeldRoster computes the hashes of a roster.
func NewHeldRoster(r *rules.Roster) HeldRoster {
	h := HeldRoster{Roster: r, Hash: r.Version()}
	if len(r.Virtual) > 0 {
		h.TableHash = virtual.HashOf(r.Virtual)
	}
	return h
}

// RosterWithHash returns the held roster with the given hash, or nil.
func (n *State) RosterWithHash(version uint64) *rules.Roster {
	for _, r := range n.Rosters {
		if r.Hash == version {
			return r.Roster
		}
	}
	return nil
}

// NewestRoster returns the newest roster that the node holds. The result is empty if the node holds none.
func (n *State) NewestRoster() *rules.Roster {
	if len(n.Rosters) == 0 {
		return new(rules.Roster)
	}
	return n.Rosters[0].Roster
}

// HoldRoster makes r the newest roster that the node holds. If there are too many rosters, it drops the oldest one that
// neither the accepted nor the decided view uses.
func (n *State) HoldRoster(r *rules.Roster) {
	newest := NewHeldRoster(r)
	version := newest.Hash
	if len(n.Rosters) > 0 && n.Rosters[0].Hash == version && n.Reg.Rosters[0] == version {
		return
	}
	kept := []HeldRoster{newest}
	keep := func(needed bool) {
		for _, o := range n.Rosters {
			inUse := o.Hash == n.Reg.Accepted.Roster || o.Hash == n.Reg.Committed.Roster
			if inUse == needed && o.Hash != version && len(kept) < rules.HeldRosters {
				kept = append(kept, o)
			}
		}
	}
	keep(true) // The rosters of the current views have priority, however old they are.
	keep(false)
	n.Rosters = kept
	c := rules.Operation{Kind: rules.OperationHold}
	n.Out.Rosters = nil
	for i, o := range kept {
		c.Rosters[i] = o.Hash
		n.Out.Rosters = append(n.Out.Rosters, o.Roster)
	}
	n.Operate(c)
}

// peerIn returns the node in a slot according to the newest roster that assigns the slot, or the zero Peer.
func (n *State) peerIn(slot uint16) rules.Peer {
	for _, r := range n.Rosters {
		if s := r.At(slot); s != nil {
			return s.Peer
		}
	}
	return rules.Peer{}
}

// NameOf returns the name of the node in a slot, or "" if no roster names it.
func (n *State) NameOf(slot uint16) string { return n.peerIn(slot).Name }

// AddressAt returns the RPC address of the node in a slot, or "" if no roster names it.
func (n *State) AddressAt(slot uint16) string { return n.peerIn(slot).RPC }

// NamesOf returns the names of the nodes in a set of slots.
func (n *State) NamesOf(b rules.Bitmap) []string {
	var l []string
	for s := range b.All() {
		l = append(l, n.NameOf(s))
	}
	return l
}

// AddressOf returns the RPC address of a node: the address in a roster if one names the node, and otherwise its
// name with this node's port.
func (n *State) AddressOf(name string) string {
	for _, r := range n.Rosters {
		if e := r.Named(name); e != nil {
			return e.RPC
		}
	}
	return n.Cfg.AddressByName(name)
}

// AddressByName returns a node's name with this node's RPC port.
func (s *Settings) AddressByName(name string) string {
	own := s.Self.RPC
	if colon := strings.LastIndexByte(own, ':'); colon >= 0 {
		return name + own[colon:]
	}
	return name
}

// RosterFor returns a roster that names the members of c, or nil. If the node lacks the view's own roster, any roster
// that yields the same digest will do. That case arises because a register can vote for a view before its daemon has
// the roster.
//
// A register that learned of the decision from the next proposal knows neither the roster's hash nor the digest. The
// roster of that proposal is used then, because it names the same members. The roster of any later proposal may have
// given their slots to other incarnations (G1).
func (n *State) RosterFor(c *rules.Commit) *rules.Roster {
	if a := &n.Reg.Accepted; c.Roster == 0 {
		if a.Seq > c.Seq+1 || a.Ballot.Generation() != c.Ballot.Generation() {
			return nil
		}
		return n.RosterWithHash(a.Roster)
	}
	r := n.RosterWithHash(c.Roster)
	for i := 0; r == nil && i < len(n.Rosters) && n.Cfg.Level == 0; i++ {
		if v := n.BuildView(n.Reg.Instance, c.Ballot.Generation(), c.Seq, c.Members, n.Rosters[i].Roster); v != nil && v.Hash() == c.Digest {
			r = n.Rosters[i].Roster
		}
	}
	return r
}

// AcceptedRoster returns a roster that names the members of the accepted view, or nil. The node cannot lead without
// one.
func (n *State) AcceptedRoster() *rules.Roster {
	if n.IsAcceptedDecided() {
		return n.RosterFor(&n.Reg.Committed)
	}
	return n.RosterWithHash(n.Reg.Accepted.Roster)
}
