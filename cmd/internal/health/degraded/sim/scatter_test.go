package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/cmd/internal/health/degraded"
)

// TestScatteredFaultIsOneFinding kills one path of switches that choose a path by addresses alone, which cuts a share
// of all pairs of nodes. The first cuts may be named before the extent is known, but no node may ever be blamed. The
// test watches the root, because the fault also cuts the paths on which some nodes would receive the verdict.
func TestScatteredFaultIsOneFinding(t *testing.T) {
	several := []shape{{4, 8, 1}, {3, 16, 1}, large}
	for _, s := range []scenario{
		{"one of 16 ECMP paths", several, drop(1, betweenGroups, oneOf(16, false)), []string{"fabric flows"}, 60 * second},
		{"one of 4 ECMP paths", several, drop(1, betweenGroups, oneOf(4, false)), []string{"fabric flows"}, 60 * second},
		{"one of 4 paths of an uplink", several, drop(1, atUplink(1), oneOf(4, false)), []string{"uplink g1 flows"}, 60 * second},
		{"one of 8 paths within a group", []shape{{1, 32, 1}, {1, 64, 1}}, drop(1, oneOf(8, false)), []string{"group g0 flows"}, 60 * second},
	} {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			if !*long {
				s.shapes = s.shapes[:1]
			}
			var named []time.Duration
			for _, in := range s.shapes {
				for seed := range in.seeds() {
					named = append(named, s.playScattered(t, in, seed))
				}
			}
			slices.Sort(named)
			t.Logf("%s: %d runs, named after %.0f s (median) and %.0f s (worst)",
				s.name, len(named), named[len(named)/2].Seconds(), slices.Max(named).Seconds())
		})
	}
}

// playScattered injects and repairs the fault, and returns the time after which the root named it.
func (s *scenario) playScattered(t *testing.T, in shape, seed uint64) time.Duration {
	w := newWorld(in, seed)
	w.faults = []fault{s.fault}
	isNamed := func() bool { return slices.Equal(w.byName[w.cluster.Root].labels(), s.want) }
	named, ok := w.until(s.within, isNamed)
	if !ok {
		t.Errorf("%v, seed %d: D6: the root shows %q", in, seed, w.byName[w.cluster.Root].labels())
	} else if after, lapsed := w.until(2*time.Minute, func() bool { return !isNamed() }); lapsed {
		t.Errorf("%v, seed %d: D4: after %s the root shows %q", in, seed, after, w.byName[w.cluster.Root].labels())
	}
	w.faults = nil
	if _, ok := w.until(time.Minute, func() bool { return w.shows(nil, anyNode) }); !ok {
		t.Errorf("%v, seed %d: D4: not cleared after the repair", in, seed)
	}
	w.run(time.Minute)
	for l, f := range w.seen {
		if f.Scope == degraded.ScopeNode {
			t.Errorf("%v, seed %d: D2: wrong finding %q", in, seed, l)
		}
	}
	return named
}
