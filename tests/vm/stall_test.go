package vm

import (
	"testing"
	"time"
)

func TestStallExplainsRemoval(t *testing.T) {
	removed := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		ended, lasted time.Duration // ended is relative to the removal.
		want          bool
	}{
		{-100 * time.Millisecond, 400 * time.Millisecond, true},
		// The stall leaves more than one missed round unexplained.
		{-100 * time.Millisecond, 399 * time.Millisecond, false},
		// The removed node was still stalled at its removal.
		{2 * time.Second, 3 * time.Second, true},
		{-1600 * time.Millisecond, time.Second, false}, // The stall ended before the missed rounds began.
		{2 * time.Second, 900 * time.Millisecond, false},
	} {
		s := Stall{Ended: removed.Add(c.ended), Lasted: c.lasted}
		if got := s.explains(removed, 100*time.Millisecond, 5); got != c.want {
			t.Errorf("explains returned the wrong result for a stall of %v that ended at %v: %v", c.lasted, c.ended, got)
		}
	}
}
