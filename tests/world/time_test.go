package world

import (
	"testing"
	"time"

	"rollcall/control/rules"

	"pgregory.net/rapid"
)

// TestTimelineOrder checks that events run in order of time, and simultaneous events in the order in which they were
// pushed.
func TestTimelineOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var line Timeline
		var waiting []Event
		pop := func() {
			first := 0
			for i := range waiting {
				if waiting[i].At < waiting[first].At { // On a tie, the event that was pushed first wins.
					first = i
				}
			}
			if got, ok := line.Next(Never); !ok || got.At != waiting[first].At || got.Arg != waiting[first].Arg {
				t.Fatalf("got event %d at %d, want %d at %d", got.Arg, got.At, waiting[first].Arg, waiting[first].At)
			}
			waiting = append(waiting[:first], waiting[first+1:]...)
		}
		for i := range rapid.IntRange(1, 200).Draw(t, "steps") {
			if len(waiting) > 0 && rapid.IntRange(0, 2).Draw(t, "pop") == 0 {
				pop()
				continue
			}
			e := Event{At: time.Duration(rapid.Int64Range(0, 20).Draw(t, "at")), Arg: uint32(i)}
			line.Push(e)
			waiting = append(waiting, e)
		}
		for len(waiting) > 0 {
			pop()
		}
		if e, ok := line.Next(Never); ok {
			t.Fatalf("unexpected extra event %+v", e)
		}
	})
}

// TestClockWhenInvertsAt checks, for any rate, that When returns the first instant at which the clock shows a reading.
func TestClockWhenInvertsAt(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := Clock{
			Offset: rapid.Uint64Range(1, 1<<42).Draw(t, "offset"), Rate: rapid.Uint64Range(900_000, 1_100_000).Draw(t, "rate"), PausedAt: Never,
		}
		at := time.Duration(rapid.Int64Range(1, 1<<50).Draw(t, "at"))
		read := c.At(at)
		first := c.When(read)
		if first > at || c.At(first) != read || first > 0 && c.At(first-1) >= read {
			t.Fatalf("the clock reads %d at %d, but When returns %d", read, at, first)
		}
		if c.When(rules.MaxTime) != Never {
			t.Fatalf("When(MaxTime) = %d, want Never", c.When(rules.MaxTime))
		}
	})
}
