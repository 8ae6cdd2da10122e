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
func (t *Failures) Fail(slot uint16, why string, removeBy uint64) {
	if t.Failed.Set(slot); t.RemoveBy == 0 {
		t.RemoveBy = removeBy
	}
	if t.Reasons == nil {
		t.Reasons = map[uint16]string{}
	}
	t.Reasons[slot] = why
}

// FailRebooted marks a member for removal because its host has rebooted.
func (t *Failures) FailRebooted(slot uint16, removeBy uint64) {
	t.Fail(slot, "rebooted", removeBy)
	t.Rebooted.Set(slot)
}

// KeepFailed clears the failure of every member that is neither still silent nor rebooted.
func (t *Failures) KeepFailed(silent rules.Bitmap) {
	t.Failed = t.Failed.And(silent.Or(t.Rebooted))
	t.resetDeadline()
}

// clear resets the verdict on a member that answered before it was removed.
func (t *Failures) clear(slot uint16) {
	t.MissedBefore[slot] = 0
	t.Failed.Clear(slot)
	t.Suspects.Clear(slot)
}

// Reassign discards the verdicts on slots that are being given to other nodes.
func (t *Failures) Reassign(slots rules.Bitmap) {
	t.Failed, t.Rebooted, t.Leaving = t.Failed.Minus(slots), t.Rebooted.Minus(slots), t.Leaving.Minus(slots)
	t.Retired = t.Retired.Minus(slots)
}

// keepMembers discards the verdicts on nodes that are not members of the newly decided view.
func (t *Failures) keepMembers(members rules.Bitmap) {
	t.Failed, t.Rebooted = t.Failed.And(members), t.Rebooted.And(members)
	t.Accused, t.Leaving, t.Retired = t.Accused.And(members), t.Leaving.And(members), t.Retired.And(members)
	t.resetDeadline()
}

// resetDeadline clears RemoveBy and FirstMissedAt if no failed member is left.
func (t *Failures) resetDeadline() {
	if t.Failed.Empty() {
		t.RemoveBy, t.FirstMissedAt = 0, 0
	}
}

// All returns every member that is suspected, has failed or is leaving.
func (t *Failures) All() rules.Bitmap { return t.Suspects.Or(t.Failed).Or(t.Leaving).Or(t.Retired) }

// Headless returns the slots whose holders may no longer lead their child groups.
func (t *Failures) Headless() rules.Bitmap { return t.Suspects.Or(t.Retired) }
