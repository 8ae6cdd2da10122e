package cost

import (
	"os"
	"testing"
	"time"

	"rollcall/tests/must"
)

func TestContextSwitchesGrow(t *testing.T) {
	before, err := contextSwitches(os.Getpid())
	must.Do(t, err)
	done := make(chan struct{})
	go func() {
		r, w, err := os.Pipe()
		if err == nil {
			w.Write([]byte("x"))
			r.Read(make([]byte, 1))
		}
		time.Sleep(time.Millisecond)
		close(done)
	}()
	<-done
	after, err := contextSwitches(os.Getpid())
	if err != nil || after <= before {
		t.Errorf("%d, then %d, %v", before, after, err)
	}
	if _, err := contextSwitches(1 << 30); err == nil {
		t.Error("contextSwitches succeeded for a process that does not exist")
	}
}

// TestTotalCountsOnlyWork checks that CPU time grows while a process computes but not while it sleeps, and that
// sleeping causes context switches.
func TestTotalCountsOnlyWork(t *testing.T) {
	busy := func(during time.Duration, what func()) Usage {
		before, err := total(os.Getpid())
		must.Do(t, err)
		for began := time.Now(); time.Since(began) < during; {
			what()
		}
		after, err := total(os.Getpid())
		must.Do(t, err)
		return Usage{after.CPU - before.CPU, after.Switches - before.Switches}
	}
	const span = 100 * time.Millisecond
	works := busy(span, func() {})
	waits := busy(span, func() { time.Sleep(time.Millisecond) })
	if works.CPU <= waits.CPU || waits.Switches < 20 {
		t.Errorf("usage while busy %v, while sleeping %v", works, waits)
	}
	if _, err := total(1 << 30); err == nil {
		t.Error("total succeeded for a process that does not exist")
	}
}
