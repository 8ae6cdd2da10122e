package handover

import (
	"cmp"

	"rollcall/control/internal/member"
	"rollcall/control/rules"
)

// Representative decides when a host asks for the slot of its group, and when it releases that slot.
//
// A host that is no longer the leader keeps the slot until its successor takes over. If no successor appears in time,
// the group has probably lost its quorum. The host then releases the slot, so that the group can be re-formed.
type Representative struct {
	// notLeadingSince is when the wait for a successor began. It is 0 exactly while this host leads.
	notLeadingSince rules.Time
}

// Action is what a host must do with its node for the slot.
type Action uint8

// The values of Action.
const (
	Wait     Action = iota
	Ask             // create the node, which then asks for the slot
	AskAgain        // continue under a new incarnation, to which no earlier leave request or appointment applies
	Report          // report the group's state through the slot
	Release         // make the node leave gracefully
	Forget          // discard the node, which has no register
)

// Lead returns the action of a host that leads its group under a ballot. The host's node for the slot is n, which may
// be nil, and its register is reg. The argument leaving is set if the whole host is leaving.
func (r *Representative) Lead(n *member.State, reg *rules.Register, ballot rules.Ballot, leaving bool) Action {
	r.notLeadingSince = 0
	switch {
	case n == nil && leaving:
		return Wait
	case n == nil:
		return Ask
	// This host was elected again after it released the slot, and the leader above may have received its MessageLeave.
	case n.Leaving && !leaving && reg.State != rules.RegisterVacant:
		return AskAgain
	// The root has appointed this host on a request that a stall delayed, and the group has since elected it. That
	// earlier generation is out of the cluster's view, so it must not get a lease through this slot (G4, V1).
	case assignedBallot(n).Generation() > ballot.Generation():
		return AskAgain
	// Once the slot is released, start again with a new node. Until then, the root relies on this host's reports.
	case (n.Role == member.Left || n.Leaving) && reg.State == rules.RegisterVacant:
		return Forget
	}
	return Report
}

// Retire is like Lead for a host that does not lead. Its register in the group is group. The function waitsUntil must
// report whether a time is in the future, and if so request a step for it.
func (r *Representative) Retire(n *member.State, reg, group *rules.Register, now rules.Time, waitsUntil func(rules.Time) bool) Action {
	// Start the wait now, because a restarted daemon does not know what happened while it was down.
	r.notLeadingSince = cmp.Or(r.notLeadingSince, now)
	if n == nil {
		return Wait
	}
	joining := reg.State == rules.RegisterJoining
	appointed := joining && assignedBallot(n).Term() == 0
	// An appointed host cannot form its group until it has the slot, so its wait starts then. If this host is cut off
	// from the level above, the time without a leader may be due to a stall.
	if appointed || reg.State == rules.RegisterMember && now.Since(reg.HeartbeatAt) >= reg.Calm() {
		r.notLeadingSince = now
	}
	switch {
	case reg.State == rules.RegisterVacant && (n.Role == member.Left || n.Role == member.Absent):
		return Forget
	case waitsUntil(max(r.notLeadingSince, n.Since).Add(group.LostAfter())):
	case joining:
		return AskAgain
	case !n.Leaving:
		return Release
	}
	return Wait
}

// assignedBallot returns the ballot of the group below for which the newest roster gives n its slot, or 0 if it does
// not. The ballot of an appointment has no term.
func assignedBallot(n *member.State) rules.Ballot {
	self := n.Self()
	if entry := n.NewestRoster().Held(&self); entry != nil && n.Reg.State != rules.RegisterVacant {
		return entry.Below
	}
	return 0
}
