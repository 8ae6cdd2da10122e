package leader

import (
	"slices"

	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/record"
)

// The root changes the list of founders if its own file asks for another one (see record.FounderList). It announces its
// record, which contains the list, to the old and the new founders. Their confirmations show that they have stored the
// list, the voters and the VM table, so the new founders know all that the old ones did before they count alone.

// listProgress tracks which founders have confirmed the root's list of founders.
type listProgress struct {
	list record.FounderList
	// supporters lists the holders whose files ask for the same founders as the root's file.
	holders, supporters []record.Holder
}

// NoteConfirmation counts a founder's confirmation of an announcement, if it is for the present list and voters.
func (p *proposer) NoteConfirmation(n *member.State, m *protocol.Message) {
	if w := &p.recorded.founderList; m.Wanted != 0 && w.list.Equal(protocol.FoundersIn(m)) && p.hasPresentVoters(m.Epoch) {
		w.add(protocol.HolderOf(m), m.Wanted == n.Cfg.WantedFounders())
	}
}

func (w *listProgress) add(h record.Holder, supports bool) {
	w.holders = record.WithHolder(w.holders, h)
	if supports {
		w.supporters = record.WithHolder(w.supporters, h)
	}
}

// changeFounders works toward the founders in the root's file. It returns the addresses of the founders that must get
// the root's record for that, which are none if the cluster has those founders.
func (p *proposer) changeFounders(n *member.State) (addresses []string) {
	if !n.HasFounders() || n.Record.Founders.Is(n.Cfg.Founders) {
		return nil
	}
	if p.isAnchorSettled(n) && !p.awaitsNewHeads(n) {
		p.advanceFounders(n)
	}
	for _, name := range append(n.FounderQuorums(), n.Cfg.Founders).Names() {
		addresses = n.Cfg.AppendPeer(addresses, n.AddressOf(name))
	}
	return addresses
}

// awaitsNewHeads reports whether the list must stay as it is, because a head node in the root's file has no seat yet.
// An operator may switch the former head nodes off as soon as the list has changed.
func (p *proposer) awaitsNewHeads(n *member.State) bool {
	return OnlyFoundersVote(n) && slices.ContainsFunc(n.Cfg.Founders, func(name string) bool { return !p.hasSeat(n, name) })
}

// hasSeat reports whether the named node is a voter in a view that may still be decided.
func (p *proposer) hasSeat(n *member.State, name string) bool {
	e := n.Cfg.VoterNamed(p.roster, name)
	return e != nil && e.Incarnation != member.AbsentHead && p.InView().Has(e.Slot)
}

// advanceFounders takes the next step of the change if enough founders have confirmed the last one.
func (p *proposer) advanceFounders(n *member.State) {
	r, w := &n.Record, &p.recorded.founderList
	if !p.hasPresentVoters(r.Epoch) {
		r.Settle(p.view.Seq)
	}
	if w.list.Equal(&r.Founders) && !r.IsUnsaved() {
		w.add(r.Holder(), true)
		term := record.Stamp{Instance: n.Reg.Instance, Ballot: p.ballot}
		r.LearnFounders(new(r.Founders.Advance(term, record.Identity(n.Reg.Incarnation), n.Cfg.Founders, w.holders, w.supporters)))
	}
	if !w.list.Equal(&r.Founders) {
		*w, p.announceAt = listProgress{list: r.Founders}, 0
		n.WakeAt(n.Now)
	}
}
