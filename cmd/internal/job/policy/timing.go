package policy

import "time"

// Timing holds the settings from which all timers are derived. All wrappers of a job must use the same values.
type Timing struct {
	Grace    time.Duration `json:"grace_ns"`    // Grace is the job's grace period.
	Interval time.Duration `json:"interval_ns"` // Interval is the cluster's heartbeat interval.
	Rounds   int           `json:"rounds"`      // Rounds is the number of missed heartbeats that removes a node.
}

const (
	// termTime is the longest time between SIGTERM and SIGKILL.
	termTime = time.Second
	// lateTermTime is the time between SIGTERM and SIGKILL if the wrapper stops at its last deadline.
	lateTermTime = 100 * time.Millisecond
	// killMargin allows for a late wake-up of a wrapper, and for the delivery of SIGKILL.
	killMargin = 100 * time.Millisecond
	// shutdownTime is how long a host may keep answering TCP probes after it has left in order to shut down.
	shutdownTime = 30 * time.Second
	// giveUpTime is how long a wrapper waits for processes to die, and for a restart beyond its expected time.
	giveUpTime = time.Minute
)

// Recovery returns the time that the cluster may need to grant leases again after a leader failed or a stall ended.
func (t Timing) Recovery() time.Duration {
	return max(400*time.Millisecond, 8*time.Duration(t.Rounds)*t.Interval)
}

// Recheck returns the time between two inquiries about a node that is out of the view.
func (t Timing) Recheck() time.Duration { return max(t.Grace, t.Recovery()) / 4 }

// limit returns the longest time for which a command runs without any evidence that one of its nodes is alive.
func (t Timing) limit() time.Duration { return t.Grace + t.Recovery() }

// slack returns how long a wrapper sleeps past the end of the last lease that it saw.
func (t Timing) slack() time.Duration { return 100*time.Millisecond + t.Grace/50 }

// skew returns how long after a removal another wrapper may still count the removed node as present. That wrapper's
// lease on the old view must end first, and the wrapper must then wake up.
func (t Timing) skew() time.Duration { return time.Duration(t.Rounds+2)*t.Interval + t.slack() }

// Fence returns the time after a node's removal at which every wrapper has sent SIGKILL, unless the node returned
// within the grace period.
func (t Timing) Fence() time.Duration {
	return withDrift(t.skew()+t.limit()+lateTermTime) + killMargin
}

// certain returns the length of an absence that every wrapper measures as at least the grace period.
func (t Timing) certain() time.Duration { return withDrift(t.skew() + t.Grace) }

// withDrift lengthens d so that it has also passed on a host whose clock runs 1% slower.
func withDrift(d time.Duration) time.Duration { return d + d/100 }
