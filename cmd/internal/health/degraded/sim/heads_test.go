package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/cmd/internal/health/degraded"
	"rollcall/tests/must"
	"rollcall/view"
)

// This file models the layout with head nodes, which are the members of group 0. Without their quorum the cluster is
// away: no view changes, and each daemon drops its view after the grace period. The racks then return one by one.

// headState is the state of the head nodes of a world.
type headState struct {
	hasHeads    bool
	isAway      bool
	absences    int  // absences counts how often the cluster was away.
	newInstance bool // newInstance is true if the nodes must join a new instance when the cluster returns.
}

// newWorldWithHeads is like newWorld, but only the given number of hosts of group 0 exist.
func newWorldWithHeads(s shape, heads int, seed uint64) *world {
	w := buildWorld(s, seed)
	w.hasHeads = true
	for _, n := range w.nodes[heads:s.size] {
		n.retire()
	}
	w.boot()
	return w
}

// retire removes a host from the site.
func (n *node) retire() {
	n.isSpare, n.hasLeft, n.silent, n.inView, n.machine = true, true, true, false, nil
}

func (w *world) heads() []*node {
	return slices.DeleteFunc(slices.Clone(w.nodes[:w.size]), func(n *node) bool { return n.isSpare })
}

// headsHaveQuorum reports whether most head nodes are in the view. Of two, the first has the deciding vote, and passes
// it on if it leaves gracefully.
func (w *world) headsHaveQuorum() bool {
	heads := w.heads()
	present := slices.DeleteFunc(slices.Clone(heads), func(n *node) bool { return !n.inView })
	if len(heads) == 2 && len(present) == 1 {
		return heads[0].inView || heads[0].hasLeft
	}
	return 2*len(present) > len(heads)
}

// followHeads lets the cluster go away or return, and reports whether it can create a view.
func (w *world) followHeads() bool {
	switch hasQuorum := w.headsHaveQuorum(); {
	case !hasQuorum && !w.isAway:
		w.goAway()
	case hasQuorum && w.isAway:
		w.comeBack()
	}
	return !w.isAway
}

func (w *world) goAway() {
	w.isAway = true
	w.absences++
	for _, n := range w.nodes {
		n.isAwaited = true
	}
	w.afterInThisAbsence(view.DefaultGracePeriod, func() {
		for _, n := range w.nodes {
			if n.isAwaited {
				n.knows = &degraded.Cluster{}
				w.step(n, degraded.Input{Cluster: n.knows})
			}
		}
	})
}

// comeBack lets each rack return as a whole, or each node by itself if it must join a new instance.
func (w *world) comeBack() {
	const longest = 3 * second
	w.isAway = false
	var delay time.Duration
	for _, n := range w.nodes {
		if n.Group == 0 {
			n.isAwaited = false
			continue
		}
		if n.Slot == 0 || w.newInstance {
			delay = w.between(time.Millisecond, longest)
		}
		if w.newInstance {
			n.Incarnation++
		}
		w.afterInThisAbsence(delay, func() {
			n.isAwaited = false
			w.after(time.Microsecond, w.publish)
		})
	}
	w.newInstance = false
}

// afterInThisAbsence is like after, but does nothing if the cluster has gone away again meanwhile.
func (w *world) afterInThisAbsence(d time.Duration, do func()) {
	absence := w.absences
	w.after(d, func() {
		if w.absences == absence {
			do()
		}
	})
}

// switchOff keeps head nodes off for a time on either side of the grace period, and returns when the cluster is whole
// again. A node that has crashed twice leaves gracefully instead, because a third crash would rightly be named.
func (w *world) switchOff(isGraceful bool, heads ...*node) time.Duration {
	d := w.between(second, []time.Duration{15 * second, 3 * time.Minute}[w.random.IntN(2)])
	for _, n := range heads {
		if n.hasLeft = isGraceful || n.crashes == 2; !n.hasLeft {
			n.crashes++
		}
	}
	w.disconnect(d, true, heads...)
	return d + 3*second
}

// someHeads selects one head node, or sometimes all.
func (w *world) someHeads() []*node {
	heads := w.heads()
	if w.random.IntN(3) == 0 {
		return heads
	}
	return heads[w.random.IntN(len(heads)):][:1]
}

func rebootHead(w *world) time.Duration { return w.switchOff(true, w.someHeads()...) }

func crashHead(w *world) time.Duration { return w.switchOff(false, w.someHeads()...) }

// reinstallHead also stands for a rollback, because findings are not stored. Both differ from a crash only in that the
// cluster continues in a new instance if no head node has a current record.
func reinstallHead(w *world) time.Duration {
	heads := w.someHeads()
	w.newInstance = len(heads) == len(w.heads())
	return w.switchOff(false, heads...)
}

// replaceHead lets a new host join group 0, restarts all daemons with the new file, and retires a head node. If the
// group is full, the new host takes the name of the old one.
func replaceHead(w *world) time.Duration {
	const rollout = 20 * second
	old, spare := w.someHeads()[0], slices.IndexFunc(w.nodes, func(n *node) bool { return n.isSpare })
	for _, n := range w.nodes {
		w.after(w.between(0, rollout), func() {
			if n.machine != nil {
				w.start(n, true)
			}
		})
	}
	if spare < 0 {
		w.after(rollout, func() { old.hasLeft = true; w.disconnect(10*second, true, old) })
		return rollout + 13*second
	}
	next := w.nodes[spare]
	next.isSpare, next.hasLeft, next.silent, next.inView = false, false, false, true
	next.Incarnation++
	w.publish()
	w.start(next, false)
	w.after(rollout, func() {
		old.retire()
		w.publish()
	})
	return rollout
}

var headSteps = []disturbance{rebootHead, crashHead, reinstallHead, replaceHead}

// withHeads runs a test for each seed and each number of head nodes.
func withHeads(t *testing.T, seeds uint64, test func(t *testing.T, w *world)) {
	if *long {
		seeds *= 20
	}
	for heads := 1; heads <= 3; heads++ {
		for seed := range seeds {
			t.Run(fmt.Sprintf("%d heads/%d", heads, seed), func(t *testing.T) { test(t, newWorldWithHeads(racks, heads, seed)) })
		}
	}
}

// TestWorkOnHeadsCausesNoFinding mixes the work on head nodes with the other disturbances.
func TestWorkOnHeadsCausesNoFinding(t *testing.T) {
	must.Suite(t, "long")
	withHeads(t, 2, func(t *testing.T, w *world) {
		for range 20 {
			from := [][]disturbance{headSteps, disturbances}[w.random.IntN(2)]
			pause := w.between(pauseMin, []time.Duration{3 * second, time.Minute}[w.random.IntN(2)])
			w.run(from[w.random.IntN(len(from))](w) + pause)
		}
		w.expect(t, "D3", time.Minute)
	})
}

// TestFindingsReturnAfterWorkOnHeads keeps a fault in a rack through all steps, and repairs it during a last one.
func TestFindingsReturnAfterWorkOnHeads(t *testing.T) {
	must.Suite(t, "long")
	withHeads(t, 3, func(t *testing.T, w *world) {
		n := w.nodes[w.size+w.random.IntN(len(w.nodes)-w.size)]
		var want string
		switch w.random.IntN(3) {
		case 0:
			w.faults, want = []fault{drop(0.05, atLink(n.index))}, "node "+n.Name+" loss"
		case 1:
			w.faults, want = []fault{drop(0.05, atUplink(n.Group))}, fmt.Sprintf("uplink g%d loss", n.Group)
		default:
			n.failingChecks, want = []string{"disk"}, "node "+n.Name+" check_hung"
			w.failChecks(n, n.failingChecks...)
		}
		w.expect(t, "D1", time.Minute, want)
		for _, i := range w.random.Perm(len(headSteps)) {
			w.run(headSteps[i](w))
			w.expect(t, "D4", time.Minute, want)
		}
		last := headSteps[w.random.IntN(len(headSteps))](w)
		w.faults, n.failingChecks = nil, nil
		w.failChecks(n)
		w.run(last)
		if _, ok := w.until(time.Minute, func() bool { return w.shows(nil, anyNode) }); !ok || w.wrong([]string{want}) != nil {
			t.Errorf("D4: after the repair, the root shows %q; wrong findings: %q", w.byName[w.cluster.Root].labels(), w.wrong([]string{want}))
		}
	})
}

// TestRandomTCPFaultsWithHeads is like TestRandomTCPFaults, but the second event is a step on the head nodes.
func TestRandomTCPFaultsWithHeads(t *testing.T) {
	must.Suite(t, "long")
	for seed := range *tcpSeeds / 4 {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			heads := 1 + int(seed%3)
			s := &randomRun{world: newWorldWithHeads(shape{3, heads, 1}, heads, seed), t: t, possible: map[string]bool{}}
			s.play(s.workOnHeads)
		})
	}
}

// workOnHeads takes a step that needs no repair. A finding may be missing while the nodes return from it.
func (s *randomRun) workOnHeads() func() {
	step := s.random.IntN(len(headSteps))
	s.note("step %d on the head nodes begins", step)
	s.run(headSteps[step](s.world))
	s.note("the step has ended")
	s.isExempt = true
	return func() {}
}

// The other nodes' findings are too old to be passed to the new root, but have not expired yet.
func TestRebootedHeadWithdrawsFindingsThatItMissed(t *testing.T) {
	for off := 5 * second; off <= 40*second; off += 5 * second {
		w := newWorldWithHeads(racks, 1, 1)
		n := w.nodes[w.size+1]
		w.failChecks(n, "disk")
		w.expect(t, "D1", time.Minute, "node "+n.Name+" check_hung")
		w.run(30 * second)
		w.disconnect(off, true, w.heads()...)
		w.failChecks(n)
		w.run(off)
		if _, ok := w.until(50*second, func() bool { return w.shows(nil, anyNode) }); !ok {
			t.Errorf("D4: 50 s after a reboot of %v, %s shows %q", off, n.Name, n.labels())
		}
	}
}

func TestRebootedHeadWithdrawsNoFindingThatLasts(t *testing.T) {
	for off := 5 * second; off <= 40*second; off += 5 * second {
		for age := time.Duration(0); age < 30*second; age += 5 * second {
			w := newWorldWithHeads(racks, 1, 1)
			n := w.nodes[w.size+1]
			w.failChecks(n, "disk")
			w.expect(t, "D1", time.Minute, "node "+n.Name+" check_hung")
			w.run(10*second + age)
			w.disconnect(off, true, w.heads()...)
			showsHealthy := func(o *node) bool { return o.machine != nil && o.machine.Known() && len(o.labels()) == 0 }
			if after, ok := w.until(2*time.Minute, func() bool { return slices.ContainsFunc(w.nodes, showsHealthy) }); ok {
				t.Errorf("D4: %v after the start of a reboot of %v, a node shows no finding", after, off)
			}
		}
	}
}
