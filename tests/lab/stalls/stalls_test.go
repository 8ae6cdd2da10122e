package stalls

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/rules"
)

func TestWorstStallOfASpan(t *testing.T) {
	s := &Recorder{late: []Lateness{{1000, 10}, {2000, 500}, {3000, 20}}}
	for _, tc := range []struct {
		from, to rules.Time
		want     time.Duration
	}{{0, 999, 0}, {900, 1500, 10}, {2400, 2600, 500}, {2501, 2900, 0}, {0, 9000, 500}} {
		if got := s.Worst(tc.from, tc.to); got != tc.want {
			t.Errorf("%d to %d: %d, want %d", tc.from, tc.to, got, tc.want)
		}
	}
}

// TestWatchLeavesNoGaps checks the recording of a thread that wakes up on time, then early because of a signal, and
// then late. The delay must count whether the thread was asleep or awake.
func TestWatchLeavesNoGaps(t *testing.T) {
	const ms = rules.Time(time.Millisecond)
	s := new(Recorder)
	wakeups := []rules.Time{1 * ms, 3 * ms / 2, 9 * ms, 10 * ms}
	s.watch(0, func(rules.Time) (woke rules.Time) {
		woke, wakeups = wakeups[0], wakeups[1:]
		s.end.Store(len(wakeups) == 0)
		return woke
	})
	if want := []Lateness{{1 * ms, 0}, {2 * ms, 7 * time.Millisecond}, {10 * ms, 0}}; !slices.Equal(s.late, want) {
		t.Errorf("recorded %v, want %v", s.late, want)
	}
}

func TestStallsAreRecorded(t *testing.T) {
	s := Record()
	wakeups := func() int {
		s.mu.Lock()
		defer s.mu.Unlock()
		return len(s.late)
	}
	for end := time.Now().Add(10 * time.Second); wakeups() < 10; {
		if time.Now().After(end) {
			t.Fatal("no wakeups were recorded")
		}
	}
	s.Stop()
}
