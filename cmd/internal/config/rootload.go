package config

import (
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

const (
	// frameTime is the time that the root's kernel is assumed to need for one heartbeat frame and its reply. One CPU
	// sends all frames of a round, so a root that needs longer than the interval falls behind.
	frameTime = time.Millisecond / 256

	// upperShare is the fraction of an interval, as a divisor, that level 1 may always use. A few groups add little to
	// the load that a group's own limit allows, so they are never refused.
	upperShare = 4
)

// GroupNodesMaxAt returns the maximum size of a group at an interval. Up to 1 ms, that is the number of members to
// which a leader can send one frame on every rail.
func GroupNodesMaxAt(interval time.Duration) int {
	if interval < IntervalMin || interval >= 5*time.Millisecond { // An invalid interval has its own error.
		return GroupNodesMax
	}
	return int(min(interval, time.Millisecond) / (frameTime * rules.RailsMax))
}

// FramesPerRound returns the number of heartbeat frames that the busiest node sends in each interval, on all rails. In
// the worst case, the root also leads the largest group.
func (c *Config) FramesPerRound() int {
	largest := 1
	for i := range c.Groups {
		largest = max(largest, len(c.Groups[i].Nodes))
	}
	return (largest-1)*len(c.Interfaces) + c.upperFramesPerRound()
}

// upperFramesPerRound returns the number of heartbeat frames that the root sends to group leaders and seats.
func (c *Config) upperFramesPerRound() int {
	if len(c.Groups) < 2 {
		return 0
	}
	return (len(c.Groups) + protocol.SeatsWanted) * len(c.Interfaces)
}

// checkRootLoad refuses an interval in which the root cannot send the heartbeats of one round.
func (p *problems) checkRootLoad(c *Config) {
	shortest := time.Duration(min(c.FramesPerRound(), upperShare*c.upperFramesPerRound())) * frameTime
	if c.Interval != 0 && c.Interval < shortest {
		step := time.Millisecond
		if shortest < step {
			step /= 10
		}
		p.atKey("interval",
			"%v is too short for %d groups, because the cluster leader would send %d heartbeat frames in each interval, counting all interfaces; "+
				"set interval to at least %v, or use fewer groups or interfaces",
			c.Interval, len(c.Groups), c.FramesPerRound(), (shortest + step - 1).Truncate(step))
	}
}
