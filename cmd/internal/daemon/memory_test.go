package daemon

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"rollcall/cmd/internal/daemon/wakeup"
)

func TestMemoryIsReleasedOnceAfterWorkWithoutEvents(t *testing.T) {
	const quiet, busy = releaseAfter - 1, releaseAfter
	var c periodicCollector
	var total uint64
	for i, period := range []struct {
		allocated uint64
		releases  bool
	}{{quiet, false}, {quiet, false}, {busy, false}, {busy, false}, {quiet, true}, {quiet, false}, {busy, false}, {0, true}} {
		if total += period.allocated; c.hasCalmedDown(total) != period.releases {
			t.Errorf("after period %d, memory is released: %v", i, !period.releases)
		}
	}
}

func TestMemoryIsReleasedOnceAfterEachBurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var events wakeup.Signal
		var releases atomic.Int32
		go afterEachBurst(t.Context(), events.Changed, func() { releases.Add(1) })
		expect := func(after time.Duration, want int32, when string) {
			t.Helper()
			time.Sleep(after)
			if got := releases.Load(); got != want {
				t.Fatalf("%d releases %s, want %d", got, when, want)
			}
		}
		expect(time.Hour, 1, "after the start")
		for range 10 {
			events.Raise()
			expect(quietPeriod/2, 1, "during a burst")
		}
		expect(time.Hour, 2, "after a burst")
	})
}
