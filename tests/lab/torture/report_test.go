package torture

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/stalls"
	"rollcall/tests/must"
)

func TestSummaryCountsScenarios(t *testing.T) {
	var events strings.Builder
	p := Plan{TestEvents: true}
	o := cluster.Options{Interval: strictInterval, Rounds: 5}
	for _, stalled := range []int{0, 1, attemptsMax} {
		r, err := decide(&events, p, func() (*result, error) {
			stalled--
			return &result{options: o, stalls: stalls.Recorded(), hasStalled: stalled >= 0}, nil
		})
		must.Do(t, err)
		p.report(&events, r)
	}
	p.report(&events, &result{options: o, violations: []string{"a violation"}})

	c := exec.CommandContext(t.Context(), "../../testreport/testreport.sh", "layer", "torture", "printf", "%s", events.String())
	c.Env = append(os.Environ(), "ROLLCALL_RESULTS=") // The layer must not appear in the run of this test.
	out, err := c.CombinedOutput()
	if err == nil {
		t.Error("the layer passed, although a scenario failed")
	}
	const want = "\n2 passed, 1 failed, 0 skipped\n2 retried, 1 inconclusive\n"
	if !strings.Contains(string(out), want) {
		t.Errorf("the output lacks %q:\n%s", want, out)
	}
}
