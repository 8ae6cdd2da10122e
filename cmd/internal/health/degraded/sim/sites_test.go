package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/cmd/internal/health/degraded"
)

// newUnevenWorld returns a cluster whose groups have the given sizes.
func newUnevenWorld(seed uint64, sizes ...int) *world {
	w := buildWorld(shape{len(sizes), slices.Max(sizes), 1}, seed)
	for _, n := range w.nodes {
		if int(n.Slot) >= sizes[n.Group] {
			n.retire()
		}
	}
	w.boot()
	return w
}

// survey injects faults into several worlds, and counts the runs that were late or blamed a wrong part.
func survey(t *testing.T, runs uint64, build func(seed uint64) *world, within time.Duration, want []string, faults ...fault) (late, wrong int) {
	var times []time.Duration
	labels := map[string]int{}
	for seed := range runs {
		w := build(seed)
		w.run(w.between(0, 5*second))
		w.faults = faults
		took, ok := w.until(within, func() bool { return slices.Equal(w.byName[w.cluster.Root].labels(), want) })
		if times = append(times, took); !ok {
			late++
		}
		if w.wrong(want) != nil {
			wrong++
			labels[fmt.Sprint(w.wrong(want))]++
		}
	}
	slices.Sort(times)
	t.Logf("%d runs: median %v, worst %v, %d late, %d wrong %v", runs, times[runs/2], times[runs-1], late, wrong, labels)
	return late, wrong
}

// Most far peers are in the two lossy groups.
func TestTwoLossyUplinksAreNamedAmongSmallGroups(t *testing.T) {
	build := func(seed uint64) *world { return newUnevenWorld(seed, 4, 32, 32, 4, 4, 4, 4) }
	want := []string{"uplink g1 loss", "uplink g2 loss"}
	if _, wrong := survey(t, 20, build, time.Minute, want, drop(0.05, atUplink(1)), drop(0.05, atUplink(2))); wrong > 1 {
		t.Errorf("D2: %d of 20 runs blamed a wrong part", wrong)
	}
}

// A summary names at most eight nodes that lose pings to other groups, so nine seem never to confirm their accusers.
func TestMissingRouteIsNamedBesideRackWithMissingRoutes(t *testing.T) {
	w := newWorld(shape{4, 32, 1}, 1)
	w.faults = []fault{drop(1, atLink(42, 43, 44, 45, 46, 47, 48, 49, 50), betweenGroups)}
	w.run(time.Minute)
	w.faults = append(w.faults, drop(1, atLink(100), betweenGroups))
	root := w.byName[w.cluster.Root]
	if _, ok := w.until(2*time.Minute, func() bool { return w.nodes[100].isDegradedFor(root) }); !ok {
		t.Errorf("D1: n100 is not named after two minutes; the root shows %q", root.labels())
	}
}

// With evenly spaced turns, all pings of a small group would meet the same phase of this link for a long time.
func TestTurnsSampleLinkThatFlapsWithThem(t *testing.T) {
	build := func(seed uint64) *world { return newWorld(shape{2, 16, 1}, seed) }
	flaps := periodic(300*time.Millisecond, 1260*time.Millisecond, drop(1, atLink(2)))
	if late, _ := survey(t, 20, build, 30*second, []string{"node n2 flapping"}, flaps); late > 2 {
		t.Errorf("D1: %d of 20 runs were late", late)
	}
}

// Linux forgets a neighbor after a minute. A change of the group's size must not make the rotation skip members.
func TestLeaderPingsEveryMemberWithinAMinuteAcrossEpochs(t *testing.T) {
	w := newWorld(shape{2, 128, 1}, 1)
	w.noise = 0
	w.run(2 * time.Minute)
	leader, last := w.byName[w.cluster.Groups[0].Leader], map[*node]time.Duration{}
	var late []time.Duration
	w.onProbe = func(from, to *node) {
		if from != leader || to.Group != leader.Group {
			return
		}
		if at, ok := last[to]; ok && w.now-at > time.Minute {
			late = append(late, w.now-at)
		}
		last[to] = w.now
	}
	w.run(time.Minute)
	w.nodes[50].retire()
	w.publish()
	if w.run(2 * time.Minute); late != nil {
		t.Errorf("D6: after one member left, the leader did not ping %d members for %v", len(late), slices.Max(late))
	}
}

// A new leader has never pinged half of its members, and ContactRate alone would allow only a few in each screen.
func TestNewLeaderPingsEveryMemberWithinAMinute(t *testing.T) {
	const groups, size = 8, 250
	c := buildWorld(shape{groups, size, 1}, 1)
	c.publish()
	n, now := c.nodes[size+1], time.Unix(1_800_000_000, 0)
	m := degraded.New(degraded.Config{Self: n.Name, Rails: 1, ReplyTimeout: replyTimeout, Seed: 1})
	pinged := map[string]bool{}
	var results []degraded.Result
	screen := func(cluster *degraded.Cluster) {
		now = now.Add(degraded.ScreenInterval)
		out := m.Step(degraded.Input{Now: now, Cluster: cluster, Results: results})
		results = nil
		for _, p := range out.Pings {
			results = append(results, degraded.Result{ID: p.ID, Outcome: degraded.Answered})
			if p.Peer.Group == n.Group {
				pinged[p.Peer.Name] = true
			}
		}
	}
	screen(c.cluster)
	for range time.Hour / degraded.ScreenInterval {
		screen(nil)
	}
	next := *c.cluster
	next.Groups = slices.Clone(next.Groups)
	next.Groups[1].Leader = n.Name
	clear(pinged)
	took := degraded.ScreenInterval
	for screen(&next); len(pinged) < size-1 && took < time.Hour; took += degraded.ScreenInterval {
		screen(nil)
	}
	if took > time.Minute {
		t.Errorf("D6: the new leader needed %v to ping all members", took)
	}
}

// No node can renew its claims while the cluster is away, and none tests a peer that its old verdict still blames.
func TestRebootedHeadWithdrawsNoLossThatLasts(t *testing.T) {
	for _, off := range []time.Duration{20 * second, 30 * second, 45 * second, time.Minute, 3 * time.Minute} {
		var atRoot, atMember []time.Duration
		for age := time.Duration(0); age < 30*second; age += 5 * second {
			w := newWorldWithHeads(racks, 1, 1)
			n := w.nodes[w.size+1]
			w.faults = []fault{drop(0.05, atLink(n.index))}
			w.expect(t, "D1", time.Minute, "node "+n.Name+" loss")
			w.run(10*second + age)
			w.disconnect(off, true, w.heads()...)
			w.run(off)
			healthy := map[*node]time.Duration{}
			for range 120 {
				w.run(second)
				for _, o := range w.nodes {
					if o.machine != nil && o.machine.Known() && len(o.labels()) == 0 {
						healthy[o] += second
					}
				}
			}
			atRoot, atMember = append(atRoot, healthy[w.nodes[0]]), append(atMember, healthy[n])
		}
		if slices.Max(atRoot)+slices.Max(atMember) > 0 {
			t.Errorf("D4: after a reboot of %v, the root shows no finding for %v, and the lossy node for %v", off, atRoot, atMember)
		}
	}
}
