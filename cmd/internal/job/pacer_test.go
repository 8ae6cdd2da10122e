package job

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestSlowSearchesBecomeRarer(t *testing.T) {
	const period, seconds = 9500 * time.Millisecond, 100
	for _, c := range []struct {
		name    string
		takes   time.Duration
		resetAt int
		starts  []int
	}{
		{"quick", 50 * time.Millisecond, -1, []int{0, 10, 20, 30, 40, 50, 60, 70, 80, 90}},
		{"slow", 1990 * time.Millisecond, -1, []int{0, 40, 80}},
		{"slow, with a new outage", 1990 * time.Millisecond, 15, []int{0, 15, 55, 95}},
		{"very slow", 30 * time.Second, -1, []int{0, 61}},
		{"hung", 70500 * time.Millisecond, -1, []int{0, 71}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var p pacer
				var starts []int
				for second := range seconds {
					if second == c.resetAt {
						p.reset()
					}
					p.startIfDue(period, func() {
						starts = append(starts, second)
						time.Sleep(c.takes)
					})
					time.Sleep(time.Second)
				}
				time.Sleep(c.takes)
				if !slices.Equal(starts, c.starts) {
					t.Errorf("the searches started in the seconds %v, want %v", starts, c.starts)
				}
			})
		})
	}
}
