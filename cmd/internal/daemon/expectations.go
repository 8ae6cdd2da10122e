package daemon

import (
	"slices"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/maintenance"
	"rollcall/control/protocol"
	"rollcall/view/publish"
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

// coversSelf reports whether an announcement applies to this node.
func (x expectations) coversSelf() bool { return x.cfg != nil && x.covers(x.cfg.Node) }

// explainsFinding reports whether announcements explained a finding at a time. As in rollcall check, that takes one of
// its nodes, or else all nodes of its groups or of the cluster.
func (x expectations) explainsFinding(f *publish.Finding, at time.Time) bool {
	if x.cfg == nil {
		return false
	}
	announced := x.announcements()
	if len(f.Nodes) > 0 {
		return slices.ContainsFunc(f.Nodes, func(name string) bool { return announced.Covers(name, at) })
	}
	groups := 0
	for _, g := range x.cfg.Groups {
		if len(f.GroupIDs) > 0 && !slices.Contains(f.GroupIDs, g.ID) {
			continue
		}
		if slices.ContainsFunc(g.Nodes, func(name string) bool { return !announced.Covers(name, at) }) {
			return false
		}
		groups++
	}
	return groups >= max(len(f.GroupIDs), 1)
}

// explainsLostView reports whether this node is leaving, or whether work on it or on the quorum was announced.
func (x expectations) explainsLostView() bool {
	if x.cfg == nil {
		return false
	}
	return x.isLeaving() || x.coversSelf() || time.Now().Before(x.announcements().AwayUntil(x.cfg))
}

// deservesWarning reports whether an event shows a fault that no announcement explains.
func (x expectations) deservesWarning(e *protocol.Event) bool {
	switch e.Kind {
	// The last node of a group leaves without a successor, so the level above finds it silent. Only its removal shows
	// whether it has failed.
	case protocol.EventSuspect:
		return e.Level == 0 && !x.covers(e.Removed...)
	case protocol.EventInstalled:
		return e.Level > 0 && x.isFailure(e)
	case protocol.EventRailLost: // The fault may be at either end.
		return !x.covers(e.Nodes...) && !x.coversSelf()
	case protocol.EventLost:
		return !x.explainsLostView()
	case protocol.EventRemoved: // A node that is removed from a higher level is still in the cluster.
		return e.Level == 0 && !x.explainsLostView()
	case protocol.EventMismatch, protocol.EventRefused, protocol.EventQuarantined, protocol.EventProbation, protocol.EventSpent,
		protocol.EventDiskLost, protocol.EventVMFailed, protocol.EventVMLostData, protocol.EventBug:
		return true
	}
	return false
}

// isFailure reports whether this node has led a view change that removed a node unexpectedly.
func (x expectations) isFailure(e *protocol.Event) bool {
	return e.Kind == protocol.EventInstalled &&
		slices.ContainsFunc(e.Evidence, func(about protocol.Evidence) bool { return !about.Left && !x.covers(about.Name) })
}
