package sim

import (
	"testing"
	"time"

	"rollcall/cmd/internal/degraded"
)

// latestPing runs the world for a minute, and returns how long after the beginning of a window a node sent a ping.
func (w *world) latestPing() (latest time.Duration) {
	w.faults = []fault{func(w *world, p packet) float64 {
		if p.full {
			latest = max(latest, (w.now-w.window)%degraded.ScreenInterval)
		}
		return 0
	}}
	w.run(time.Minute)
	return latest
}

func TestScreensShareOneWindow(t *testing.T) {
	w := newWorld(racks, 1)
	w.noise = 0
	for range 3 {
		w.run(45 * second)
		if latest := w.latestPing(); latest == 0 || latest > 32*time.Millisecond {
			t.Errorf("D5: the pings of a window take %v", latest)
		}
		w.window += 2400 * time.Millisecond // A new root may have another clock.
	}
}

// shallowSwitch drops the pings between groups that do not fit into a queue, and counts them. The queue holds capacity
// packets, and forwards one in each gap.
func shallowSwitch(capacity int, gap time.Duration, dropped *int) fault {
	var emptyAt time.Duration
	return func(w *world, p packet) float64 {
		if !p.full || p.from.Group >= p.to.Group {
			return 0
		}
		if emptyAt-w.now >= time.Duration(capacity)*gap {
			*dropped++
			return 1
		}
		emptyAt = max(emptyAt, w.now) + gap
		return 0
	}
}

// The switch forwards 1 Gbit/s and has a buffer of 400 KB, so it cannot take the pings of 256 nodes in one window.
func TestWindowWidensUntilNoPingIsLost(t *testing.T) {
	w := newWorld(shape{2, 128, 1}, 1)
	dropped := 0
	w.noise, w.faults = 0, []fault{shallowSwitch(256, 12*time.Microsecond, &dropped)}
	w.run(2 * time.Minute)
	first := dropped
	w.pings, dropped = 0, 0
	w.run(2 * time.Minute)
	if t.Logf("dropped %d pings at first, and then %d of %d", first, dropped, w.pings); first == 0 || dropped*100 > w.pings {
		t.Error("D5: want loss at first, and then less than 1%")
	}
	if wrong := w.wrong(nil); wrong != nil {
		t.Errorf("D3: the window caused the findings %q", wrong)
	}
}
