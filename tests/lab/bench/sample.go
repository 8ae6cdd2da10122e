package bench

import (
	"slices"
	"time"

	"rollcall/tests/lab/bench/report"
)

// sample is a set of measured durations.
type sample []time.Duration

// quantile returns the smallest value that is at least as large as the fraction q of the sample, or 0 if the sample is
// empty.
func (s sample) quantile(q float64) time.Duration {
	if len(s) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(s))
	i := int(q * float64(len(sorted)))
	if float64(i) < q*float64(len(sorted)) {
		i++
	}
	return sorted[min(max(i-1, 0), len(sorted)-1)]
}

// summary returns the quantiles that a report shows.
func (s sample) summary() report.Times {
	return report.Times{Count: len(s), Median: s.quantile(0.5), P90: s.quantile(0.9), Worst: s.quantile(1)}
}
