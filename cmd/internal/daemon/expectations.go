package daemon

import (
	"slices"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/maintenance"
	"rollcall/control"
)

// expectations separates the effects of announced work from faults, so that only faults are logged as warnings and
// counted as failures. The zero value expects nothing.
type expectations struct {
	cfg           *config.Config
	announcements func() *maintenance.Snapshot
	isLeaving     func() bool // isLeaving reports whether this node was asked to leave. Only the loop may call it.
}

// covers reports whether announcements apply to all the named nodes.
func (x expectations) covers(names ...string) bool {
	if x.cfg == nil {
		return false
	}
	announced, now := x.announcements(), time.Now()
	return !slices.ContainsFunc(names, func(name string) bool { return !announced.Covers(name, now) })
}

// explainsLostView reports whether this node is leaving, or whether work on it or on the quorum was announced.
func (x expectations) explainsLostView() bool {
	if x.cfg == nil {
		return false
	}
	return x.isLeaving() || x.covers(x.cfg.Node) || time.Now().Before(x.announcements().AwayUntil(x.cfg))
}

// deservesWarning reports whether an event shows a fault that no announcement explains.
func (x expectations) deservesWarning(e *control.Event) bool {
	switch e.Kind {
	// The last node of a group leaves without a successor, so the level above finds it silent. Only its removal shows
	// whether it has failed.
	case control.EventSuspect:
		return e.Level == 0 && !x.covers(e.Removed...)
	case control.EventInstalled:
		return e.Level > 0 && x.isFailure(e)
	case control.EventRailLost:
		return !x.covers(e.Nodes...)
	case control.EventLost:
		return !x.explainsLostView()
	case control.EventRemoved: // A node that is removed from a higher level is still in the cluster.
		return e.Level == 0 && !x.explainsLostView()
	case control.EventMismatch, control.EventRefused, control.EventQuarantined, control.EventProbation, control.EventSpent,
		control.EventDiskLost, control.EventVMFailed, control.EventVMLostData, control.EventBug:
		return true
	}
	return false
}

// isFailure reports whether this node has led a view change that removed a node unexpectedly.
func (x expectations) isFailure(e *control.Event) bool {
	return e.Kind == control.EventInstalled &&
		slices.ContainsFunc(e.Evidence, func(about control.Evidence) bool { return !about.Left && !x.covers(about.Name) })
}
