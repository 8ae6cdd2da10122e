package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/cmd/internal/health/degraded"
	"rollcall/tests/must"
)

// coldStart starts all daemons simultaneously, and runs them for a time. It returns the number of first contacts in
// each ScreenInterval. On InfiniBand, each of them is a broadcast.
func (w *world) coldStart(d time.Duration) (contacts []int) {
	contacts = make([]int, d/degraded.ScreenInterval+1)
	met := map[[2]*node]bool{}
	w.onProbe = func(from, to *node) {
		if !met[[2]*node{from, to}] {
			met[[2]*node{from, to}] = true
			contacts[w.now/degraded.ScreenInterval]++
		}
	}
	w.publish()
	for _, n := range w.nodes {
		w.start(n, false)
	}
	w.run(d)
	return contacts
}

// contactLimit returns the number of first contacts that the cluster may make in one ScreenInterval.
func (w *world) contactLimit() int {
	return degraded.ContactRate*int(degraded.ScreenInterval/second) + len(w.nodes)
}

func TestColdStartCausesNoStormOfBroadcasts(t *testing.T) {
	must.Suite(t, "long")
	shapes := []shape{{8, 250, 1}}
	if *long {
		shapes = append(shapes, shape{40, 250, 1})
	}
	for _, s := range shapes {
		w := buildWorld(s, 1)
		if contacts := w.coldStart(time.Minute); slices.Max(contacts) > w.contactLimit() || slices.Max(contacts) == 0 {
			t.Errorf("%v: D6: %v first contacts in each interval, want at most %d", s, contacts, w.contactLimit())
		}
	}
}

func TestScreensReachAllPeersAfterColdStart(t *testing.T) {
	w, total := buildWorld(shape{2, 200, 1}, 1), 0
	for _, n := range w.coldStart(3 * time.Minute) {
		total += n
	}
	if want := len(w.nodes) * (w.size/2 + 64); total < want {
		t.Errorf("D1: %d pairs were probed in three minutes, want %d", total, want)
	}
}

// Trials need controls that the screens may not have reached yet.
func TestFaultsAreNamedDuringColdStart(t *testing.T) {
	must.Suite(t, "long")
	for want, f := range map[string]fault{"node n2 loss": drop(0.05, atLink(2)), "fabric loss": drop(0.05, everywhere)} {
		w := buildWorld(shape{4, 250, 1}, 1)
		w.faults = []fault{f}
		contacts := w.coldStart(30 * second)
		w.onProbe = nil
		if t.Log(want, contacts); slices.Max(contacts) > 2*w.contactLimit() {
			t.Errorf("%s: D6: %v first contacts in each interval, want at most %d", want, contacts, 2*w.contactLimit())
		}
		w.expect(t, "D1", time.Minute, want)
	}
}

// Linux forgets a neighbor after a minute, and the leader's next datagram to that member would cost a broadcast.
func TestLeaderPingsEveryMemberWithinAMinute(t *testing.T) {
	must.Suite(t, "long")
	for _, size := range []int{64, 128, 256} {
		w := newWorld(shape{2, size, 1}, 1)
		w.noise = 0
		w.run(2 * time.Minute) // The leader meets its members.
		leader := w.byName[w.cluster.Groups[0].Leader]
		pinged, pingsLeader := map[*node]bool{}, map[*node]bool{}
		w.onProbe = func(from, to *node) {
			if from == leader && to.Group == leader.Group {
				pinged[to] = true
			} else if to == leader && from.Group == leader.Group {
				pingsLeader[from] = true
			}
		}
		if w.run(30 * second); len(pingsLeader) != size-1 {
			t.Errorf("D1: %d of %d members pinged their leader in 30 s", len(pingsLeader), size-1)
		}
		if w.run(25 * second); len(pinged) != size-1 {
			t.Errorf("D6: the leader pinged %d of %d members in 55 s", len(pinged), size-1)
		}
	}
}
