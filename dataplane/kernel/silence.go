package kernel

import (
	"time"

	"rollcall/control/rules"
)

// A BPF timer for each register wakes the daemon when the leader falls silent (bpf/follower/silence_timer.h). If the
// kernel has no BPF timers, the thread in Wait checks the registers at the same times. Only the daemon acts on a
// silence, so failures are detected equally fast. The price is that the daemon wakes up every ceil(k/2) intervals.

// firstHeartbeatPoll is how often watchSilence checks a register whose first heartbeat has yet to supply the interval.
const firstHeartbeatPoll = 10 * time.Millisecond

// startPendingTimers tries to start the silence timers that are not running yet.
func (k *Plane) startPendingTimers() {
	if k.ops.watch == nil {
		clear(k.timerPending[:])
	}
	if k.timerPending == [rules.Places]bool{} {
		return
	}
	k.onAllowedCPU(func() {
		for p := range k.timerPending {
			k.timerPending[p] = k.timerPending[p] && k.ops.startSilenceTimer(rules.Place(p)) != nil
		}
	})
}

// watchSilence does the work of the silence timers if the kernel has none. It adds WakeSilent to the pending wakes once
// for each silence, and returns the time at which it must be called again.
func (k *Plane) watchSilence() rules.Time {
	next := rules.MaxTime
	if k.ops.watch != nil {
		return next
	}
	now := k.Now() // A heartbeat that arrives after this time cannot count as overdue.
	for p := range k.silenceReported {
		var r rules.Register
		snapshot(&r, &k.pages.registers[p])
		switch silentAt := r.HeartbeatAt.Add(r.SilentAfter()); {
		case !r.Serves():
		case r.HeartbeatAt == 0 || r.SilentAfter() == 0:
			next = min(next, now.Add(firstHeartbeatPoll))
		case now < silentAt:
			next = min(next, silentAt)
		default:
			if k.silenceReported[p] != r.HeartbeatAt {
				k.silenceReported[p] = r.HeartbeatAt
				k.pending[p] |= rules.WakeSilent
			}
			next = min(next, now.Add(r.SilentAfter())) // Heartbeats may resume and stop again without a wake.
		}
	}
	return next
}
