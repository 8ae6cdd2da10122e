package stalls

import (
	"testing"
	"time"

	"rollcall/control/rules"
)

func TestOnlyAnOverlappingStallExcuses(t *testing.T) {
	const (
		ms      = time.Millisecond
		inStep  = "the computer stalled for 10ms during the step that failed"
		verdict = -5 * time.Second // All times count from the beginning of the step.
	)
	step := rules.Time(time.Hour)
	for name, c := range map[string]struct {
		stallAt, stall, failedAt time.Duration
		want                     string
	}{
		"during the step":               {500 * ms, 10 * ms, time.Second, inStep},
		"shorter than an interval":      {500 * ms, 10*ms - 1, time.Second, ""},
		"under way at the failure":      {995 * ms, 10 * ms, time.Second, inStep},
		"after the failure":             {1001 * ms, time.Second, time.Second, ""},
		"in the rounds before the step": {-55 * ms, 10 * ms, time.Second, inStep},
		"in an earlier step":            {-3 * time.Second, 2 * time.Second, time.Second, ""},

		"timeout, while the cluster reacted": {130 * ms, 10 * ms, time.Minute, inStep},
		"timeout, later in the wait":         {150 * ms, time.Second, time.Minute, ""},
		"timeout, for half of the wait":      {time.Second, 30 * time.Second, time.Minute, "the computer stalled for 30s of a wait of 1m0s"},

		"before a verdict":           {verdict - 50*ms, 40 * ms, time.Minute, "the computer stalled for 40ms just before a removal or an election"},
		"too short to cause it":      {verdict - 50*ms, 39 * ms, time.Second, ""},
		"long before a verdict":      {verdict - 181*ms, 40 * ms, time.Second, ""},
		"after a verdict":            {verdict + ms, 40 * ms, time.Second, ""},
		"before a verdict too late":  {2*time.Minute - 50*ms, 40 * ms, time.Second, ""},
		"no stall, only the verdict": {0, 0, time.Second, ""},

		"expected in an earlier step": {-301*time.Second - 50*ms, 40 * ms, time.Second, ""},
		"expected in the failed step": {19950 * ms, 40 * ms, time.Minute, "the computer stalled for 40ms just before a removal or an election"},
	} {
		got := Recorded(Lateness{At: step.Add(c.stallAt), By: c.stall}).Excuse(Failure{
			Interval: 10 * ms, Rounds: 5, StepBegan: step, At: step.Add(c.failedAt), Timeout: time.Minute,
			Verdicts: []Verdict{
				{At: step.Add(verdict)},
				{At: step.Add(2 * time.Minute)},
				{At: step.Add(-301 * time.Second), WasExpected: true},
				{At: step.Add(20 * time.Second), WasExpected: true},
			},
		})
		if got != c.want {
			t.Errorf("%s: the excuse is %q, want %q", name, got, c.want)
		}
	}
}
