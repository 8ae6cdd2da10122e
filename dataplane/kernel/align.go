package kernel

import (
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

// A tightly coupled job pays once for interruptions that are simultaneous on all its nodes. A group's leader therefore
// shifts its clock until it ticks with the heartbeats from the level above. The protocol works with any phase, so an
// attempt that is late or fails is simply dropped. Only the plane.Worker may call the methods in this file.

const (
	// alignedIntervalMin is the shortest interval that leaves the worker time to act between two ticks.
	alignedIntervalMin = 50 * time.Millisecond
	// alignedLag is the time from a heartbeat from above until the tick, which then passes down the newest lease. The
	// clock is corrected if it is off by more than this. A correction interrupts the job too.
	alignedLag = time.Millisecond
	// shiftNotice is how long before a shift the worker wakes up, because Go's timers can be a millisecond late.
	shiftNotice = 2 * time.Millisecond
)

// shiftToward returns the delay of the next tick that brings a clock closer to the phase of goal, or 0 if it is close
// enough. One shift is small, so that it uses little of the members' timeout. isLast is false if more must follow.
func shiftToward(tick, goal rules.Time, interval time.Duration) (shift time.Duration, isLast bool) {
	off := goal.Since(tick)
	if off -= off.Round(interval); off.Abs() <= alignedLag {
		return 0, true
	}
	shift = max(-interval/20, min(off, interval/10))
	return shift, shift == off
}

// heartbeatFromAbove returns when the level above this node's groups last sent it a heartbeat. It returns 0 unless that
// was recently, and at the given interval.
func (k *Plane) heartbeatFromAbove(now rules.Time, interval time.Duration) rules.Time {
	for level := rules.Levels - 2; level >= 0; level-- {
		if k.heartbeatInterval(level) == 0 {
			continue
		}
		var r rules.Register
		if snapshot(&r, &k.pages.registers[rules.LeaderAt(uint8(level+1))]); r.Interval() != interval || now.Since(r.HeartbeatAt) > 2*interval {
			return 0
		}
		return r.HeartbeatAt
	}
	return 0
}

// nextShift returns the time at which clock.move would make the next shift, or 0 if the clock must stay as it is.
func (k *Plane) nextShift(now rules.Time) (at rules.Time, isLast bool) {
	c := k.clock
	interval, tick := c.interval(), rules.Time(atomic.LoadUint64((*uint64)(&c.pace.TickAt)))
	above := k.heartbeatFromAbove(now, interval)
	if above == 0 || interval < alignedIntervalMin || !c.complete(now) {
		return 0, true
	}
	period := c.timeFor(c.length)
	shift, isLast := shiftToward(tick, above.Add(alignedLag), period)
	if shift == 0 {
		return 0, true
	}
	return tick.Add(period + shift + c.spareTime()), isLast
}

// alignClock starts to shift the clock if it is out of phase. It checks again after a pause, because the daemon often
// wakes up for a new view, whose heartbeat is sent out of turn.
func (k *Plane) alignClock() {
	now := plane.Now()
	if at, _ := k.nextShift(now); at != 0 && !k.isAligning {
		k.isAligning = true
		k.worker.StartAt(now.Add(k.clock.timeout()), "align", k.planShift)
	}
}

// planShift schedules one shift, and after it the next one if that is necessary.
func (k *Plane) planShift() {
	at, isLast := k.nextShift(plane.Now())
	if k.isAligning = at != 0; !k.isAligning {
		return
	}
	k.worker.StartAt(at.Add(-shiftNotice), "align", func() {
		k.isAligning = false
		k.onAllowedCPU(func() { k.clock.moveAt(at) })
		if !isLast {
			k.alignClock()
		}
	})
}

// moveAt is like move at an exact time. It gives up if it is late, because it would then delay a heartbeat. If it has
// refilled the bucket by then, one tick comes early by the bucket's spare time.
func (c *clock) moveAt(at rules.Time) {
	if plane.Now() > at || c.refill() != nil {
		return
	}
	until := unix.NsecToTimespec(int64(at))
	for unix.ClockNanosleep(unix.CLOCK_BOOTTIME, unix.TIMER_ABSTIME, &until, nil) == unix.EINTR {
	}
	if now := plane.Now(); now.Since(at) < c.spareTime() {
		_ = c.release(now) // If the clock is broken, run repairs it.
	}
}
