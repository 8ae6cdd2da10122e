package member

import (
	"slices"

	"rollcall/control/record"
	"rollcall/control/rules"
)

// If the founders hold all seats, they are called head nodes, and one quorum of them decides views, restarts and
// reserved generations.
//
// With three or more, that quorum is a majority of all head nodes. The voters still shrink when a head node fails, but
// no head node records such a view, so it never becomes the anchor (see package leader). Every decision then needs a
// quorum of the last view that seated all head nodes, and any majority of them can restart the cluster. A first view
// has no anchor, so it gets a seat for each absent head node instead (see package bootstrap). Neither rule is needed
// for safety, so a head node with another release or file may ignore them.
//
// Of two head nodes, the one that is a quorum by itself holds the deciding vote. The anchor moves only when both have
// stored it, so the vote cannot pass to the other head node unless the record of its holder shows that.

// AbsentHead is the incarnation in the seat of a head node that a first view lacks. No register has it, so the seat
// never votes, and the first leader removes it like that of a failed node.
const AbsentHead = 1

// CountsAbsentHeads reports whether this node votes at a top level whose quorum is a majority of all head nodes.
func (s *Settings) CountsAbsentHeads() bool { return s.FoundersHoldSeats && len(s.Founders) >= 3 }

// LacksHeads reports whether a view must not become the anchor, because it has lost the seat of a head node. A view
// with as many voters as its anchor is never worse than that anchor.
func (n *State) LacksHeads(a *rules.Proposal) bool {
	voters, anchorVoters := rules.Voters(n.Cfg.Level, a.New), rules.Voters(n.Cfg.Level, a.Old)
	return n.Cfg.CountsAbsentHeads() && voters.Len() < min(len(n.Cfg.Founders), anchorVoters.Len())
}

// IsNeededForQuorum reports whether the other head nodes could decide nothing without this one's seat, and no write to
// their disks will change that.
func (n *State) IsNeededForQuorum() bool {
	a := &n.Reg.Accepted
	return n.LacksHeads(a) && !n.IsQuorum(a.New.Minus(rules.Of(n.Reg.Slot)), a.Old)
}

// HasDecidingVote reports whether this node is one of two recorded head nodes, and may act for both. The argument known
// must contain this node's record. The node must be a quorum of every view in it, even if their instance is closed.
func (k *RecordKeeper) HasDecidingVote(known record.InstanceRecord) bool {
	c, heads := &k.node.Cfg, known.Founders.Quorums(nil).Names()
	isOneOfTwo := c.FoundersHoldSeats && len(heads) == 2 && len(known.Founders.Next) == 0 && slices.Contains(heads, c.Self.Name)
	if !isOneOfTwo || record.IsBlank(&k.InstanceRecord) {
		return false
	}
	known.Closed = false
	return !slices.ContainsFunc(record.PossiblyRunning(&known, 0), func(v record.BootstrapVote) bool {
		return !record.IsQuorum(&v, func(name string) bool { return name == c.Self.Name })
	})
}

// IsOnlyHead reports whether this node is the only founder, and holds the only seat.
func (k *RecordKeeper) IsOnlyHead() bool {
	c := &k.node.Cfg
	return c.FoundersHoldSeats && len(append(k.Founders.Quorums(nil), c.Founders).Names()) == 1
}

// MayRunVMs reports whether a host may run VMs in the cluster whose root has the given roster. That is the case once
// there is a table of VMs, even an empty one. The only head node cannot rule it out even without a table, because it
// may have been rolled back to a snapshot from before the first VM. Its file may be as old, so the groups' files count
// too.
func (n *State) MayRunVMs(r *rules.Roster) bool {
	return len(r.Virtual) > 0 || (n.Record.IsOnlyHead() && max(uint64(len(n.Cfg.VirtualHosts)), n.MostVMHosts) > 0)
}
