package policy

import "time"

// Timing holds the settings from which all timers are derived. All wrappers of a job must use the same values.
type Timing struct {
	Grace    time.Duration `json:"grace_ns"`    // Grace is the job's grace period.
	Interval time.Duration `json:"interval_ns"` // Interval is the cluster's heartbeat interval.
	Rounds   int           `json:"rounds"`      // Rounds is the number of missed heartbeats that removes a node.
	// KillWait is the time between SIGTERM and SIGKILL. A value below KillWaitMin counts as that.
	KillWait time.Duration `json:"kill_wait_ns"`
	// VerdictTime limits how long a scheduler's job waits for a silent node. If it is 0, the job does not wait.
	VerdictTime time.Duration `json:"verdict_time_ns"`
}

const (
	// KillWaitMin is the shortest time between SIGTERM and SIGKILL for processes that may still run.
	KillWaitMin = time.Second
	// signalMargin allows for a late wake-up of a wrapper, and for the delivery of SIGSTOP.
	signalMargin = 200 * time.Millisecond
	// pollTime is the time between two checks of something local that sends no notification.
	pollTime = 20 * time.Millisecond
	// shutdownTime is how long a host may keep answering TCP probes after it has left in order to shut down.
	shutdownTime = 30 * time.Second
	// joinTime is how long the wrappers of a job may take to start, or to get ready, before a missing one is reported.
	joinTime = 10 * time.Second
	// giveUpTime is how long a wrapper waits for processes to die, and for a restart beyond its expected time.
	giveUpTime = time.Minute
	// requeueSpread is the time over which the wrappers of a job spread their attempts to requeue it. The first attempt
	// that succeeds ends the others.
	requeueSpread = 5 * time.Second
	// SchedulerTimeout limits how long a request to the scheduler is repeated. That normally ends the job much earlier.
	SchedulerTimeout = 24 * time.Hour
)

// killWait returns the time between SIGTERM and SIGKILL.
func (t Timing) killWait() time.Duration { return max(t.KillWait, KillWaitMin) }

// Recovery returns the time that the cluster may need to grant leases again after a leader failed or a stall ended.
func (t Timing) Recovery() time.Duration {
	return max(400*time.Millisecond, 8*time.Duration(t.Rounds)*t.Interval)
}

// Term returns how long a permit lasts, and how long an answer from a node counts as evidence that it is alive.
func (t Timing) Term() time.Duration { return max(t.Grace, t.Recovery()) }

// Recheck returns the time between two renewals of a permit, and between two probes of a node.
func (t Timing) Recheck() time.Duration { return t.Term() / 4 }

// ProbeTimeout returns how long a TCP probe waits for an answer.
func (t Timing) ProbeTimeout() time.Duration {
	return min(max(50*time.Millisecond, 2*t.Interval, t.Grace/10), time.Second)
}

// slack returns how long a wrapper sleeps past the end of the last lease that it saw.
func (t Timing) slack() time.Duration { return 100*time.Millisecond + t.Grace/50 }

// skew returns how long after a change of the view another wrapper may still act on the old view. That wrapper's lease
// on the old view must end first, and the wrapper must then wake up.
func (t Timing) skew() time.Duration { return time.Duration(t.Rounds+2)*t.Interval + t.slack() }

// Fence returns the time after a node's removal at which its processes are paused, unless the node has a permit.
func (t Timing) Fence() time.Duration { return withDrift(t.skew()+t.Grace) + signalMargin }

// permitFence returns the time after a request to stop at which every permit has expired.
func (t Timing) permitFence() time.Duration { return withDrift(t.skew()+t.Term()) + signalMargin }

// withDrift lengthens d so that it has also passed on a host whose clock runs 1% slower.
func withDrift(d time.Duration) time.Duration { return d + d/100 }

// RequeueDelay returns how long the wrapper or guard at the given position waits before it tries to requeue the job.
func RequeueDelay(position int) time.Duration {
	return min(time.Duration(position)*requeueSpread/25, requeueSpread)
}
