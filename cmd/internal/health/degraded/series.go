package degraded

const (
	// windowTicks is the length of the sliding window. A pause in the loss that fills the window ends a trial.
	windowTicks = 20
	// windowLosses is the smallest number of losses in a window that is not a pause.
	windowLosses = 2
	// steadyRatio is the largest ratio between the loss rates of two windows. Without it, background loss would bridge
	// the time before and after a stall.
	steadyRatio = 8
)

// count is the number of pings that are evidence, and of those that were lost.
type count struct{ sent, lost int }

func (c *count) add(o count) { c.sent, c.lost = c.sent+o.sent, c.lost+o.lost }

// rate returns the share of pings that were lost, or 0 if none was sent.
func (c count) rate() float64 { return float64(c.lost) / float64(max(c.sent, 1)) }

// series decides whether loss is steady, from one count for each tick.
type series struct {
	recent        [windowTicks]count
	window, total count
	ticks         int     // ticks counts from the first tick that had evidence.
	low, peak     float64 // low and peak are the lowest and highest loss rates of a window.
	flawless      int     // flawless is the highest number of pings in a window without loss.
	paused        bool    // paused is true once the loss has not been steady.
}

func (s *series) add(c count) {
	if s.ticks == 0 && c.sent == 0 {
		return
	}
	oldest := &s.recent[s.ticks%windowTicks]
	s.window.add(count{c.sent - oldest.sent, c.lost - oldest.lost})
	s.total.add(c)
	*oldest = c
	if s.ticks++; s.ticks < windowTicks {
		return
	}
	rate := s.window.rate()
	if s.ticks == windowTicks {
		s.low = rate
	}
	s.low, s.peak = min(s.low, rate), max(s.peak, rate)
	if s.window.lost == 0 {
		s.flawless = max(s.flawless, s.window.sent)
	}
	s.paused = s.paused || s.window.lost < windowLosses || s.low*steadyRatio < s.peak
}
