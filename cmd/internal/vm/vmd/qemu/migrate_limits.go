package qemu

import (
	"errors"
	"fmt"
	"time"
)

// These values make a migration converge. QEMU pauses the guest once it expects to send the rest within usualPause. As
// long as the guest changes its memory too fast for that, QEMU withholds throttleStep percent more of its CPU time in
// every second round. At throttleMax, the pause may grow to longPause.
const (
	unlimitedBandwidth = 1 << 40 // This is in bytes per second. QEMU's default is 128 MiB/s.
	usualPause         = 300 * time.Millisecond
	longPause          = 2 * time.Second
	throttleStep       = 25
	throttleMax        = 99
)

// These limits end a migration that does not finish.
const (
	// A migration does not converge if it has spent both hopelessRounds and hopelessTime at throttleMax.
	hopelessRounds = 3
	hopelessTime   = 10 * time.Second
	// The copy may take copyTimeBase, plus copyTimePerGiB for each GiB of memory.
	copyTimeBase   = 10 * time.Minute
	copyTimePerGiB = time.Minute
	// SwitchTimeout limits the time for which QEMU may keep the guest paused to send the rest of its state.
	SwitchTimeout = 10 * time.Second
)

// Send wraps these errors if it ends a migration.
var (
	ErrNotConverging = errors.New("the guest changes its memory faster than the network carries it")
	ErrDeadline      = errors.New("timed out")
)

var errSwitchTimeout = fmt.Errorf("%w after %v in the last phase: check the network and the VM's storage", ErrDeadline, SwitchTimeout)

// limits applies the limits to one migration.
type limits struct {
	began time.Time
	// throttledAt and throttledRound record when the throttle reached throttleMax. They are zero until then.
	throttledAt    time.Time
	throttledRound int
	switchingAt    time.Time // switchingAt is when the last phase began, or zero.
}

// check returns an error if the migration must end. switching is whether it is in its last phase.
func (l *limits) check(now time.Time, p *Progress, switching bool) error {
	if switching && l.switchingAt.IsZero() {
		l.switchingAt = now
	}
	if p.ThrottlePercent >= throttleMax && l.throttledAt.IsZero() {
		l.throttledAt, l.throttledRound = now, p.Rounds
	}
	copyTime := copyTimeBase + copyTimePerGiB*time.Duration(p.TotalBytes>>30)
	switch {
	case switching && now.Sub(l.switchingAt) > SwitchTimeout:
		return errSwitchTimeout
	case switching:
	case !l.throttledAt.IsZero() && p.Rounds >= l.throttledRound+hopelessRounds && now.Sub(l.throttledAt) >= hopelessTime:
		return fmt.Errorf("%w, even when throttled by %d%%: reduce its load or pause it", ErrNotConverging, throttleMax)
	case now.Sub(l.began) > copyTime:
		return fmt.Errorf("%w after %v with %d MiB left to copy: check the network's bandwidth", ErrDeadline, copyTime, p.RemainingBytes>>20)
	}
	return nil
}
