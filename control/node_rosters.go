package control

import (
	"time"

	"rollcall/control/virtual"
)

// heldRoster is a roster with its version, which takes a hash to compute.
type heldRoster struct {
	*Roster
	version uint64
	table   uint64 // hash of its table of virtual clusters; 0: it has none
}

func held(r *Roster) heldRoster {
	h := heldRoster{Roster: r, version: r.Version()}
	if len(r.Virtual) > 0 {
		h.table = virtual.HashOf(r.Virtual)
	}
	return h
}

// rosterOf returns the held roster of a version, or nil.
func (n *member) rosterOf(version uint64) *Roster {
	for _, r := range n.rosters {
		if r.version == version {
			return r.Roster
		}
	}
	return nil
}

// holdRoster makes r the newest roster held.
func (n *member) holdRoster(r *Roster) {
	newest := held(r)
	version := newest.version
	if len(n.rosters) > 0 && n.rosters[0].version == version && n.reg.Rosters[0] == version {
		return
	}
	kept := []heldRoster{newest}
	keep := func(needed bool) {
		for _, o := range n.rosters {
			is := o.version == n.reg.Accepted.Roster || o.version == n.reg.Committed.Roster
			if is == needed && o.version != version && len(kept) < HeldRosters {
				kept = append(kept, o)
			}
		}
	}
	keep(true) // the views in force rest on these, however many came since
	keep(false)
	n.rosters = kept
	c := Command{Kind: CommandHold}
	for i, o := range kept {
		c.Rosters[i] = o.version
	}
	n.command(c)
	n.out.Rosters = nil
	for _, o := range kept {
		n.out.Rosters = append(n.out.Rosters, o.Roster)
	}
}

// peerIn is the node in a slot by the newest roster that names it.
func (n *member) peerIn(slot uint16) Peer {
	for _, r := range n.rosters {
		if s := r.At(slot); s != nil {
			return s.Peer
		}
	}
	return Peer{}
}

func (n *member) nameOf(slot uint16) string { return n.peerIn(slot).Name }
func (n *member) rpcOf(slot uint16) string  { return n.peerIn(slot).RPC }

// names lists the nodes in the slots of b.
func (n *member) names(b Bitmap) []string {
	var l []string
	for s := b.First(); s < Slots; s = b.Next(s + 1) {
		l = append(l, n.nameOf(s))
	}
	return l
}

// The first and the longest pause between requests for a missing roster.
const (
	fetchEvery = 200 * time.Millisecond
	fetchMost  = time.Second
)

// fetch asks for a roster that is missing: the leader and, since that may be the one that is
// gone, by turns whoever may know.
func (j *joining) fetch(n *member, version uint64) {
	if j.fetchAt != 0 && n.now.Before(j.fetchAt) {
		n.wakeAt(j.fetchAt)
		return
	}
	j.fetchAt = n.now.Add(n.retryPause(fetchEvery, fetchMost, j.fetches))
	j.fetches++
	n.wakeAt(j.fetchAt)
	m := Message{Kind: MessageFetch, Instance: n.reg.Instance, Version: version}
	leader := n.rpcOf(n.reg.Leader())
	n.sendMessage(leader, m)
	if l := j.rosterSources(n); len(l) > 0 {
		if to := l[j.turn%len(l)]; to != leader {
			n.sendMessage(to, m)
		}
		j.turn++
	}
}

// rosterSources lists the daemons that are asked for a roster besides the leader. In a crowded cluster the first
// request goes to the leader alone. If the cluster uses relays, only nodes of the own group are asked, each node
// beginning with another one, because the contacts do not hold the group's roster.
func (j *joining) rosterSources(n *member) []string {
	switch {
	case j.fetches == 1 && n.isCrowded() && n.now.Since(n.reg.BeatAt) < n.reg.SilentAfter():
		return nil
	case !n.cfg.relayed:
		return j.askable(n)
	}
	names := n.cfg.Allowed
	return n.withOther(nil, n.addressOf(names[(int(n.reg.Slot)+spread(j.fetches, len(names)))%len(names)]))
}

// fetched answers with the roster asked for. Who is out of the group may be the last that has it: members vote without
// it while their daemons are away, and the leader may be gone when these are back.
func (n *Node) fetched(m *Message) {
	if n.reg.State == RegisterVacant {
		// the record of who is no founder ends with its daemon, and without the table nobody knows who runs what
		if r := n.rosterOf(m.Version); r != nil && (m.Instance == n.record.Instance || len(r.Virtual) > 0) {
			n.sendMessage(m.From.RPC, Message{Kind: MessageRoster, Instance: m.Instance, Roster: r})
		}
		return
	}
	if m.Instance != n.reg.Instance || len(n.rosters) == 0 {
		return
	}
	r, c := n.rosterOf(m.Version), &n.reg.Committed
	switch {
	case n.role == roleLeader:
		if r == nil { // whoever lacks that of a view long gone goes on by this
			r, _ = n.lead.newest()
		}
		n.sendMessage(m.From.RPC, n.lead.rosterMessage(n.member, r))
		return
	case r == nil && m.Version == 0:
		r = n.rosters[0].Roster
	}
	if r != nil {
		n.sendMessage(m.From.RPC, n.withVoters(Message{Kind: MessageRoster, Roster: r}, c.Seq, c.Members, n.reg.Accepted.New))
	}
}

// rosterFor returns a roster that names the members of c: the view's own, or else any by which it has the same content,
// since a member may vote for a view before its daemon gets the roster. A register that learnt of the decision through
// the next proposal knows neither version nor digest, but every later roster names those members as well.
func (n *Node) rosterFor(c *Commit) *Roster {
	if c.Roster == 0 {
		return n.rosterOf(n.reg.Accepted.Roster)
	}
	r := n.rosterOf(c.Roster)
	for i := 0; r == nil && i < len(n.rosters) && n.cfg.Level == 0; i++ {
		if v := n.viewOf(n.reg.Instance, c.Ballot.Generation(), c.Seq, c.Members, n.rosters[i].Roster); v != nil && v.Hash() == c.Digest {
			r = n.rosters[i].Roster
		}
	}
	return r
}

// acceptedRoster returns a roster by which this node can go on from what it accepted, or nil.
func (n *Node) acceptedRoster() *Roster {
	if c := &n.reg.Committed; c.Seq == n.reg.Accepted.Seq {
		return n.rosterFor(c)
	}
	return n.rosterOf(n.reg.Accepted.Roster)
}
