package doctor

import (
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/tests/must"
)

func TestJudgeInterval(t *testing.T) {
	const us = time.Microsecond
	for _, c := range []struct {
		stall, interval time.Duration
		rounds          int
		verdict, least  string
	}{
		{0, 200 * us, 5, VerdictOK, "200µs"},
		{300 * us, 200 * us, 5, VerdictOK, "200µs"},
		{301 * us, 200 * us, 5, VerdictNote, "500µs"},
		{301 * us, 250 * us, 5, VerdictOK, "500µs"},
		{300 * us, 200 * us, 4, VerdictNote, "1ms"},
		{4000 * us, 1000 * us, 5, VerdictNote, "5ms"},
		{4000 * us, 1000 * us, 8, VerdictOK, "1ms"},
	} {
		f := judgeInterval(&config.Config{Interval: c.interval, Rounds: c.rounds}, stalls{c.stall, true})
		if f.Verdict != c.verdict || !strings.HasSuffix(f.What, "an interval of "+c.least+" or more") {
			t.Errorf("%+v: got %+v", c, f)
		}
	}
}

// TestMeasureStallsNoticesPause stops a process that measures its stalls.
func TestMeasureStallsNoticesPause(t *testing.T) {
	const pause = 100 * time.Millisecond
	if os.Getenv("ROLLCALL_TEST_STALLS") == "" {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), "ROLLCALL_TEST_STALLS=1")
		if out, err := child.CombinedOutput(); err != nil {
			t.Errorf("%v: %s", err, out)
		}
		return
	}
	// Several pauses make sure that one of them begins while the thread sleeps.
	stopper := exec.Command("sh", "-c", `for _ in 1 2 3; do sleep 0.05; kill -STOP $0; sleep 0.1; kill -CONT $0; done`, strconv.Itoa(os.Getpid()))
	must.Do(t, stopper.Start())
	s := measureStalls(&config.Config{}, 10*pause)
	must.Do(t, stopper.Wait())
	if s.longest < pause/2 {
		t.Errorf("the longest stall was %v, although the process was stopped for %v", s.longest, pause)
	}
}
