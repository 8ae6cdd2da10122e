// Package window lets all daemons of a cluster do their periodic work at the same time. A tightly coupled job waits for
// its slowest node at each step, so it pays once for simultaneous interruptions, and otherwise once for each node.
//
// The daemons share a Clock, and a window begins whenever that clock reaches a multiple of Period. Wall clocks play no
// part. A daemon reads the clock of its leader or the root (sync.go), and then keeps its own in step with the root's
// heartbeats, which costs no message. A wrong clock only makes the daemon interrupt jobs at other times.
//
// A member at rest wakes up for this work:
//
//   - Every 5 s, it sends the pings of package degraded, and every 30 s also its TCP probes. It does so in one of a
//     few turns between the windows, which that package explains.
//   - Every 10 s, or every second on InfiniBand, the event loop ticks. That shows the kernel and systemd that it
//     runs, and checks the attachments, the threads' priorities and the persistent connections.
//   - Every 15 s, it checks the root disk, and every minute the start of a program. The site's checks have their own
//     interval.
//   - Every 100 s, it collects garbage, because Go would otherwise do so after two minutes, outside a window.
//   - Every hour, it reads its leader's clock again, outside a window.
//   - On a kernel without BPF timers, the data plane looks for a silent leader. Those wake-ups follow the heartbeats.
package window

import (
	"math/rand/v2"
	"sync"
	"time"

	"rollcall/control/rules"
)

// Period is the time between two windows.
const Period = 5 * time.Second

// Clock is the time that the daemons share. It is safe for concurrent use. Only the Synchronizer knows whether it has
// been set to the root's.
type Clock struct {
	mu     sync.Mutex
	origin time.Time // origin is the local time at which the clock read zero.
	isFree bool      // isFree is true until the first correction. Until then, no other daemon may read the clock.
}

// NewClock returns a clock with a random reading.
func NewClock() *Clock { return &Clock{origin: time.Now().Add(-rand.N(Period)), isFree: true} }

func (c *Clock) read() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.origin)
}

func (c *Clock) set(reading time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.origin, c.isFree = time.Now().Add(-reading), false
}

func (c *Clock) mayBeShared() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.isFree
}

// Last returns the beginning of the most recent window.
func (c *Clock) Last() time.Time { return time.Now().Add(-modulo(c.read(), Period)) }

// Align shortens a pause that begins now, so that it ends with a window. It returns the pause unchanged if no window
// begins during it, or if c is nil. The clock may have been corrected since the last window, so the result can exceed
// the pause by 1%.
func (c *Clock) Align(pause time.Duration) time.Duration {
	if c == nil {
		return pause
	}
	slack := min(pause, Period) / 100
	if aligned := pause + slack - modulo(c.read()+pause+slack, Period); aligned > slack {
		return aligned
	}
	return pause
}

// Follow corrects the clock, so that the root's heartbeats fall halfway between two multiples of their interval. r is
// the node's register at level 0. A member of any group knows the phase of those heartbeats, because its upper lease
// ends a fixed time after one of them.
//
// After the first, a correction is at most a tenth of an interval. A single early or late heartbeat therefore cannot
// make a clock slip by a whole interval. Follow does nothing if c is nil.
func (c *Clock) Follow(r *rules.Register, now rules.Time) {
	interval, beat := r.Interval(), r.UpperUntil
	if c == nil || interval == 0 || !r.Valid(now) {
		return
	}
	if beat == rules.MaxTime { // The cluster has one group.
		beat = r.HeartbeatAt
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	ahead := modulo(time.Since(c.origin)+beat.Since(now), interval) - interval/2
	if !c.isFree {
		ahead = max(-interval/10, min(ahead, interval/10))
	}
	c.origin, c.isFree = c.origin.Add(ahead), false
}

// modulo returns the remainder of d that is not negative.
func modulo(d, period time.Duration) time.Duration { return (d%period + period) % period }
