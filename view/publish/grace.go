package publish

import (
	"time"

	"rollcall/view"
)

// GracePeriod returns how long a node must be out of the view before anything irreversible is done to it, as the
// cluster's configuration sets it. A program may let its users override that.
func (d *Document) GracePeriod() time.Duration {
	if d.GracePeriodMS == nil {
		return view.DefaultGracePeriod
	}
	return time.Duration(*d.GracePeriodMS) * time.Millisecond
}

// Rebooted reports whether the node's host is known to have rebooted since its boot identity was boot.
func (m *Member) Rebooted(boot string) bool { return boot != "" && m.Boot != "" && m.Boot != boot }
