package vm

import "time"

// Stall is an interval in which a VM did not run because the host gave it no CPU time.
type Stall struct {
	Ended  time.Time
	Lasted time.Duration
}

// clockSkew is the most by which the wall clocks of two VMs differ, because each is set to whole seconds at boot.
const clockSkew = time.Second

// explains reports whether the stall alone could have caused a node's removal at the given time. The stalled VM may be
// the removed node or the leader. The stall must cover all but one of the rounds that a removal requires, and must
// overlap the period on which the removal was based.
func (s Stall) explains(removed time.Time, interval time.Duration, rounds int) bool {
	silence := time.Duration(rounds) * interval
	return s.Lasted >= silence-interval && s.Ended.After(removed.Add(-silence-clockSkew)) && s.Ended.Add(-s.Lasted).Before(removed.Add(clockSkew))
}
