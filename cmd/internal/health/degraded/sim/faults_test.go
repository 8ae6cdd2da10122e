package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/tests/must"
)

// where selects packets.
type where func(p packet) bool

func leaving(indexes ...int) where {
	return func(p packet) bool { return slices.Contains(indexes, p.from.index) }
}

func atLink(indexes ...int) where {
	return func(p packet) bool {
		return slices.Contains(indexes, p.from.index) || slices.Contains(indexes, p.to.index)
	}
}

func atSwitch(group uint16) where {
	return func(p packet) bool { return p.from.Group == group || p.to.Group == group }
}

func atUplink(group uint16) where {
	return func(p packet) bool { return (p.from.Group == group) != (p.to.Group == group) }
}

func everywhere(packet) bool      { return true }
func betweenGroups(p packet) bool { return p.from.Group != p.to.Group }
func fullSize(p packet) bool      { return p.full }

func onRail(rail int) where { return func(p packet) bool { return p.rail == rail } }

// oneOf selects the packets that a switch hashes to one of n paths.
func oneOf(n uint64, flowMatters bool) where {
	return func(p packet) bool {
		x := uint64(p.from.index)<<40 | uint64(p.to.index)<<20
		if flowMatters {
			x |= uint64(p.flow)
		}
		x = (x ^ x>>31) * 0x9e3779b97f4a7c15
		x = (x ^ x>>29) * 0xd6e8feb86659fd93
		return (x>>32)%n == 0
	}
}

// drop drops a share of the packets that satisfy all conditions.
func drop(share float64, conditions ...where) fault {
	return func(_ *world, p packet) float64 {
		for _, holds := range conditions {
			if !holds(p) {
				return 0
			}
		}
		return share
	}
}

// periodic applies f for the first part of each period.
func periodic(on, period time.Duration, f fault) fault {
	return func(w *world, p packet) float64 {
		if w.now%period >= on {
			return 0
		}
		return f(w, p)
	}
}

func cutNodes(a, b int) fault { return drop(1, atLink(a), atLink(b)) }

func cutGroups(a, b uint16) fault { return drop(1, atUplink(a), atUplink(b)) }

// scenario is a fault with the findings that every healthy node must show in time.
type scenario struct {
	name   string
	shapes []shape // The first shape is the one for short runs.
	fault  fault
	want   []string
	within time.Duration
}

var (
	tiny, small, flat = shape{1, 3, 1}, shape{1, 8, 1}, shape{1, 256, 1}
	racks, large      = shape{4, 4, 1}, shape{8, 32, 1}
	anyShape          = []shape{racks, tiny, small, large, flat}
	grouped           = []shape{racks, {3, 8, 1}, large}
	tenSpread, tenRow = []int{3, 29, 55, 81, 107, 133, 159, 185, 211, 237}, []int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}
)

func nodeLabels(code string, indexes ...int) (labels []string) {
	for _, i := range indexes {
		labels = append(labels, fmt.Sprintf("node n%d %s", i, code))
	}
	slices.Sort(labels)
	return labels
}

var scenarios = []scenario{
	{"link loses 5%", anyShape, drop(0.05, atLink(2)), nodeLabels("loss", 2), 30 * second},
	{"link loses 5% outbound", anyShape, drop(0.05, leaving(2)), nodeLabels("loss", 2), 30 * second},
	{"link loses 1%", anyShape, drop(0.01, atLink(2)), nodeLabels("loss", 2), 60 * second},
	{"link loses 1% outbound", anyShape, drop(0.01, leaving(2)), nodeLabels("loss", 2), 60 * second},
	{"link loses 50%", anyShape, drop(0.5, atLink(2)), nodeLabels("loss", 2), 30 * second},
	{"link of the root loses 5%", anyShape, drop(0.05, atLink(0)), nodeLabels("loss", 0), 30 * second},
	{"link passes only heartbeats", anyShape, drop(1, atLink(2)), nodeLabels("unreachable", 2), 30 * second},
	// A screen samples one instant, so it misses this fault half of the time.
	{"link flaps every 0.3 s", anyShape, periodic(300*time.Millisecond, 610*time.Millisecond, drop(1, atLink(2))),
		nodeLabels("flapping", 2), 60 * second},
	{"MTU black hole", anyShape, drop(1, atLink(2), fullSize), nodeLabels("mtu", 2), 30 * second},
	{"dead bond member", anyShape, drop(1, leaving(2), oneOf(2, true)), nodeLabels("flows", 2), 30 * second},
	{"dead bond member, hashed by address", []shape{{1, 32, 1}, large},
		drop(1, leaving(2), oneOf(2, false)), nodeLabels("unreachable", 2), 30 * second},
	{"second rail loses 5%", []shape{{4, 4, 2}, {1, 8, 4}}, drop(0.05, atLink(2), onRail(1)), []string{"node n2 rail1 loss"}, 30 * second},
	{"second rail of the root is dead", []shape{{4, 4, 2}, {1, 8, 4}},
		drop(1, atLink(0), onRail(1)), []string{"node n0 rail1 unreachable"}, 30 * second},
	{"node has no route to other groups", grouped, drop(1, atLink(2), betweenGroups), nodeLabels("unreachable", 2), 60 * second},
	{"node has no route to one group", grouped, drop(1, atLink(2), atUplink(2)), nodeLabels("unreachable", 2), 60 * second},
	{"two nodes have an MTU black hole to other groups", grouped, drop(1, atLink(2, 3), betweenGroups, fullSize),
		nodeLabels("mtu", 2, 3), 60 * second},
	{"two links of a group lose 5%", []shape{small, large}, drop(0.05, atLink(2, 3)), nodeLabels("loss", 2, 3), 60 * second},
	{"ten links of a group lose 5%", []shape{{1, 32, 1}, large}, drop(0.05, atLink(tenRow...)), nodeLabels("loss", tenRow...), 60 * second},
	{"ten links lose 80% outbound", []shape{large}, drop(0.8, leaving(tenSpread...)), nodeLabels("loss", tenSpread...), 60 * second},
	{"cut between two members", anyShape, cutNodes(1, 2), []string{"path n1 n2 unreachable"}, 60 * second},
	{"cut between the root and a member", anyShape, cutNodes(0, 2), []string{"path n0 n2 unreachable"}, 60 * second},
	{"cut between distant members", []shape{{1, 64, 1}, flat}, cutNodes(1, 60), []string{"path n1 n60 unreachable"}, 60 * second},
	{"cut between members of two groups", []shape{racks, {8, 8, 1}}, cutNodes(1, 15), []string{"path n1 n15 unreachable"}, 60 * second},
	{"cut between two groups", grouped, cutGroups(1, 2), []string{"group_path g1 g2 unreachable"}, 60 * second},
	{"cut between the root's group and another", grouped, cutGroups(0, 2), []string{"group_path g0 g2 unreachable"}, 60 * second},
	{"uplink loses 5%", grouped, drop(0.05, atUplink(1)), []string{"uplink g1 loss"}, 30 * second},
	{"uplink loses 1%", grouped, drop(0.01, atUplink(1)), []string{"uplink g1 loss"}, 60 * second},
	{"uplink of the root loses 30%", grouped, drop(0.3, atUplink(0)), []string{"uplink g0 loss"}, 60 * second},
	{"MTU black hole on an uplink", grouped, drop(1, atUplink(1), fullSize), []string{"uplink g1 mtu"}, 30 * second},
	{"one of 4 paths of an uplink is dead", grouped, drop(1, atUplink(1), oneOf(4, true)), []string{"uplink g1 flows"}, 30 * second},
	{"switch loses 5%", append(grouped[:3:3], small), drop(0.05, atSwitch(0)), []string{"group g0 loss"}, 30 * second},
	{"one of 4 ECMP paths is dead", grouped, drop(1, betweenGroups, oneOf(4, true)), []string{"fabric flows"}, 30 * second},
	{"one of 16 ECMP paths is dead", grouped, drop(1, betweenGroups, oneOf(16, true)), []string{"fabric flows"}, 60 * second},
	{"fabric loses 5%", grouped, drop(0.05, everywhere), []string{"fabric loss"}, 30 * second},
	{"fabric loses 1%", grouped, drop(0.01, everywhere), []string{"fabric loss"}, 60 * second},
}

// seeds returns the number of runs for a cluster of this shape.
func (s shape) seeds() uint64 {
	switch {
	case !*long:
		return 1
	case s.groups*s.size > 64:
		return 5
	}
	return 20
}

// outcome is the result of one run of a scenario.
type outcome struct {
	named, cleared time.Duration
	errors         []string
}

// play injects the fault at a random time, keeps it for two minutes after it is named, and repairs it.
func (s *scenario) play(in shape, seed uint64) (o outcome) {
	w := newWorld(in, seed)
	w.run(w.between(0, 5*second))
	w.faults = []fault{s.fault}
	// A degraded node may be unable to receive messages, so it need not learn of its finding.
	reachable := func(n *node) bool { return !n.isDegradedFor(w.byName[w.cluster.Root]) }
	var ok bool
	if o.named, ok = w.until(3*time.Minute, func() bool { return w.shows(s.want, reachable) }); !ok {
		o.errors = append(o.errors, fmt.Sprintf("D1: not named; the root shows %q", w.byName[w.cluster.Root].labels()))
	}
	lapsed := func() bool { return len(w.byName[w.cluster.Root].labels()) < len(s.want) }
	if after, ok := w.until(2*time.Minute, lapsed); ok {
		o.errors = append(o.errors, fmt.Sprintf("D4: withdrawn after %s although the fault lasts", after))
	}
	w.faults = nil
	if o.cleared, ok = w.until(3*time.Minute, func() bool { return w.shows(nil, anyNode) }); !ok {
		o.errors = append(o.errors, "D4: not cleared after the repair")
	}
	w.run(time.Minute)
	if wrong := w.wrong(s.want); wrong != nil {
		o.errors = append(o.errors, fmt.Sprintf("D2: wrong findings %q", wrong))
	}
	return o
}

// TestFaultsAreNamed checks that each fault is blamed on the right part in time, stays named, and clears. Pings sample
// random loss, so a run can be late by chance. At most one run in 20 may be late.
func TestFaultsAreNamed(t *testing.T) {
	must.Suite(t, "long")
	for _, s := range scenarios {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			shapes := s.shapes[:1]
			if *long {
				shapes = s.shapes
			}
			var named, cleared []time.Duration
			late := 0
			for _, in := range shapes {
				for seed := range in.seeds() {
					o := s.play(in, seed)
					for _, e := range o.errors {
						t.Errorf("%v, seed %d: %s", in, seed, e)
					}
					if o.named > s.within {
						late++
						t.Logf("%v, seed %d: named after %s", in, seed, o.named)
					}
					named, cleared = append(named, o.named), append(cleared, o.cleared)
				}
			}
			slices.Sort(named)
			t.Logf("%s: %d runs, named after %.0f s (median) and %.0f s (worst), %d late, cleared within %.0f s",
				s.name, len(named), named[len(named)/2].Seconds(), slices.Max(named).Seconds(), late, slices.Max(cleared).Seconds())
			if late*20 > len(named) {
				t.Errorf("D1: %d of %d runs took longer than %s", late, len(named), s.within)
			}
		})
	}
}
