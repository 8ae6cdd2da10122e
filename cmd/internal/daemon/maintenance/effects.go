package maintenance

import (
	"slices"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/rpc"
)

// This file says which faults the announcements explain. Such faults cause no warning and no alert.

// Covers reports whether an announcement of downtime or of an outage applies to a node now.
func (s *Snapshot) Covers(name string, now time.Time) bool { return now.Before(s.coveredUntil(name)) }

// coveredUntil returns when the last announcement for a node ends or has ended, or the zero time if there is none.
func (s *Snapshot) coveredUntil(name string) (until time.Time) {
	for _, kind := range []Announcements{s.Down, s.Outages} {
		if entry := kind[name]; entry != nil && entry.Until.After(until) {
			until = entry.Until
		}
	}
	return until
}

// AwayUntil returns the time until which the announcements explain that no view is valid. It is in the past if they do
// not. A cluster with head nodes needs announcements for so many of them that the others have no quorum. Any other
// cluster needs an announced outage of a majority of its nodes, because its quorum shrinks with nodes that shut down.
// The result is never later than the last fixed end, because a head node that fails to boot must raise an alert.
func (s *Snapshot) AwayUntil(c *config.Config) time.Time {
	var ends []time.Time
	fatal := c.Size()/2 + 1 // fatal is the number of announcements that it takes.
	if c.Seats == config.SeatsFounders {
		fatal = len(c.Founders) - HeadsNeeded(len(c.Founders)) + 1
		for _, head := range c.Founders {
			ends = append(ends, s.coveredUntil(head))
		}
	} else {
		for _, entry := range s.Outages {
			ends = append(ends, entry.Until)
		}
	}
	if fatal < 1 || len(ends) < fatal {
		return time.Time{}
	}
	slices.SortFunc(ends, time.Time.Compare)
	until := ends[len(ends)-fatal]
	if c.Seats == config.SeatsFounders {
		return slices.MinFunc([]time.Time{until, s.lastFixedEnd(c.Founders)}, time.Time.Compare)
	}
	return until
}

// lastFixedEnd returns the latest end of the nodes' announcements, apart from those that last until a node is back.
func (s *Snapshot) lastFixedEnd(names []string) (last time.Time) {
	for _, name := range names {
		for _, entry := range []*rpc.Announcement{s.Down[name], s.Outages[name]} {
			if entry != nil && !entry.UntilBack && entry.Until.After(last) {
				last = entry.Until
			}
		}
	}
	return last
}

// HeadsNeeded returns how many of a cluster's head nodes must run for a valid view, if the others have left gracefully.
func HeadsNeeded(heads int) int {
	if heads == 2 { // The head node that leaves passes the deciding vote on.
		return 1
	}
	return heads/2 + 1
}
