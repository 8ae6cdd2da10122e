package daemon

import (
	"context"
	"sync/atomic"
	"time"

	"rollcall/cmd/internal/daemon/window"
	"rollcall/cmd/internal/host/softirqd"
)

const (
	// hostCheckGap is the least time between two checks of a hostWatcher. It lets a check run in each window.
	hostCheckGap = window.Period - 100*time.Millisecond
	// collectGap is the least time between two garbage collections of a hostWatcher. Even with the wait for the next
	// tick, it is less than the two minutes after which Go's runtime would start one outside a window.
	collectGap = 99 * time.Second
)

// hostWatcher keeps the priorities of the daemon and of ksoftirqd as they should be. It works in its own goroutine,
// because it reads files. The loop's tick triggers it, so that an idle daemon needs no further timer.
type hostWatcher struct {
	scheduler *scheduler
	guard     *softirqd.Guard
	ticks     chan struct{}
	risks     atomic.Pointer[[]string]
}

// tick requests a check. It does not block.
func (w *hostWatcher) tick() {
	select {
	case w.ticks <- struct{}{}:
	default:
	}
}

// run checks the host after each tick until ctx ends, and sometimes collects garbage.
func (w *hostWatcher) run(ctx context.Context) {
	var garbage periodicCollector
	for last, collected := time.Now(), time.Now(); ; {
		select {
		case <-w.ticks:
		case <-ctx.Done():
			return
		}
		if now := time.Now(); now.Sub(last) >= hostCheckGap {
			last = now
			w.check(now)
		}
		if last.Sub(collected) >= collectGap {
			collected = last
			garbage.collect()
		}
	}
}

func (w *hostWatcher) check(now time.Time) {
	w.scheduler.check(now)
	var risks []string
	for _, r := range w.guard.Check(now) {
		risks = append(risks, r.Problem+"; "+r.Remedy)
	}
	w.risks.Store(&risks)
}

// warnings returns the current warnings, some of which may be empty.
func (w *hostWatcher) warnings() []string {
	list := w.scheduler.warnings()
	if risks := w.risks.Load(); risks != nil {
		list = append(list, *risks...)
	}
	return list
}
