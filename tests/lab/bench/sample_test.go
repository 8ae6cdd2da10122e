package bench

import (
	"testing"
	"time"
)

func TestQuantile(t *testing.T) {
	var s sample
	for i := 30; i > 0; i-- {
		s = append(s, time.Duration(i))
	}
	for _, tc := range []struct {
		q    float64
		want time.Duration
	}{{0.5, 15}, {0.9, 27}, {1, 30}, {0, 1}} {
		if got := s.quantile(tc.q); got != tc.want {
			t.Errorf("quantile(%v) = %d, want %d", tc.q, got, tc.want)
		}
	}
	if got := sample(nil).quantile(0.5); got != 0 {
		t.Errorf("the median of an empty sample is %v, want 0", got)
	}
	if got := (sample{7}).quantile(0.9); got != 7 {
		t.Errorf("the quantile of a single value is %v, want 7", got)
	}
}
