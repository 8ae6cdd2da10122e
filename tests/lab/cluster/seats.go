package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"rollcall/control"
	"rollcall/view/hostlist"
)

// Seated waits until as many nodes that run have seats above the groups as there are seats, spread over the groups,
// founders among them, and none is about to get or to lose one, which would be another epoch.
func (c *Cluster) Seated(ctx context.Context) error {
	var last map[int]seated
	for {
		groups := c.seats(ctx)
		if c.spread(groups) {
			return nil
		}
		if ctx.Err() != nil {
			var names []string
			awaits := false
			for _, in := range last {
				names, awaits = append(names, in.names...), awaits || in.awaits
			}
			return fmt.Errorf("wait until %d nodes have seats above the groups, founders first: %w; seats have %s, others are awaited: %t", control.SeatsWanted, context.Cause(ctx), hostlist.Fold(names), awaits)
		}
		last = groups
		pause(ctx)
	}
}

// spread reports whether nobody is to get or to lose a seat.
func (c *Cluster) spread(groups map[int]seated) bool {
	up, all, fewest, most := 0, 0, control.SeatsWanted, 0
	for segment, in := range groups {
		founder := c.founderOf(segment)
		if in.awaits || slices.Contains(in.up, founder) && !slices.Contains(in.names, founder) {
			return false
		}
		up, all, most = up+len(in.up), all+len(in.names), max(most, len(in.names))
		if len(in.names) < len(in.up) {
			fewest = min(fewest, len(in.names))
		}
	}
	return up > 0 && all == min(up, control.SeatsWanted) && most < fewest+2
}

// founderOf is the founder among the nodes of a group, if one is.
func (c *Cluster) founderOf(segment int) string {
	if segment >= foundersMax {
		return ""
	}
	return c.Groups()[segment][0]
}

// seated is who of a group has seats above it.
type seated struct {
	up     []string // nodes whose daemons answer
	names  []string // those that have seats
	awaits bool     // one of them waits for something, or one that asked for a seat
}

// seats lists by group who has a seat.
func (c *Cluster) seats(ctx context.Context) map[int]seated {
	var mu sync.Mutex
	seats := map[int]seated{}
	_ = c.each(c.Names(), func(n *Node) error {
		d, err := n.Client().Status(ctx)
		if err != nil {
			return nil // it has none, as far as anybody can tell
		}
		mu.Lock()
		defer mu.Unlock()
		in := seats[n.Segment]
		in.up = append(in.up, n.Name)
		for _, p := range d.Places {
			if p.Seat && p.Role != "absent" {
				in.names = append(in.names, n.Name)
			}
			in.awaits = in.awaits || p.Seat && p.Awaiting != ""
		}
		seats[n.Segment] = in
		return nil
	})
	return seats
}
