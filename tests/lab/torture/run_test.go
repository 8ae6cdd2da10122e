package torture

import (
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/stalls"
	"rollcall/tests/must"
)

func TestStalledScenarioNeverPasses(t *testing.T) {
	type outcome struct{ attempts, passes, inconclusive int }
	for name, c := range map[string]struct {
		interval time.Duration
		stalled  int // stalled is the number of attempts in which a stall excuses a removal.
		want     outcome
	}{
		"no stall":            {strictInterval, 0, outcome{1, 1, 0}},
		"one stalled attempt": {strictInterval, 1, outcome{2, 1, 0}},
		"all are stalled":     {strictInterval, 100, outcome{attemptsMax, 0, 1}},
		"a short interval":    {time.Millisecond, 1, outcome{1, 0, 1}},
	} {
		var out strings.Builder
		var got outcome
		_, err := decide(&out, Plan{}, func() (*result, error) {
			o := cluster.Options{Interval: c.interval, Rounds: 5}
			got.attempts++
			if got.attempts > c.stalled {
				return &result{options: o, stalls: stalls.Recorded()}, nil
			}
			return checkedResult(o, stalls.Lateness{At: second, By: time.Second}), nil
		})
		must.Do(t, err)
		got.passes = strings.Count(out.String(), " ok\n")
		got.inconclusive = strings.Count(out.String(), "\ninconclusive: ")
		if got != c.want {
			t.Errorf("%s: got %+v, want %+v:\n%s", name, got, c.want, &out)
		}
	}
}
