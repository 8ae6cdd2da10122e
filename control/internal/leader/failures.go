package leader

import "rollcall/control/rules"

// failures holds the leader's verdicts on its members. After every round, Leader.detectFailures moves each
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
type failures struct {
	// suspects is the set of members that have missed at least rules.SuspectAt rounds, including those that have missed
	// enough to fail.
	suspects rules.Bitmap
	// failed is the set of members that must be removed.
	failed rules.Bitmap
	// rebooted is the subset of failed whose leases ended with a reboot.
	rebooted rules.Bitmap
	// accused is the subset of failed whose leases had already ended under the previous leader.
	accused rules.Bitmap
	// leaving is the set of members that have asked to be removed.
	leaving rules.Bitmap
	// retired is the set of child groups whose representatives have left. Their slots are kept for the next leaders.
	retired rules.Bitmap
	// dormant is the set of child groups whose representatives answer, but whose daemons are stale.
	dormant rules.Bitmap
	// wanted is the set of dormant groups that a node waits to join.
	wanted rules.Bitmap

	// askedToLeaveAt holds, by slot, when a voter last asked to leave. An entry counts only while its slot is in leaving.
	askedToLeaveAt map[uint16]rules.Time
	// retiredAt holds, by slot, when the representative left. An entry counts only while its slot is in retired.
	retiredAt map[uint16]rules.Time
	// returnBy holds, by slot, until when a member stays after the top level has lost its quorum (see away.go). The
	// member's first answer ends that time.
	returnBy map[uint16]rules.Time
	// reasons holds, by slot, why each failed member failed.
	reasons map[uint16]string
	// firstMissedAt is when the first heartbeat was sent that a failed member missed.
	firstMissedAt rules.Time
	// removeBy is the time by which failed members are removed even if other members are still suspected. It is 0 if
	// none has failed.
	removeBy rules.Time
	// missedBefore counts, by slot, the probes that a member missed before this node led. The member's first answer
	// resets the count.
	missedBefore [rules.Slots]uint8
}

// fail marks a member for removal. Members that fail until removeBy are removed in the same view.
func (f *failures) fail(slot uint16, why string, removeBy rules.Time) {
	if f.failed.Set(slot); f.removeBy == 0 {
		f.removeBy = removeBy
	}
	f.reasons[slot] = why
}

// failRebooted marks a member for removal because its host has rebooted.
func (f *failures) failRebooted(slot uint16, removeBy rules.Time) {
	f.fail(slot, "rebooted", removeBy)
	f.rebooted.Set(slot)
}

// keepFailed clears the failure of every member that is neither still silent nor rebooted.
func (f *failures) keepFailed(silent rules.Bitmap) {
	f.failed = f.failed.And(silent.Or(f.rebooted))
	f.resetDeadline()
}

// clear resets the verdict on a member that answered before it was removed.
func (f *failures) clear(slot uint16) {
	f.missedBefore[slot] = 0
	f.failed.Clear(slot)
	f.suspects.Clear(slot)
}

// reassign discards the verdicts on slots that are being given to other nodes.
func (f *failures) reassign(slots rules.Bitmap) {
	f.failed, f.rebooted, f.leaving = f.failed.Minus(slots), f.rebooted.Minus(slots), f.leaving.Minus(slots)
	f.retired = f.retired.Minus(slots)
}

// keepMembers discards the verdicts on nodes that are not members of the newly decided view.
func (f *failures) keepMembers(members rules.Bitmap) {
	f.failed, f.rebooted = f.failed.And(members), f.rebooted.And(members)
	f.accused, f.leaving, f.retired = f.accused.And(members), f.leaving.And(members), f.retired.And(members)
	f.resetDeadline()
}

// resetDeadline clears removeBy and firstMissedAt if no failed member is left.
func (f *failures) resetDeadline() {
	if f.failed.Empty() {
		f.removeBy, f.firstMissedAt = 0, 0
	}
}

// all returns every member that is suspected, has failed or is leaving.
func (f *failures) all() rules.Bitmap { return f.suspects.Or(f.failed).Or(f.leaving).Or(f.retired) }

// headless returns the slots whose holders may no longer lead their child groups.
func (f *failures) headless() rules.Bitmap { return f.suspects.Or(f.retired).Or(f.dormant) }
