package daemon

import (
	"context"
	"sync/atomic"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/window"
	"rollcall/cmd/internal/host/hostlimits"
	"rollcall/view/publish"
)

// recheckLimitsEvery is how soon a warning disappears after the operator has raised the limit.
const recheckLimitsEvery = 10 * time.Second

// limitWarnings holds a warning for each limit of the host that is too low for the cluster, and one if
// ordinary users get no mapped view.
type limitWarnings struct{ current atomic.Pointer[[]string] }

// watch checks the limits until all of them suffice or ctx ends. It then returns, so that an idle daemon on a correctly
// configured host does not wake up for this check.
func (w *limitWarnings) watch(ctx context.Context, c *config.Config, sharesMap bool, clock *window.Clock) {
	checkSharing := publish.CheckSharing
	if !sharesMap {
		checkSharing = func() error { return nil }
	}
	for w.update(hostlimits.Read(c).Check(c), checkSharing()) {
		select {
		case <-time.After(clock.Align(recheckLimitsEvery)):
		case <-ctx.Done():
			return
		}
	}
}

// update replaces the warnings, and reports whether there are any.
func (w *limitWarnings) update(low []hostlimits.Shortfall, sharing error) bool {
	var warnings []string
	if sharing != nil {
		warnings = append(warnings, sharing.Error())
	}
	for _, s := range low {
		warnings = append(warnings, s.Problem()+"; "+s.Remedy())
	}
	w.current.Store(&warnings)
	return len(warnings) > 0
}

func (w *limitWarnings) list() []string {
	if warnings := w.current.Load(); warnings != nil {
		return *warnings
	}
	return nil
}
