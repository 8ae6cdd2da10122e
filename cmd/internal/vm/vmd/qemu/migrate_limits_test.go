package qemu

import (
	"errors"
	"testing"
	"time"
)

// TestLimitsEndEveryMigration feeds the limits the progress of migrations that never finish.
func TestLimitsEndEveryMigration(t *testing.T) {
	for _, c := range []struct {
		name      string
		throttle  int
		round     time.Duration // round is the duration of one pass over the memory.
		switching bool
		want      error
		after     time.Duration
	}{
		{"short rounds at full throttle", throttleMax, time.Second, false, ErrNotConverging, hopelessTime},
		{"long rounds at full throttle", throttleMax, time.Minute, false, ErrNotConverging, 3 * time.Minute},
		{"slow network", 50, time.Minute, false, ErrDeadline, 14*time.Minute + time.Second},
		{"stuck in the last phase", throttleMax, time.Second, true, ErrDeadline, SwitchTimeout + time.Second},
	} {
		l, elapsed := limits{began: time.Now()}, time.Duration(0)
		check := func() error {
			return l.check(l.began.Add(elapsed),
				&Progress{TotalBytes: 4 << 30, ThrottlePercent: c.throttle, Rounds: int(elapsed / c.round)}, c.switching)
		}
		for check() == nil && elapsed < time.Hour {
			elapsed += time.Second
		}
		if err := check(); !errors.Is(err, c.want) || elapsed != c.after {
			t.Errorf("%s: %v after %v, want %v after %v", c.name, err, elapsed, c.want, c.after)
		}
	}
}
