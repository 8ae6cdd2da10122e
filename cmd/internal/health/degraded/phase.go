package degraded

import (
	"time"

	"rollcall/view"
)

// A job pays once for all screens that are sent at the same time. But if all nodes sent them together, their pings
// could overflow a switch, and would miss a link that is down only between the screens. The nodes therefore share a
// few turns, which are spread evenly over ScreenInterval. Each turn costs a job about the same, so the first 64 slots of
// a group use only half of them.
//
// Even one turn may be too much for a switch. A node whose screen loses a ping therefore avoids its turn for a while,
// and for longer each time that the loss returns with it.
const (
	turns   = 16
	turnGap = ScreenInterval / turns
	// A node avoids its turn for avoidFactor screens at first, and for at most avoidMax, which is about two days.
	avoidFactor, avoidMax = 8, 1 << 15
	// shiftMax is how far one screen may move toward its turn. Several rules count screens to measure time, and the
	// TCP probes of one screen must end before the next.
	shiftMax = 400 * time.Millisecond
)

// phase decides when this node sends its pings.
type phase struct {
	window   time.Time // window is the last value of Input.Window.
	fraction float64   // fraction is a random constant from 0 to 1.
	avoidFor int       // avoidFor is the number of screens for which the node last avoided its turn.
	since    int       // since is the number of screens since it began to do so.
}

func newPhase(seed uint64) phase { return phase{fraction: float64(mix(^seed)) / (1 << 64)} }

// ownDelay returns a delay below limit that differs from that of other nodes.
func (p *phase) ownDelay(limit time.Duration) time.Duration {
	return time.Duration(p.fraction * float64(limit))
}

// wasInTurn reports whether the last screen was meant for the node's turn.
func (p *phase) wasInTurn() bool { return p.since-1 > p.avoidFor }

// noteLoss reacts to a screen that has lost a ping for an unknown reason.
func (p *phase) noteLoss() {
	switch {
	case !p.wasInTurn():
	case p.since-p.avoidFor <= avoidFactor:
		p.avoidFor, p.since = min(max(p.avoidFor, 1)*avoidFactor, avoidMax), 0
	default:
		p.avoidFor, p.since = avoidFactor, 0
	}
}

// mayHaveOverflowed reports whether a trial should wait for the next screen, which avoids the turn. If a turn
// overflows a group's uplink, trials on all members would saturate the uplink and confirm their own loss (D3). The
// first members suffice to name a real fault without delay.
func (m *Machine) mayHaveOverflowed(screen []probe) bool {
	lost := 0
	for _, p := range screen {
		if p.outcome != Lost {
			continue
		}
		if lost++; p.peer.Group == m.roster.self.Group {
			return false
		}
	}
	return lost > 1 && m.phase.wasInTurn() && m.roster.position >= 2*turns
}

// turnOf returns the number of a node's turn. At most 8 of a group's first 128 slots share one.
func turnOf(node view.Identity) uint16 {
	// The few members of a small group get turns that are far apart. The 8 turns of 64 slots also differ modulo 8, so
	// they sample a link that flaps every 1.25 s or 2.5 s as well as all 16 would.
	const stride = 3
	return ((node.Slot+node.Group)%(turns/2)*stride + node.Slot/64*(turns/2)) % turns
}

// nextScreen returns the time of the screen that follows the one that was due at the time last. The node keeps its
// phase after a late wake-up, so that the turns do not coincide after a common pause.
func (p *phase) nextScreen(self view.Identity, last, now time.Time) time.Time {
	next := now.Add(ScreenInterval - now.Sub(last)%ScreenInterval)
	if p.window.IsZero() {
		return next
	}
	wanted := p.window.Add(time.Duration(turnOf(self)) * turnGap)
	if p.since++; p.since <= p.avoidFor {
		wanted = wanted.Add(p.ownDelay(turnGap))
	}
	shift := wanted.Sub(next)
	shift -= shift.Round(ScreenInterval)
	if next = next.Add(max(-shiftMax, min(shift, shiftMax))); !next.After(now) {
		next = next.Add(ScreenInterval)
	}
	return next
}
