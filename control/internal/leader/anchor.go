package leader

import (
	"slices"

	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// A decision needs a joint quorum: a quorum of the proposed view and a quorum of its anchor. The anchor is the newest
// view that the leader knows a majority of the founders to have on disk. The leader needs the same joint quorum to keep
// its leadership and to extend leases. This makes a restart safe (see package bootstrap). If a majority of the founders
// finds that the views on their disks can no longer reach a quorum, then no part of the old cluster can still be
// running, not even behind a partition.
//
// The founders record each decided view, but decisions do not wait for these writes. Once a majority has recorded a
// view, that view becomes its own anchor. Heartbeats announce this under the same sequence number, and the registers
// store it. A view that is proposed earlier inherits the previous view's anchor. It also skips a sequence number,
// because a register would otherwise mistake the anchor (Proposal.Old) for the members of the preceding view.
//
// A view and its anchor together are the value of Paxos. Values are ordered by ballot, then by sequence number, and
// last by whether the view is its own anchor. A leader stops requiring a set of voters only after a joint quorum has
// accepted the present value under the leader's own ballot. Otherwise a register that holds a value of an earlier
// ballot could win an election with a quorum of the dropped set. A new leader that inherits a view with an older anchor
// therefore has that view decided again, before it moves the anchor or proposes another view.
//
// While a majority of the founders is down, the group keeps running but can shrink only to half of the anchor. A group
// without founders is re-formed by the level above if it loses its quorum, so each of its decided views is its own
// anchor immediately.

// recordProgress tracks which founders have stored the voters of the leader's view on disk.
type recordProgress struct {
	// since is the sequence number of the first view with the current voters.
	since    uint64
	founders []record.Holder
	// founderList tracks a change of the founders. Its confirmations also apply to these voters only.
	founderList listProgress
}

// nextAnchor returns the sequence number of the next view, and the members of that view's anchor.
func (p *proposer) nextAnchor(n *member.State) (seq uint64, members rules.Bitmap) {
	v := &p.view
	if n.SameVoters(v.New, v.Old) {
		return v.Seq + 1, v.New
	}
	return v.Seq + 2, v.Old
}

// anchorVoters returns the voters of the anchor while a view is under vote. Those that the view omits need its roster
// too, because it may be impossible to decide without them.
func (p *proposer) anchorVoters(n *member.State) rules.Bitmap {
	if p.decided {
		return rules.Bitmap{}
	}
	return rules.Voters(n.Cfg.Level, p.view.Old)
}

// awaitsFounders reports whether the founders must record the last view before a view of the given members may
// follow it. That is the case if those members are no quorum of the anchor.
func (p *proposer) awaitsFounders(n *member.State, members rules.Bitmap) bool {
	_, anchor := p.nextAnchor(n)
	return p.decided && !n.SameVoters(anchor, p.view.New) && !n.IsQuorum(members, anchor)
}

// updateAnchor updates the anchor, and what the founders must record, after the leader's view has been decided.
func (p *proposer) updateAnchor(n *member.State) {
	if !n.HasFounders() || n.SameVoters(p.view.New, p.view.Old) {
		p.view.Old = p.view.New
	}
	if !n.SameVoters(p.view.New, p.previousMembers) || p.recorded.since == 0 {
		p.recorded = recordProgress{since: p.view.Seq}
		p.announceAt = 0 // Announce the view now, because founders that have left must record it too.
	}
}

// NoteRecorded notes that a founder has the voters of the given epoch on disk. Once a majority of the founders does,
// the view becomes its own anchor. The result reports whether the founder's record needs no older anchor.
func (p *proposer) NoteRecorded(n *member.State, founder record.Holder, epoch uint64) (settled bool) {
	w := &p.recorded
	if !p.hasPresentVoters(epoch) {
		return false
	}
	w.founders = record.WithHolder(w.founders, founder)
	if n.FounderQuorums().AreMetBy(w.founders) && !n.SameVoters(p.view.New, p.view.Old) {
		p.view.Old, p.heartbeatChanged = p.view.New, true
	}
	return p.isAnchorSettled(n)
}

// hasPresentVoters reports whether the view of an epoch is known to have the same voters as the leader's decided view.
func (p *proposer) hasPresentVoters(epoch uint64) bool {
	return p.decided && p.recorded.since != 0 && p.recorded.since <= epoch && epoch <= p.view.Seq
}

// isAnchorSettled reports whether a quorum of the voters knows that the leader's view is its own anchor. No later
// leader will then continue from an earlier view.
func (p *proposer) isAnchorSettled(n *member.State) bool {
	informed := rules.Bitmap{}
	for s := range p.view.New.All() {
		if a := &n.Tally.Members[s].Accepted; a.Ballot == p.ballot && a.Seq == p.view.Seq && n.SameVoters(a.New, a.Old) {
			informed.Set(s)
		}
	}
	return p.decided && n.SameVoters(p.view.New, p.view.Old) && n.IsQuorum(informed, p.view.New)
}

// announce sends the voters of this cluster to the contacts that are not voters, to show that it is running. Joining
// nodes ask the contacts first, and a founder among them must not bootstrap another instance. While the founders
// change, it also sends the record to all of them.
func (p *proposer) announce(n *member.State) {
	// Only the root announces the cluster. Its record follows its register, which learns of a decision from a
	// heartbeat.
	if n.Upper != nil || !p.decided || n.Reg.Committed.Seq != p.view.Seq {
		return
	}
	receivers := p.changeFounders(n)
	if n.WaitsUntil(p.announceAt) {
		return
	}
	p.announceAt = 0
	voters := rules.Voters(n.Cfg.Level, p.view.New)
	for _, to := range n.Cfg.Contacts[:min(len(n.Cfg.Contacts), rules.Slots)] {
		if !slices.ContainsFunc(p.roster.Entries, func(s rules.Entry) bool { return voters.Has(s.Slot) && isContact(&s.Peer, to, n.Cfg.Founders) }) {
			receivers = append(receivers, to)
		}
	}
	for _, to := range receivers {
		state := &record.BootstrapState{Register: n.Reg.Instance, Record: n.Record.InstanceRecord}
		n.SendMessage(to, protocol.Message{Kind: protocol.MessageState, Instance: n.Reg.Instance, State: state})
		p.announceAt = n.Now.Add(n.Cfg.FoundWait / 4)
		n.WakeAt(p.announceAt)
	}
}
