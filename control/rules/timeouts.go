package rules

import "time"

// These timeouts apply when a leader is silent. They are derived from the parameters in its last heartbeat.

// Calm returns the election hold-off, which is the time after a heartbeat during which the register refuses prepares.
// It is k+1 intervals.
func (r *Register) Calm() time.Duration { return time.Duration(r.Rounds+1) * r.Interval() }

// SilentAfter returns the time after a heartbeat at which a member starts to suspect its leader. It is ceil(k/2)
// intervals.
func (r *Register) SilentAfter() time.Duration {
	return time.Duration(SuspectAfter(int(r.Rounds))) * r.Interval()
}

// LostAfter returns the time after a heartbeat at which a member considers its leader lost and asks other nodes about
// its group.
func (r *Register) LostAfter() time.Duration { return 2*r.Calm() + time.Second }
