package torture

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/netlab"
	"rollcall/view/publish"
)

// networkPart is a part of the network that can stall.
type networkPart struct {
	name string
	cut  func(netlab.Gate) error
	// victims lists the nodes that the stall cuts off from a quorum. No other node may be removed (G12).
	victims []string
}

// networkParts returns the parts of the network that serve a node, and those that serve all nodes. Each group has its
// own switch. The lab cuts an uplink in both directions only.
func (t *trial) networkParts(node string) []networkPart {
	c, groups := t.cluster, t.cluster.Groups()
	ports := func(names ...string) func(netlab.Gate) error {
		return func(way netlab.Gate) error { return c.Cut(way, names...) }
	}
	parts := []networkPart{
		{"the link of " + node, ports(node), []string{node}},
		{"the whole network", ports(c.Names()...), nil},
	}
	if len(groups) == 1 {
		return parts
	}
	rack := groups[slices.IndexFunc(groups, func(g []string) bool { return slices.Contains(g, node) })]
	return append(parts,
		networkPart{"the switch of " + node, ports(rack...), rack},
		networkPart{"the uplink of " + node, func(netlab.Gate) error { return c.Partition(rack) }, t.cutOffByUplink(rack)})
}

// networkStalls stalls each part of the network in turn, until the scenario ends and at least once. A stall lasts from
// 0.1 s to the length of the scenario, but at most a minute.
func networkStalls(ctx context.Context, f *trial) error {
	const shortest = 100 * time.Millisecond
	random, names := rand.New(rand.NewPCG(f.plan.Seed, 1)), f.cluster.Names()
	longest, uncanceled := min(f.plan.During, time.Minute), context.WithoutCancel(ctx)
	defer f.autoReadmit(uncanceled, names...)()
	for first := true; ctx.Err() == nil; first = false {
		for _, part := range f.networkParts(names[random.IntN(len(names))]) {
			if !first && ctx.Err() != nil {
				break
			}
			way := []netlab.Gate{netlab.Closed, netlab.Closed, netlab.ClosedIn, netlab.ClosedOut}[random.IntN(4)]
			lengths := make([]time.Duration, 1+random.IntN(2))
			for i := range lengths {
				lengths[i] = time.Duration(float64(shortest) * math.Pow(float64(longest)/float64(shortest), random.Float64()))
			}
			step := fmt.Sprintf("stall %s (%v) for %v", part.name, way, lengths)
			if err := f.stallPart(uncanceled, step, part, way, lengths); err != nil {
				return fmt.Errorf("%s: %w", step, err)
			}
			f.count("stalls", len(lengths))
		}
	}
	return nil
}

// stallPart stalls a part of the network once for each length, with short pauses between the stalls. Afterwards all
// nodes must share one view again, and only the victims may have new incarnations.
func (t *trial) stallPart(ctx context.Context, step string, part networkPart, way netlab.Gate, lengths []time.Duration) error {
	const pause = 300 * time.Millisecond
	before, err := t.waitForSeatsAndView(ctx)
	if err != nil {
		return err
	}
	var total time.Duration // The pauses are so short that the stalls count as one.
	for _, length := range lengths {
		t.beginOutage(part.victims...)
		if err := part.cut(way); err != nil {
			return err
		}
		cluster.Sleep(ctx, length)
		if err := t.cluster.Heal(t.cluster.Names()...); err != nil {
			return err
		}
		t.endOutage(part.victims...)
		if total += length + pause; total >= gracePeriod {
			t.markDamaged(anyPart)
		}
		cluster.Sleep(ctx, pause)
	}
	after, err := t.waitAllAlive(ctx)
	if err != nil {
		return err
	}
	t.compareIncarnations(step, before, after, part.victims)
	return nil
}

// waitForSeatsAndView waits until the seats are spread over the groups and all nodes share one valid view. Until then
// one group may hold half of the seats, and its stall would leave the others without a quorum.
func (t *trial) waitForSeatsAndView(ctx context.Context) (*publish.Document, error) {
	if len(t.cluster.Groups()) > 1 {
		ctx, cancel := context.WithTimeoutCause(ctx, waitTimeout, fmt.Errorf("timed out after %v", waitTimeout))
		defer cancel()
		if err := t.cluster.WaitForSeats(ctx); err != nil {
			return nil, err
		}
	}
	return t.waitAllAlive(ctx)
}
