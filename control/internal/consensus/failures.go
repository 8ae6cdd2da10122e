package consensus

import "rollcall/control/rules"

// Failures holds the leader's verdicts on its members. After every round, leader.Leader.DetectFailures moves each
// member between these states:
//
//	       missed some rounds          missed k rounds
//	healthy ───────────────────▶ suspect ───────────────▶ failed ───▶ removed by the next view
//	 ▲                            │                       │
//	 └────────────────────────────┴───────────────────────┘
//	                         answered
//
// A member also fails without missing k rounds if it has rebooted, or if the previous leader accused it when it gave up
// leadership. An answer does not clear the failure of a rebooted member. A member that leaves gracefully is removed
// without having failed.
type Failures struct {
	// Suspects is the set of members that have missed at least rules.SuspectAt rounds, including those that have missed
	// enough to fail.
	Suspects rules.Bitmap
	// Failed is the set of members that must be removed.
	Failed rules.Bitmap
	// Rebooted is the subset of Failed whose leases ended with a reboot.
	Rebooted rules.Bitmap
	// Accused is the subset of Failed whose leases had already ended under the previous leader.
	Accused rules.Bitmap
	// Leaving is the set of members that have asked to be removed.
	Leaving rules.Bitmap
	// Retired is the set of child groups whose representatives have left. Their slots are kept for the next leaders.
	Retired rules.Bitmap

	// RetiredAt holds, by slot, when each of those representatives left.
	RetiredAt map[uint16]rules.Time
	// Reasons holds, by slot, why each failed member failed.
	Reasons map[uint16]string
	// FirstMissedAt is when the first heartbeat was sent that a failed member missed.
	FirstMissedAt rules.Time
	// RemoveBy is the round by which failed members are removed even if other members are still suspected. It is 0 if
	// none has failed.
	RemoveBy uint64
	// MissedBefore counts, by slot, the probes that a member missed before this node led. The member's first answer
	// resets the count.
	MissedBefore [rules.Slots]uint8
}

// Fail marks a member for removal. Members that fail until the round removeBy are removed in the same view.
func (f *Failures) Fail(slot uint16, why string, removeBy uint64) {
	if f.Failed.Set(slot); f.RemoveBy == 0 {
		f.RemoveBy = removeBy
	}
	if f.Reasons == nil {
		f.Reasons = map[uint16]string{}
	}
	f.Reasons[slot] = why
}

// FailRebooted marks a member for removal because its host has rebooted.
func (f *Failures) FailRebooted(slot uint16, removeBy uint64) {
	f.Fail(slot, "rebooted", removeBy)
	f.Rebooted.Set(slot)
}

// KeepFailed clears the failure of every member that is neither still silent nor rebooted.
func (f *Failures) KeepFailed(silent rules.Bitmap) {
	f.Failed = f.Failed.And(silent.Or(f.Rebooted))
	f.resetDeadline()
}

// clear resets the verdict on a member that answered before it was removed.
func (f *Failures) clear(slot uint16) {
	f.MissedBefore[slot] = 0
	f.Failed.Clear(slot)
	f.Suspects.Clear(slot)
}

// Reassign discards the verdicts on slots that are being given to other nodes.
func (f *Failures) Reassign(slots rules.Bitmap) {
	f.Failed, f.Rebooted, f.Leaving = f.Failed.Minus(slots), f.Rebooted.Minus(slots), f.Leaving.Minus(slots)
	f.Retired = f.Retired.Minus(slots)
}

// keepMembers discards the verdicts on nodes that are not members of the newly decided view.
func (f *Failures) keepMembers(members rules.Bitmap) {
	f.Failed, f.Rebooted = f.Failed.And(members), f.Rebooted.And(members)
	f.Accused, f.Leaving, f.Retired = f.Accused.And(members), f.Leaving.And(members), f.Retired.And(members)
	f.resetDeadline()
}

// resetDeadline clears RemoveBy and FirstMissedAt if no failed member is left.
func (f *Failures) resetDeadline() {
	if f.Failed.Empty() {
		f.RemoveBy, f.FirstMissedAt = 0, 0
	}
}

// All returns every member that is suspected, has failed or is leaving.
func (f *Failures) All() rules.Bitmap { return f.Suspects.Or(f.Failed).Or(f.Leaving).Or(f.Retired) }

// Headless returns the slots whose holders may no longer lead their child groups.
func (f *Failures) Headless() rules.Bitmap { return f.Suspects.Or(f.Retired) }
