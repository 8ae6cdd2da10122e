package kernel

import (
	"testing"
	"time"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

func TestSmallShiftsReachEveryPhase(t *testing.T) {
	const interval = 100 * time.Millisecond
	goal := rules.Time(time.Hour)
	for start := -2 * interval; start < 2*interval; start += 170 * time.Microsecond {
		tick := goal.Add(start)
		for shifts, isLast := 0, false; !isLast; shifts++ {
			var shift time.Duration
			if shift, isLast = shiftToward(tick, goal, interval); shift.Abs() > interval/10 || shifts == 10 {
				t.Fatalf("from %v, shift %d is %v", start, shifts+1, shift)
			}
			tick = tick.Add(interval + shift)
		}
		if off := tick.Since(goal); (off - off.Round(interval)).Abs() > alignedLag {
			t.Fatalf("from %v, the clock ends at %v", start, off)
		}
	}
}

// TestAlignedClockStaysAtRoundedRates looks at a clock between the root's heartbeat and its own tick.
func TestAlignedClockStaysAtRoundedRates(t *testing.T) {
	const interval, length, period = 3 * time.Second, 302, 302 * time.Second / 101
	tick := rules.Time(time.Hour)
	k := &Plane{
		clock: &clock{length: length, pace: &pace{IntervalNS: uint64(interval), TickAt: tick, FrameAt: [...]rules.Time{tick, tick}}},
		pages: &pages{registers: new([rules.Places]rules.Register), tallies: new([rules.Levels]tallyPage)},
	}
	own, above := &k.pages.tallies[0].Asking, &k.pages.registers[planetest.LeaderPlace]
	own.Heartbeating, own.IntervalUS, above.IntervalUS = 1, uint32(interval.Microseconds()), uint32(interval.Microseconds())
	for heartbeat, wantShift := range map[time.Duration]bool{period - alignedLag: false, period / 2: true} {
		above.HeartbeatAt = tick.Add(heartbeat)
		if at, _ := k.nextShift(above.HeartbeatAt); (at != 0) != wantShift {
			t.Errorf("with a heartbeat %v after the tick, the next shift is at %d", heartbeat, at)
		}
	}
}

// TestLeaderTicksWithTheRoot starts a group's clock shortly after the root's, and shortly before it.
func TestLeaderTicksWithTheRoot(t *testing.T) {
	const interval = 100 * time.Millisecond
	for _, phase := range []time.Duration{interval / 8, interval * 3 / 4} {
		t.Run(phase.String(), func(t *testing.T) {
			t.Parallel()
			_, pair, roster := newPair(t, func(_ int, o *plane.Options) { o.Attach, o.Pacer, o.Routed = plane.AttachTC, plane.PacerKernel, true })
			root, leader := pair[0], pair[1]
			upper, lower := nodePair(pair).joinUpperLevel(t, roster), heartbeatOperation(roster, both)
			lower.Ballot = rules.NewBallot(0, 1, 1)
			for i, c := range []rules.Operation{upper, lower} {
				c.Now, c.Heartbeats.Committed, c.Heartbeats.IntervalUS = 0, 1, uint32(interval/time.Microsecond)
				pair[i].Stamp(0)
				must.Do(t, pair[i].Apply(c))
				time.Sleep(phase)
			}
			for aligned, began := 0, time.Now(); aligned < 3; time.Sleep(interval) {
				root.Stamp(0)
				leader.Stamp(0)
				var above, below rules.Register
				leader.Snapshot(planetest.LeaderPlace, &above, nil, rules.Bitmap{})
				root.Snapshot(0, &below, nil, rules.Bitmap{})
				off := below.HeartbeatAt.Since(above.HeartbeatAt)
				if aligned++; below.HeartbeatAt == 0 || (off-off.Round(interval)).Abs() > 3*alignedLag {
					aligned = 0
				}
				if time.Since(began) > time.Minute {
					t.Fatalf("the group's heartbeat comes %v after the root's: %+v", off, *leader.clock.pace)
				}
			}
			leader.clock.checkKeepsTicking(t)
		})
	}
}
