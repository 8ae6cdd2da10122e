package degraded

import "time"

// All nodes send their screens in the same short window, so that they interrupt a job only once. If they did so at the
// same instant, their pings could overflow a switch. Each node therefore has its own turn within the window, and
// widens its window if only its screens lose pings. Trials ignore the window, so such loss leads to no claim (D3).
const (
	// A window has the length windowMin at first. It can double, and each screen takes off 1/windowDecay.
	windowMin, windowMax = 16 * time.Millisecond, 512 * time.Millisecond
	windowDecay          = 256
	// shiftMax is how far one screen may move toward its window. Several rules count screens to measure time, and the
	// TCP probes of one screen must end before the next.
	shiftMax = 400 * time.Millisecond
)

// phase decides when this node sends its pings.
type phase struct {
	turn   float64       // turn is the node's random position within a window, from 0 to 1.
	window time.Time     // window is the last value of Input.Window.
	length time.Duration // length is that of a window, from windowMin to windowMax.
}

func newPhase(seed uint64) phase {
	return phase{turn: float64(mix(^seed)) / (1 << 64), length: windowMin}
}

// turnWithin returns the delay of this node's turn in a period of the given length.
func (p *phase) turnWithin(length time.Duration) time.Duration {
	return time.Duration(p.turn * float64(length))
}

// widen reacts to a loss in a screen that the following trial did not see.
func (p *phase) widen() { p.length = min(2*p.length, windowMax) }

// nextScreen returns the time of the screen that follows the one that was due at last. The node keeps its phase after
// a late wake-up, so that the turns do not coincide after a common pause.
func (p *phase) nextScreen(last, now time.Time) time.Time {
	p.length = max(p.length-p.length/windowDecay, windowMin)
	next := now.Add(ScreenInterval - now.Sub(last)%ScreenInterval)
	if p.window.IsZero() {
		return next
	}
	shift := p.window.Add(p.turnWithin(p.length)).Sub(next)
	shift -= shift.Round(ScreenInterval)
	if next = next.Add(max(-shiftMax, min(shift, shiftMax))); !next.After(now) {
		next = next.Add(ScreenInterval)
	}
	return next
}
