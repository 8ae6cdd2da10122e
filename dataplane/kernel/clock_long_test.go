package kernel

import (
	"testing"
	"time"

	"rollcall/dataplane/plane"
	"rollcall/tests/must"
)

// Linux drops every frame of a clock that ticks as slowly as this interval.
func TestClockTicksAtLongIntervals(t *testing.T) {
	const interval = 4500 * time.Millisecond
	w, pair, roster := newPair(t, func(_ int, o *plane.Options) {
		o.Attach, o.Pacer, o.Interval = plane.AttachTC, plane.PacerKernel, interval
	})
	w.Enter(t, 0)
	leader, heartbeats := pair[0], clockHeartbeats(roster)
	heartbeats.Heartbeats.IntervalUS = uint32(interval / time.Microsecond)
	must.Do(t, leader.Apply(heartbeats))
	leader.clock.awaitTicks(t, 2)
	if tick := leader.Describe().Pacing.Interval; tick != interval/3 {
		t.Errorf("the clock ticks every %v, want every %v", tick, interval/3)
	}
}
