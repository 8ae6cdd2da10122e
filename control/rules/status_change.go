package rules

// heartbeatStatus is the information in a heartbeat, apart from the view, that the daemon displays or acts on.
type heartbeatStatus struct {
	heartbeatAt Time
	leader      uint16
	epoch       uint64
	interval    uint32
	valid       bool // whether the upper lease is running
	stale       Bitmap
	frozen      uint32
}

// statusChanged reports whether the last heartbeat changed the status. The first heartbeat does not count as a change.
// Neither does a new leader while a view is being voted on, because the daemon will wake up for that view anyway.
func (r *Register) statusChanged(before heartbeatStatus) bool {
	after := r.heartbeatStatus()
	if before.heartbeatAt == 0 {
		return false
	}
	after.heartbeatAt = before.heartbeatAt
	if r.Accepted.Seq != r.decidedSeq() {
		after.leader = before.leader
	}
	return after != before
}

func (r *Register) heartbeatStatus() heartbeatStatus {
	return heartbeatStatus{
		heartbeatAt: r.HeartbeatAt, leader: r.Leader(), epoch: r.Epoch, interval: r.IntervalUS,
		valid: r.HeartbeatAt < r.UpperUntil, stale: r.Stale, frozen: r.Frozen,
	}
}
