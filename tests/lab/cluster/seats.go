package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"rollcall/control/protocol"
	"rollcall/view/hostlist"
)

// WaitForSeats waits until the assignment of top-level seats is stable, so that no further epoch will be committed to
// change it. In that state all seats belong to running nodes, they are spread evenly over the groups, and every running
// founder has one. If there are head nodes, exactly the running ones have seats.
func (c *Cluster) WaitForSeats(ctx context.Context) error {
	var last map[int]groupSeats
	for {
		groups := c.seats(ctx)
		if c.seatsStable(groups) {
			return nil
		}
		if ctx.Err() != nil {
			var names []string
			pending := false
			for _, in := range last {
				names, pending = append(names, in.names...), pending || in.pending
			}
			return fmt.Errorf("wait until %d nodes, including the founders, are top-level voters: %w; current voters: %s; change pending: %t",
				cmp.Or(c.options.Heads, protocol.SeatsWanted), context.Cause(ctx), hostlist.Fold(names), pending)
		}
		last = groups
		pause(ctx)
	}
}

// seatsStable reports whether no node is about to gain or lose a seat.
func (c *Cluster) seatsStable(groups map[int]groupSeats) bool {
	if c.options.Heads > 0 {
		return onlyHeadsAreSeated(groups)
	}
	up, all, fewest, most := 0, 0, protocol.SeatsWanted, 0
	for segment, in := range groups {
		founder := c.founderOf(segment)
		if in.pending || slices.Contains(in.up, founder) && !slices.Contains(in.names, founder) {
			return false
		}
		up, all, most = up+len(in.up), all+len(in.names), max(most, len(in.names))
		if len(in.names) < len(in.up) {
			fewest = min(fewest, len(in.names))
		}
	}
	return up > 0 && all == min(up, protocol.SeatsWanted) && most < fewest+2
}

// onlyHeadsAreSeated reports whether all running nodes of group 0 have seats, and no other node has one.
func onlyHeadsAreSeated(groups map[int]groupSeats) bool {
	seats := 0
	for _, in := range groups {
		seats += len(in.names)
	}
	heads := groups[0]
	return seats > 0 && !heads.pending && len(heads.names) == seats && len(heads.up) == seats
}

// founderOf returns the name of the founder in a group, or "" if the group has none.
func (c *Cluster) founderOf(segment int) string {
	if segment >= foundersMax {
		return ""
	}
	return c.Groups()[segment][0]
}

// groupSeats describes the top-level voters of one group.
type groupSeats struct {
	up      []string // up lists the nodes whose daemons answer.
	names   []string // names lists the nodes that have a seat.
	pending bool     // pending is set if a node that has or has requested a seat is still waiting for something.
}

// seats returns the top-level voters of each group.
func (c *Cluster) seats(ctx context.Context) map[int]groupSeats {
	var mu sync.Mutex
	seats := map[int]groupSeats{}
	_ = c.each(c.Names(), func(n *Node) error {
		d, err := n.Client().Status(ctx)
		if err != nil {
			return nil // Treat an unreachable node as having no seat.
		}
		mu.Lock()
		defer mu.Unlock()
		in := seats[n.Segment]
		in.up = append(in.up, n.Name)
		for _, p := range d.Places {
			if p.Seat && p.Role != "absent" {
				in.names = append(in.names, n.Name)
			}
			in.pending = in.pending || p.Seat && p.Awaiting != ""
		}
		seats[n.Segment] = in
		return nil
	})
	return seats
}
