package flood

import (
	"testing"
	"testing/synctest"
)

// TestCollect checks that a result includes late frames, and that only new drops on the links excuse a missing frame.
func TestCollect(t *testing.T) {
	for _, tc := range []struct {
		name, kind, reason     string
		counted, late, dropped uint64
		missing                uint64
	}{
		{"all counted", "garbage", "bad_length", 100, 0, 0, 0},
		{"no kind", "", "bad_length", 100, 0, 0, 100},
		{"still queued", "forged", "bad_tag", 60, 40, 0, 0},
		{"dropped by a link", "foreign", "bad_cluster", 60, 10, 30, 0},
		{"one not counted", "forged", "bad_tag", 69, 0, 30, 1},
		{"accepted", "replayed", "beat_taken", 100, 0, 0, 100},
		{"answered again", "replayed", "beat_repeated", 100, 0, 0, 0},
		{"garbage answered", "garbage", "beat_repeated", 100, 0, 0, 100},
		{"forged with the wrong reason", "forged", "old_round", 100, 0, 0, 100},
		{"foreign with the wrong reason", "foreign", "bad_tag", 100, 0, 0, 100},
	} {
		synctest.Test(t, func(t *testing.T) {
			const earlier = 500
			at := func(counted, dropped uint64) counters {
				return counters{frames: map[string]uint64{tc.reason: earlier + counted}, dropped: earlier + dropped}
			}
			r, reads := Result{Kind: tc.kind, Sent: 100}, uint64(0)
			err := r.collect(at(0, 0), func() (counters, error) {
				reads++
				return at(tc.counted+min(reads, tc.late), tc.dropped), nil
			})
			if err != nil || r.Missing() != tc.missing {
				t.Errorf("%s: %d frames are missing, want %d: %+v, %v", tc.name, r.Missing(), tc.missing, r, err)
			}
		})
	}
}
