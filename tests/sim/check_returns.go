package sim

import (
	"slices"
	"time"
)

// This file applies rule 4 of check_stalls.go.

// mayStillReturn reports whether the top level, whose newest view is last, has recently had a long outage since which
// it has never reached c.
func (l *ledger) mayStillReturn(last *decision, c removable) bool {
	w := l.w
	if !l.isKnownToQuorum(last) {
		return false
	}
	var away time.Duration
	end := w.Now
	for _, p := range slices.Backward(w.reach.periods) {
		then := last.inEffectAt(p.from)
		switch {
		case then == nil:
			return false
		case l.electorateIn(last.groupKey, then).quorumSide(&p) < 0:
			if away += end - p.from; away > w.longOutage() {
				return true
			}
		case !c.unreachable(&p), w.Now-p.from > w.FoundWait*3/4: // The margin covers the drift of the clocks.
			return false
		default:
			away = 0
		}
		end = p.from
	}
	return false
}

// longOutage returns how long the top level must lack a quorum until its leader has stopped and every voter has noticed.
func (w *World) longOutage() time.Duration {
	return 2*time.Second + 4*time.Duration(w.Rounds+3)*w.Interval
}

// inEffectAt returns the decision of the same generation that was the newest at the given time, or nil.
func (c *decision) inEffectAt(at time.Duration) *decision {
	for d := c; d != nil && d.generation == c.generation; d = d.previous {
		if d.at <= at {
			return d
		}
	}
	return nil
}

// isKnownToQuorum reports whether every voter on the side with the quorum has published the top level's last view. A
// root that lacks it removes silent groups at once, because it can publish no epoch before.
func (l *ledger) isKnownToQuorum(last *decision) bool {
	top, now := l.electorateIn(last.groupKey, last), &l.w.reach.periods[len(l.w.reach.periods)-1]
	for _, h := range top.hosts {
		if v := h.daemon.view; now.side[h.id] == top.quorumSide(now) && (v == nil || v.Epoch() != last.seq) {
			return false
		}
	}
	return true
}
