package scale

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/tests/must"
)

// wavePause is the time between two waves of admissions at the default join window.
const wavePause = 5 * time.Second

// bootSlowly schedules the boot of all hosts, evenly over a period. The groups take turns.
func (w *World) bootSlowly(period time.Duration) {
	hosts := len(w.hosts)
	for i := range hosts {
		w.After(period*time.Duration(i)/time.Duration(hosts), w.groups[i%w.Groups].hosts[i/w.Groups].boot)
	}
}

// await runs the world until done returns true, and fails the test if that takes longer than limit.
func (w *World) await(t *testing.T, what string, limit time.Duration, done func() bool) {
	t.Helper()
	began := w.Now
	if !done() && !w.Run(limit, done) {
		must.Do(t, w.failure)
		t.Fatalf("%s took more than %v", what, limit)
	}
	t.Logf("%s took %v", what, w.Now-began)
}

func (w *World) hasConverged() bool { return w.watch.converged }

// TestSlowBootSharesEpochs boots about 1,000 nodes one by one. The number of epochs must not depend on the number of
// groups.
func TestSlowBootSharesEpochs(t *testing.T) {
	const period, mostEpochs = 150 * time.Second, 70
	for _, shape := range []Shape{{8, 125}, {31, 32}} {
		t.Run(fmt.Sprint(shape.Groups, " groups"), func(t *testing.T) {
			w := New(Options{Shape: shape, Seed: *seed})
			w.bootSlowly(period)
			w.Run(period, nil)
			w.await(t, "the last join", wavePause+time.Second, w.hasConverged)
			epochs, views := w.root().view.Epoch(), w.root().view.Group(0).Seq
			if t.Logf("%d epochs, %d views of a group", epochs, views); max(epochs, views) > mostEpochs {
				t.Errorf("want at most %d of each", mostEpochs)
			}

			w.Run(wavePause, nil)
			node := &w.hosts[shape.PerGroup/2]
			node.crash()
			w.await(t, "the removal", time.Second, w.hasConverged)
			node.boot()
			w.await(t, "the return to a quiet cluster", 2*time.Second, w.hasConverged) // This includes its probation.
		})
	}
}

// TestSlowBootDelaysNoRemoval crashes hosts at several times between two waves of admissions.
func TestSlowBootDelaysNoRemoval(t *testing.T) {
	const period, group = 40 * time.Second, 7
	for name, crashes := range map[string]func(w *World, h *host) bool{
		"member": func(w *World, h *host) bool { return h == &w.groups[group].hosts[5] },
		"leader": func(w *World, h *host) bool { return h == w.leader(0, group) },
		"root":   func(w *World, h *host) bool { return h == w.root() },
		"group":  func(_ *World, h *host) bool { return h.group.number == group },
	} {
		for phase := time.Duration(0); phase < wavePause; phase += time.Second {
			t.Run(fmt.Sprint(name, " ", phase), func(t *testing.T) {
				w := New(Options{Shape: Shape{8, 12}, Seed: *seed})
				w.bootSlowly(period)
				w.Run(period-2*wavePause+phase, nil)
				var victims []*host
				for i := range w.hosts {
					if h := &w.hosts[i]; h.up && crashes(w, h) {
						victims = append(victims, h)
					}
				}
				observer := &w.groups[3].hosts[1]
				removed := func() bool { return !slices.ContainsFunc(victims, observer.lists) }
				if removed() {
					t.Fatal("no victim is a member")
				}
				crash(w, victims)
				w.await(t, "the removal", 1500*time.Millisecond, removed)
				w.Run(2*wavePause, nil)
				w.await(t, "the last join", wavePause+time.Second, w.hasConverged)
			})
		}
	}
}

// lists reports whether the view of h contains the other host.
func (h *host) lists(other *host) bool {
	for m := range h.view.Top.All() {
		if m.Name == other.peer.Name {
			return true
		}
	}
	return false
}

// TestReturningNodeWaitsForNoWave stalls two ports for most of the grace period. The first to return starts a wave.
func TestReturningNodeWaitsForNoWave(t *testing.T) {
	for name, meanwhile := range map[string]func(w *World, stalled *host){
		"same leader":      func(*World, *host) {},
		"restarted leader": func(w *World, _ *host) { w.leader(0, 6).restart() },
		"new leader":       func(w *World, _ *host) { w.leader(0, 6).crash() },
		"re-formed group": func(w *World, stalled *host) {
			for i := range stalled.group.hosts {
				if h := &stalled.group.hosts[i]; h != stalled {
					h.crash()
					w.After(time.Second, h.boot)
				}
			}
		},
	} {
		for _, grace := range []time.Duration{10 * time.Second, 15 * time.Second, 100 * time.Second} {
			t.Run(fmt.Sprint(name, " ", grace), func(t *testing.T) {
				alone, afterWave := absence(t, grace, false, meanwhile), absence(t, grace, true, meanwhile)
				if afterWave > max(alone, grace) {
					t.Errorf("a wave made the node miss the grace period: it was out for %v instead of %v", afterWave, alone)
				}
			})
		}
	}
}

func TestStalledNodeReturnsWithinGracePeriod(t *testing.T) {
	const grace = 10 * time.Second
	if out := absence(t, grace, true, func(*World, *host) {}); out >= grace {
		t.Errorf("the node was out for %v, want less than %v", out, grace)
	}
}

// absence stalls a port until 2.5 s before the grace period ends, and returns how long its node is out of the view.
func absence(t *testing.T, grace time.Duration, wave bool, meanwhile func(*World, *host)) time.Duration {
	w := New(Options{Shape: Shape{8, 12}, Seed: *seed})
	w.Start()
	w.Run(2*time.Minute, nil)
	first, second, observer := &w.groups[5].hosts[6], &w.groups[6].hosts[7], &w.groups[3].hosts[1]
	first.setLoss(1, 1)
	second.setLoss(1, 1)
	w.After(time.Second, func() { meanwhile(w, second) })
	if wave {
		w.After(grace-5*time.Second, func() { first.setLoss(0, 0) })
	}
	w.After(grace-2500*time.Millisecond, func() { second.setLoss(0, 0) })
	w.await(t, "the removal", time.Minute, func() bool { return !observer.lists(second) })
	removedAt := w.Now
	w.await(t, "the return", grace+wavePause, func() bool { return observer.lists(second) })
	return (w.Now - removedAt).Round(100 * time.Millisecond)
}

// TestSlowRebootSharesEpochs takes 128 nodes down for maintenance, and boots them one by one.
func TestSlowRebootSharesEpochs(t *testing.T) {
	const period, nodes = time.Minute, 128
	w := New(Options{Shape: Shape{16, 20}, Seed: *seed})
	w.Start()
	var down []*host
	for i := range nodes {
		down = append(down, &w.groups[i%w.Groups].hosts[12+i/w.Groups])
	}
	crash(w, down)
	w.Run(2*time.Minute, nil)
	before := w.root().view.Epoch()
	for i, h := range down {
		w.After(period*time.Duration(i)/nodes, h.boot)
	}
	w.Run(period, nil)
	w.await(t, "the last join", wavePause+time.Second, w.hasConverged)
	epochs := w.root().view.Epoch() - before
	if t.Logf("%d epochs", epochs); epochs > nodes/2 {
		t.Errorf("want at most %d epochs", nodes/2)
	}
}

// TestSlowPowerCycleSharesEpochs cuts the power for five minutes, after which the nodes boot one by one. That must cost
// no more epochs than TestSlowBootSharesEpochs allows for a first start.
func TestSlowPowerCycleSharesEpochs(t *testing.T) {
	const period, mostEpochs = 150 * time.Second, 70
	for _, racks := range []int{1, 3, 8} {
		t.Run(fmt.Sprint(racks, " of 8 racks"), func(t *testing.T) {
			w := New(Options{Shape: Shape{8, 125}, Seed: *seed})
			w.Start()
			var down []*host
			for i := range racks * w.PerGroup {
				down = append(down, &w.groups[w.Groups-racks+i%racks].hosts[i/racks])
			}
			crash(w, down)
			w.Run(5*time.Minute, nil)
			var before uint64 // A new instance counts its epochs from 0.
			if racks < w.Groups {
				before = w.root().view.Epoch()
			}
			for i, h := range down {
				w.After(period*time.Duration(i)/time.Duration(len(down)), h.boot)
			}
			w.Run(period, nil)
			w.await(t, "the last join", wavePause+time.Second, w.hasConverged)
			epochs, generation := w.root().view.Epoch()-before, down[len(down)-1].reg.Promised.Generation()
			if t.Logf("%d nodes caused %d epochs in generation %d", len(down), epochs, generation); epochs > mostEpochs {
				t.Errorf("want at most %d epochs", mostEpochs)
			}
		})
	}
}
