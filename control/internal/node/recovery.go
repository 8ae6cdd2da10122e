package node

import (
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// HandleReform re-forms this node's group at the root's request. Level 1 has decided, in a roster, that only this node
// may start the generation in m.Version.
//
// The message's roster lists the survivors. Those that are in the newest view that this node knows become
// members and keep their incarnations. They follow this node because a ballot of a higher generation beats all earlier
// ballots. The first view has no predecessor, so its own members decide it. Its sequence number exceeds m.Epoch,
// which is that of the survivors' newest view. A node without a register instead forms the group alone, and starts at
// sequence number 1. A node whose last first view was never decided also starts alone, which cannot fail. Survivors
// whose frames do not arrive would otherwise make each attempt use up a generation.
func (n *Node) HandleReform(m *protocol.Message) {
	generation := uint16(m.Version)
	outdated := n.Reg.Promised.Generation() >= generation
	if n.Role == member.Left || n.Leaving || outdated {
		return
	}
	switch {
	case n.Reg.State == rules.RegisterVacant:
		l := record.NewLifetime(m.Instance, generation)
		if n.Reg.Incarnation == 0 || record.Forbids(&n.Record.InstanceRecord, l) {
			return
		}
		n.takeSlot(l, n.Cfg.FirstVoterSlot())
		r := new(rules.Roster).With(rules.Entry{Slot: n.Reg.Slot, Peer: n.Self()})
		n.leadFirstView(generation, 1, rules.Of(n.Reg.Slot), rules.Bitmap{}, r, "formed at the cluster leader's request")
	// A removed node may have accepted a multicast view that omits it, and must not return (G4).
	case n.Reg.State == rules.RegisterMember && n.Reg.Accepted.New.Has(n.Reg.Slot):
		if n.Reg.Instance != m.Instance {
			return
		}
		r := n.RosterWithHash(n.Reg.Accepted.Roster)
		if r == nil { // All copies may have been lost, but the survivors have named their own slots.
			r = m.Roster.With(rules.Entry{Slot: n.Reg.Slot, Peer: n.Self()})
		}
		members, seq := rules.Of(n.Reg.Slot), max(m.Epoch, n.Reg.Accepted.Seq, n.Reg.Committed.Seq)
		isRetry := n.Reg.Accepted.Ballot.Generation() > n.Reg.Committed.Ballot.Generation()
		for _, o := range m.Roster.Entries {
			// A roster still names the nodes that were removed, and they must not return (G4).
			if entry := r.Held(&o.Peer); !isRetry && n.Reg.Accepted.New.Has(o.Slot) && entry != nil && entry.Slot == o.Slot {
				members.Set(o.Slot)
			}
		}
		n.leadFirstView(generation, seq+1, members, rules.Bitmap{}, r, "re-formed at the cluster leader's request")
	default: // The node belongs to no view from which the group could continue.
		n.handleRemoval("this node's group is being re-formed")
	}
}

// recoveryTimeout is how long a node tries to execute `rollcall recover`. It covers several campaigns, because
// candidates without a quorum outbid each other, and a single campaign may be too short to hear all survivors.
const recoveryTimeout = 10 * time.Second

// startRecovery begins `rollcall recover` for a top level that has lost its quorum. The voters that answer continue in
// the next generation, without the others.
//
// This is unsafe if the missing voters are alive and have a quorum. There are then two clusters until they can reach
// each other again.
func (n *Node) startRecovery() {
	switch {
	case n.Reg.State != rules.RegisterMember || !n.Place.Votes():
		n.Emit(protocol.Event{Kind: protocol.EventRefused, Why: "this node is not a voter; run the command on a node that has a seat"})
	case n.Role == member.Leader || n.Now.Since(n.Reg.HeartbeatAt) < n.Reg.Calm():
		n.Emit(protocol.Event{Kind: protocol.EventRefused, Why: "there is nothing to recover, because the group has a leader"})
	default:
		n.candidate.RecoverUntil = n.Now.Add(recoveryTimeout)
		if n.Role == member.Follower {
			n.startCampaign(0, "an operator requested recovery")
		}
	}
}

// finishRecovery starts the next generation if a recovery is pending and the voters have had one interval to promise.
// It reports whether it did.
func (n *Node) finishRecovery() bool {
	t := n.Tally
	if !n.Now.Before(n.candidate.RecoverUntil) || n.WaitsUntil(n.candidate.StartedAt.Add(n.Reg.Interval())) {
		return false
	}
	n.candidate.RecoverUntil = 0
	a, _ := n.candidate.HighestAccepted(n.State)
	r := n.RosterWithHash(a.Roster)
	if r == nil || !a.New.Has(n.Reg.Slot) {
		n.Emit(protocol.Event{
			Kind: protocol.EventRefused, Why: "this node does not know the current members; run the command on another node that has a seat",
		})
		return false
	}
	alive := t.Promises.Or(rules.Of(n.Reg.Slot))
	members := a.New.Minus(rules.Voters(n.Cfg.Level, a.New).Minus(alive))
	// This node may not know the whole last view. Drop all groups, so that each returns in a new generation and no VM
	// runs twice.
	if len(r.Virtual) > 0 {
		members = rules.Voters(n.Cfg.Level, members)
	}
	generation := record.NextGeneration(&n.Record.InstanceRecord, max(n.Reg.Promised, t.Outbid).Generation())
	n.leadFirstView(generation, record.FirstEpoch(generation), members, rules.Bitmap{}, r, "recovered at the operator's request")
	return true
}
