package api

import (
	"context"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rollcall/cmd/internal/daemon/apiserver"
	"rollcall/control/protocol"
	"rollcall/view"
	"rollcall/view/publish"
)

// inquiryInterval is how often the groups are asked while a client watches their states.
const inquiryInterval = time.Second

// inquiry serves one request with ask=1. It adds to the daemon's own documents what only the groups know. The groups
// change neither the members of a view nor its hash.
type inquiry struct {
	apiserver.Source // Source supplies the daemon's own documents.

	daemon  *Source
	request context.Context

	firstAnswers, polling sync.Once
	states                atomic.Pointer[groupStates] // states is nil while this node has no valid view.
}

// Inquiring implements apiserver.Source.
func (s *Source) Inquiring(ctx context.Context) apiserver.Source {
	return &inquiry{Source: s, daemon: s, request: ctx}
}

// refresh asks the groups for their states, and reports whether these have changed.
func (q *inquiry) refresh() bool {
	var states *groupStates
	if q.daemon.HasValidView() {
		states = q.daemon.recentStates()
	}
	return !reflect.DeepEqual(q.states.Swap(states), states)
}

// Changed implements apiserver.Source. Only a stream calls it, so it starts to poll the groups. A new view therefore
// waits for a silent group only if it adds a group.
func (q *inquiry) Changed() <-chan struct{} {
	q.polling.Do(func() { go q.poll() })
	return q.Source.Changed()
}

func (q *inquiry) poll() {
	for {
		select {
		case <-q.request.Done():
			return
		case <-time.After(inquiryInterval):
		}
		if q.refresh() {
			q.daemon.Raise()
		}
	}
}

// View implements apiserver.Source. It waits for the groups only if one of them has not been asked yet.
func (q *inquiry) View() publish.Document {
	q.firstAnswers.Do(func() { q.refresh() })
	d := q.Source.View()
	if d.Valid && len(q.states.Load().unasked(q.daemon.groupsInView())) > 0 {
		q.refresh()
		d = q.Source.View() // The lease may have ended meanwhile.
	}
	states := q.states.Load()
	if states == nil || !d.Valid {
		return d
	}
	d.UnansweredGroups = slices.Concat(states.Unanswered, states.unasked(q.daemon.groupsInView()))
	slices.Sort(d.UnansweredGroups)
	d.UnansweredGroups = slices.Compact(d.UnansweredGroups)
	if len(states.Members) == 0 {
		return d
	}
	reported := make(map[string]*publish.Member, len(states.Members))
	for i := range states.Members {
		reported[states.Members[i].Name] = &states.Members[i]
	}
	d.Members = slices.Clone(d.Members) // Other requests may share them.
	for i := range d.Members {
		if report := reported[d.Members[i].Name]; report != nil {
			q.adoptState(&d.Members[i], report)
		}
	}
	d.Counts = publish.Count(d.Members)
	return d
}

// isKnownOnlyInGroup reports whether other groups cannot infer a state from the agreed view.
func isKnownOnlyInGroup(s view.State) bool {
	return slices.Contains([]view.State{view.Stale, view.Suspect, view.Frozen, view.Joining, view.Probation, view.Quarantined}, s)
}

// adoptState gives a node the state that its group has reported, unless this daemon knows better.
func (q *inquiry) adoptState(m, report *publish.Member) {
	switch {
	case !isKnownOnlyInGroup(report.State):
	case report.Incarnation != m.Incarnation: // The report and the view are about different stays of the node.
	case m.Incarnation != "" && m.Group == q.daemon.Config.OwnGroup().ID: // Heartbeats carry these states.
	default:
		m.State, m.Since, m.Off = report.State, report.Since, false
	}
}

// Tree implements apiserver.Source.
func (q *inquiry) Tree(ctx context.Context) publish.TreeDocument {
	return q.daemon.treeOf(ctx, q.View())
}

// canAsk reports whether a group is in this node's view, and that view is valid.
func (q *inquiry) canAsk(group uint16) bool {
	in, l := q.daemon.currentView()
	return l.valid && in.Cluster.Group(group) != nil
}

// Group implements apiserver.Source.
func (q *inquiry) Group(ctx context.Context, nameOrNumber string) (publish.GroupDocument, error) {
	d, err := q.daemon.Group(ctx, nameOrNumber)
	if err != nil || !q.canAsk(d.Group) {
		return d, err
	}
	report, err := slotsQuery.ask(ctx, q.daemon, d.Group, "")
	if err != nil {
		q.copyStates(d.Group, d.Members)
		d.Unanswered = true
		return d, nil
	}
	for i := range report.Members { // The leader may have started too late to know when a member joined.
		e := &report.Members[i]
		own := slices.IndexFunc(d.Members, func(o publish.GroupEntry) bool { return o.Incarnation == e.Incarnation && o.State == e.State })
		if e.Since.IsZero() && own >= 0 {
			e.Since = d.Members[own].Since
		}
	}
	d.Members = report.Members
	return d, nil
}

// copyStates gives the entries of a group that has sent no details the states that View shows.
func (q *inquiry) copyStates(group uint16, entries []publish.GroupEntry) {
	for _, m := range q.View().Members {
		if m.Group != group {
			continue
		}
		if i := slices.IndexFunc(entries, func(e publish.GroupEntry) bool { return e.Name == m.Name }); i >= 0 {
			entries[i].State, entries[i].Since = m.State, m.Since
		}
	}
}

// Node implements apiserver.Source.
func (q *inquiry) Node(ctx context.Context, name string) (publish.NodeDocument, bool) {
	d, found := q.daemon.Node(ctx, name)
	if !found || d.Own != nil || !q.canAsk(d.Group) {
		return d, found
	}
	report, err := nodeQuery.ask(ctx, q.daemon, d.Group, name)
	if err != nil {
		entries := []publish.GroupEntry{d.GroupEntry}
		q.copyStates(d.Group, entries)
		d.GroupEntry = entries[0]
		d.Unanswered = true
		return d, true
	}
	m := publish.Member{Group: d.Group, State: d.State, Since: d.Since}
	if d.Role != "" { // A joining node of this node's group has an incarnation too.
		m.Incarnation = d.Incarnation
	}
	q.adoptState(&m, &report.Member)
	if details := &report.Details; report.Member.Incarnation == m.Incarnation {
		d.GroupEntry, d.RPC, d.Wire = details.GroupEntry, details.RPC, details.Wire
		if protocol.Role(details.Role) == protocol.RoleLeader {
			d.Role = details.Role
		}
	}
	d.State, d.Since, d.Events = m.State, m.Since, mergeEvents(d.Events, report.Details.Events)
	return d, true
}

// mergeEvents returns the newest events of two daemons in the order of their times. Either daemon may have been away
// or have started late, so neither list replaces the other.
func mergeEvents(own, reported []publish.EventDocument) []publish.EventDocument {
	all := slices.Clone(own)
	for _, e := range reported {
		isFirstEpoch := e.Kind == protocol.EventInstalled.String() && e.Level > 0 && e.From == 0 // It lists every member as new.
		if !isFirstEpoch && !slices.ContainsFunc(own, func(o publish.EventDocument) bool { return isSameEvent(&o, &e) }) {
			e.Number = 0 // A client could pass the other daemon's number to this one.
			all = append(all, e)
		}
	}
	slices.SortStableFunc(all, func(a, b publish.EventDocument) int { return a.At.Compare(b.At) })
	return all[max(0, len(all)-nodeEventsMax):]
}

// sameEventWithin is how far apart two daemons may date an event that has no view number.
const sameEventWithin = time.Second

// isSameEvent reports whether two daemons have recorded the same occurrence.
func isSameEvent(a, b *publish.EventDocument) bool {
	if a.Kind != b.Kind || a.Instance != b.Instance || a.Level != b.Level || a.Group != b.Group {
		return false
	}
	if a.Kind == protocol.EventInstalled.String() {
		return a.To == b.To
	}
	return a.At.Sub(b.At).Abs() < sameEventWithin
}
