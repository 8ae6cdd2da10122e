package job

import (
	"sync/atomic"
	"time"
)

const (
	// searchSpacing is the time from the start of one search to the next, as a multiple of the search's duration.
	searchSpacing = 20
	// searchSpacingMax limits that time, because a search can hang for long in the kernel.
	searchSpacingMax = time.Minute
)

// pacer repeats a guard's search for its ranks in the background. Searches become rarer when they are slow. On a host
// with many jobs, the guards would otherwise take the CPU time that they need to renew their permits.
type pacer struct {
	isSearching atomic.Bool
	spacing     atomic.Int64 // spacing is the duration that the last search requires between its start and the next.
	beganAt     time.Time    // beganAt is when the last search began.
}

// startIfDue starts search, unless the last one is still running or is too recent. Two starts are more than period
// apart.
func (p *pacer) startIfDue(period time.Duration, search func()) {
	if p.isSearching.Load() || time.Since(p.beganAt) <= max(period, time.Duration(p.spacing.Load())) {
		return
	}
	began := time.Now()
	p.beganAt = began
	p.isSearching.Store(true)
	go func() {
		defer p.isSearching.Store(false)
		search()
		p.spacing.Store(int64(min(searchSpacing*time.Since(began), searchSpacingMax)))
	}()
}

// reset forgets how slow the last search was, so that it does not delay the first search of the next outage.
func (p *pacer) reset() { p.spacing.Store(0) }
