package node

import (
	"time"

	"rollcall/control/internal/bootstrap"
	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/internal/record"
	"rollcall/control/rules"
)

// HandleReform forms this node's group anew: the level above decided, in a roster, that this node and nobody else
// begins the given generation. The message's Version is the generation, its Roster the members to take along. Those
// that still hold the registers that this node's roster names go on under their incarnations, and follow, because the
// higher generation wins everywhere. The first view follows no other, so its members alone decide it. Its seq is above
// all that they know, and above the message's Epoch.
func (n *Node) HandleReform(m *protocol.Message) {
	generation := uint16(m.Version)
	if n.Role == member.Left || n.Leaving || n.Reg.Promised.Generation() >= generation && n.Reg.State != rules.RegisterVacant {
		return
	}
	switch n.Reg.State {
	case rules.RegisterVacant:
		if n.Reg.Incarnation == 0 || record.Forbids(&n.Record.InstanceRecord, record.NewLifetime(m.Instance, generation)) {
			return
		}
		seat := rules.Entry{Slot: n.Cfg.FirstVoterSlot(), Peer: n.Self()}
		n.Command(rules.Command{
			Kind: rules.CommandJoin, Cluster: n.Cfg.ClusterID, Instance: m.Instance, Level: n.Cfg.Level, Group: n.Cfg.Group,
			Slot: seat.Slot,
		})
		n.Rosters = nil
		r := (&rules.Roster{}).With(seat)
		n.HoldRoster(r)
		n.begin(rules.NewBallot(generation, 1, seat.Slot), 1, rules.Of(seat.Slot), r, "formed by decree")
	case rules.RegisterMember:
		if n.Reg.Instance != m.Instance {
			return
		}
		r := n.RosterWithHash(n.Reg.Accepted.Roster)
		if r == nil {
			n.goOnWithout(n.Reg.Accepted.Roster)
			return
		}
		members, seq := rules.Of(n.Reg.Slot), max(m.Epoch, n.Reg.Accepted.Seq, n.Reg.Committed.Seq)
		for _, o := range m.Roster.Seats {
			if entry := r.At(o.Slot); entry != nil && entry.Name == o.Name && entry.Incarnation == o.Incarnation {
				members.Set(o.Slot)
			}
		}
		n.HoldRoster(r)
		n.begin(rules.NewBallot(generation, 1, n.Reg.Slot), seq+1, members, r, "formed anew by decree")
	default: // it has no part in a view that others could go on from
		n.removed("its group is formed anew")
	}
}

// goOnWithout asks for the roster that this node needs to take others along. When nobody gives it, those that had it
// lost it with their power. Then the group begins with this node alone, in another incarnation.
func (n *Node) goOnWithout(roster uint64) {
	if n.Joiner.MissingRoster != roster {
		n.Joiner.MissingRoster, n.Joiner.MissingSince = roster, n.Now
	}
	if n.Now.Since(n.Joiner.MissingSince) > protocol.JoinerTimeout {
		n.removed("nobody has the roster of its group's last view any more")
		return
	}
	n.Joiner.FetchRoster(n.State, roster)
}

// recoverFor is how long this node tries to carry out the order to recover: without a quorum candidates outbid each
// other, and one campaign may be too short to hear everybody.
const recoverFor = 10 * time.Second

// recover is the operator's decree for a group that lost its quorum and has nobody above: the members that answer go
// on in the next generation, without the others. If those are alive after all, and have a quorum, there are two
// clusters until they meet.
func (n *Node) recover() {
	why := ""
	switch {
	case n.Reg.State != rules.RegisterMember || !n.Place.Votes():
		why = "this node has no seat: order it on one that has"
	case n.Role == member.Leader || n.Now.Since(n.Reg.BeatAt) < n.Reg.Calm():
		why = "there is nothing to recover here: somebody leads"
	}
	if why != "" {
		n.Emit(protocol.Event{Kind: protocol.EventRefused, Why: why})
		return
	}
	n.candidate.RecoverUntil = n.Now.Add(recoverFor)
	if n.Role == member.Follower {
		n.stand(0, "ordered to recover the group")
	}
}

// recovers carries out the order to recover, once every member had time to promise.
func (n *Node) recovers() bool {
	t := n.Tally
	if !n.Now.Before(n.candidate.RecoverUntil) {
		return false
	}
	if heard := n.candidate.StartedAt.Add(n.Reg.Interval()); n.Now.Before(heard) {
		n.WakeAt(heard)
		return false
	}
	a, _ := n.candidate.HighestAccepted(n.State)
	r := n.RosterWithHash(a.Roster)
	if r == nil || !a.New.Has(n.Reg.Slot) {
		n.candidate.RecoverUntil = 0
		n.Emit(protocol.Event{Kind: protocol.EventRefused, Why: "this node does not know who the members are: order it on another seat"})
		return false
	}
	alive := t.Promises.Or(rules.Of(n.Reg.Slot))
	members := a.New.Minus(rules.Voters(n.Cfg.Level, a.New).Minus(alive))
	if len(r.Virtual) > 0 { // this node may not know all of the last view: each group comes back by another generation
		members = rules.Voters(n.Cfg.Level, members)
	}
	seq := max(a.Seq, n.Reg.Committed.Seq)
	for s := members.First(); s < rules.Slots; s = members.Next(s + 1) {
		seq = max(seq, t.Members[s].Accepted.Seq, t.Members[s].Committed)
	}
	n.candidate.RecoverUntil = 0
	n.HoldRoster(r)
	n.begin(rules.NewBallot(n.Reg.Promised.Generation()+1, 1, n.Reg.Slot), seq+bootstrap.SeqGap, members, r, "recovered by the operator's decree")
	return true
}
