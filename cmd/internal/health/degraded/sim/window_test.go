package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/cmd/internal/health/degraded"
)

// instants runs the world for a minute, and returns at how many different times of a period the nodes sent pings.
func (w *world) instants() int {
	times := map[time.Duration]bool{}
	w.faults = []fault{func(w *world, p packet) float64 {
		if p.full {
			times[w.now%degraded.ScreenInterval] = true
		}
		return 0
	}}
	w.run(time.Minute)
	return len(times)
}

func TestScreensShareFewTurns(t *testing.T) {
	for name, before := range map[string]func(*world){
		"the start":   func(*world) {},
		"a new clock": func(w *world) { w.run(time.Minute); w.window += 2400 * time.Millisecond },
		"stalls": func(w *world) {
			w.noise, w.faults = 0, []fault{periodic(5*second, 10*time.Minute, drop(1, everywhere))}
			w.run(31 * time.Minute)
		},
	} {
		w := newWorld(shape{4, 16, 1}, 1)
		before(w)
		w.noise, w.faults = 0, nil
		w.run(time.Minute)
		if got := w.instants(); got != 8 {
			t.Errorf("D5: a minute after %s, 64 nodes send pings at %d times, want 8", name, got)
		}
	}
}

// Further turns cost a job more, but a switch would otherwise get the pings of twice as many nodes at once.
func TestLargeGroupUsesAllTurns(t *testing.T) {
	w := newWorld(shape{1, 128, 1}, 1)
	w.noise = 0
	w.run(time.Minute)
	if got := w.instants(); got != 16 {
		t.Errorf("128 members send pings at %d times, want 16", got)
	}
}

// One shared time for all screens would often miss these links.
func TestTurnsSampleFlappingLink(t *testing.T) {
	for _, c := range [][2]time.Duration{{300, 600}, {400, 1700}} {
		var times []time.Duration
		for seed := range uint64(20) {
			w := newWorld(racks, seed)
			w.run(w.between(0, 5*second))
			w.faults = []fault{periodic(c[0]*time.Millisecond, c[1]*time.Millisecond, drop(1, atLink(2)))}
			took, _ := w.until(time.Minute, func() bool { return w.nodes[2].isDegradedFor(w.nodes[0]) })
			times = append(times, took)
		}
		if slices.Sort(times); times[len(times)*3/4] > 30*second {
			t.Errorf("down for %d of %d ms: named after %v, want three quarters within 30 s", c[0], c[1], times)
		}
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

// The switch forwards 1 Gbit/s, and its buffer cannot take the pings of one turn.
func TestNodesAvoidTurnsThatOverflowASwitch(t *testing.T) {
	for _, size := range []int{128, 256} {
		w, dropped := newWorld(shape{2, size, 1}, 1), 0
		w.noise, w.faults = 0, []fault{shallowSwitch(128, 12*time.Microsecond, &dropped)}
		lossIn := func(d time.Duration) float64 {
			w.pings, dropped = 0, 0
			w.run(d)
			return float64(dropped) / float64(w.pings)
		}
		first := lossIn(5 * second)
		w.run(2 * time.Minute)
		later := lossIn(5 * time.Minute) // This includes the nodes' next attempt to return to their turns.
		if t.Logf("loss of %.4f at first, and then %.4f", first, later); first < 0.1 || later > 0.01 {
			t.Error("D5: want more than 10% of loss at first, and then less than 1%")
		}
		if wrong := w.wrong(nil); wrong != nil {
			t.Errorf("D3: the pings of 2 x %d nodes caused the findings %q", size, wrong)
		}
	}
}
