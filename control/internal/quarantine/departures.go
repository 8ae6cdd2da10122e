package quarantine

import (
	"fmt"
	"slices"
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// Tracker remembers the former members of a group, and decides which of them are on probation or in quarantine.
type Tracker struct {
	// Former lists the nodes that are out of the group now.
	Former       []protocol.Past
	histories    []removalHistory // in the order of each node's first removal
	leaveNotices []leaveNotice
	shared       sharedFailures
	// Changed is set if the result of Departures has changed. The caller resets it.
	Changed bool
}

// leaveNoticeTTL is how long a leave notice is valid. It expires because the operator may cancel the departure.
const leaveNoticeTTL = 30 * time.Second

// leaveNotice records that a member has announced a graceful departure.
type leaveNotice struct {
	name string
	at   rules.Time
}

// NoteLeave records that a member leaves gracefully. If the member has just been removed, that removal stops
// counting.
func (t *Tracker) NoteLeave(n *member.State, m *protocol.Message) {
	if len(n.Rosters) == 0 || n.Rosters[0].Held(&m.From) == nil {
		return
	}
	t.leaveNotices = slices.DeleteFunc(t.leaveNotices, func(g leaveNotice) bool {
		return g.name == m.From.Name || n.Now.Since(g.at) > leaveNoticeTTL
	})
	t.leaveNotices = append(t.leaveNotices, leaveNotice{m.From.Name, n.Now})
	i := slices.IndexFunc(t.Former, func(p protocol.Past) bool { return p.Name == m.From.Name && p.State != view.Left })
	if i < 0 {
		return
	}
	t.Former[i].State = view.Left
	t.Changed = true
	t.uncount(n, m.From.Name, "it left gracefully")
	if r := t.historyOf(m.From.Name); r != nil {
		r.last = latest(r.counted) // A graceful departure does not lead to a probation.
	}
}

// leftGracefully reports whether a removed member had recently announced its departure.
func (t *Tracker) leftGracefully(n *member.State, name string) bool {
	return slices.ContainsFunc(t.leaveNotices, func(g leaveNotice) bool { return g.name == name && n.Now.Since(g.at) <= leaveNoticeTTL })
}

// Leavers returns the members of the previous view that were removed because they left gracefully. The argument gone is
// the list that was passed to NoteView.
func (t *Tracker) Leavers(previous []view.Identity, gone []string) (leavers []protocol.Leaver) {
	for _, name := range gone {
		i := slices.IndexFunc(previous, func(m view.Identity) bool { return m.Name == name })
		if i >= 0 && slices.Contains(t.Former, protocol.Past{Name: name, State: view.Left}) {
			leavers = append(leavers, protocol.LeaverOf(previous[i]))
		}
	}
	return leavers
}

// Departures returns the state that the next daemon on this host must restore.
func (t *Tracker) Departures() []protocol.Departure {
	l := []protocol.Departure{}
	for _, p := range t.Former {
		l = append(l, protocol.Departure{Name: p.Name, State: p.State})
	}
	for i := range t.histories {
		r := &t.histories[i]
		at := slices.IndexFunc(l, func(t protocol.Departure) bool { return t.Name == r.Name })
		if at < 0 {
			at = len(l)
			l = append(l, protocol.Departure{Name: r.Name, State: view.Alive})
		}
		l[at].Removed, l[at].Times, l[at].Held = slices.Clone(r.counted), r.quarantines, r.quarantinedUntil
	}
	return l
}

// Restore loads the state that an earlier daemon saved.
func (t *Tracker) Restore(l []protocol.Departure) {
	for _, o := range l {
		if len(o.Removed) > 0 || o.Times > 0 {
			t.histories = append(t.histories, removalHistory{
				Name: o.Name, counted: slices.Clone(o.Removed), last: latest(o.Removed),
				quarantinedUntil: o.Held, quarantines: o.Times,
			})
		}
		if o.State != view.Alive {
			t.Former = append(t.Former, protocol.Past{Name: o.Name, State: o.State})
		}
	}
}

// A node that is removed Config.Quarantine times within quarantineWindow is flapping. Its first quarantine lasts
// firstQuarantine, and each later one lasts twice as long as the one before.
const (
	quarantineWindow       = 10 * time.Minute
	firstQuarantine        = 10 * time.Minute
	maxQuarantineDoublings = 7 // This limits a quarantine to about 21 hours.
)

// removalHistory records the removals of one node. A flapping node costs the whole group a view change each time it
// leaves or returns. It is therefore quarantined, even if it appears healthy, until the quarantine expires or the
// operator readmits it.
//
// Only the leader enforces a quarantine. However, every member counts the removals in the views that it installs, so
// that a new leader has the same history, and saves them for its next daemon (see protocol.Departure). A readmit
// command goes to all members, because leadership may move before the node rejoins. A member that misses the command
// ends the quarantine when it sees the node join.
//
// Graceful departures do not count, and neither do failures that the node shares with others (see sharedFailures).
type removalHistory struct {
	Name             string
	counted          []rules.Time // the removals that count towards quarantine
	last             rules.Time   // the latest removal, whether it counts or not
	quarantinedUntil rules.Time   // when the quarantine ends or expired; zero if there is none, or it was cleared
	quarantines      int          // how often the node has been quarantined

	// Probations is the leader's history of the node's probations.
	Probations ProbationHistory
}

// RecentRemovals returns the history of a node that was removed within quarantineWindow, or nil.
func (t *Tracker) RecentRemovals(n *member.State, name string) *removalHistory {
	r := t.historyOf(name)
	if r == nil || r.last == 0 || n.Now.Since(r.last) > quarantineWindow {
		return nil
	}
	return r
}

func (t *Tracker) historyOf(name string) *removalHistory {
	if i := slices.IndexFunc(t.histories, func(r removalHistory) bool { return r.Name == name }); i >= 0 {
		return &t.histories[i]
	}
	return nil
}

// latest returns the last of a list of times, or zero if the list is empty.
func latest(times []rules.Time) rules.Time {
	if len(times) == 0 {
		return 0
	}
	return times[len(times)-1]
}

// hasQuarantine reports whether the history contains a quarantine, which may have expired.
func (r *removalHistory) hasQuarantine() bool { return r.quarantinedUntil != 0 }

// lastCounts reports whether the latest removal counts towards quarantine.
func (r *removalHistory) lastCounts() bool { return len(r.counted) > 0 && latest(r.counted) == r.last }

// noteRemoval records that a node was removed, which puts the node on probation when it returns.
func (t *Tracker) noteRemoval(n *member.State, name string) *removalHistory {
	r := t.historyOf(name)
	if r == nil {
		if len(t.histories) >= 2*rules.Slots { // Limit the memory use. This is twice the size of the largest group.
			t.histories = slices.Delete(t.histories, 0, 1)
		}
		t.histories = append(t.histories, removalHistory{Name: name})
		r = &t.histories[len(t.histories)-1]
	}
	r.last = n.Now
	return r
}

// countRemoval records that a node was removed for its own failure, and returns the state in which it is shown.
func (t *Tracker) countRemoval(n *member.State, name string) view.State {
	r := t.noteRemoval(n, name)
	if r.hasQuarantine() && !n.Now.Before(r.quarantinedUntil) {
		r.quarantinedUntil, r.counted = 0, nil
	}
	r.counted = slices.DeleteFunc(r.counted, func(at rules.Time) bool { return n.Now.Since(at) > quarantineWindow })
	r.counted = append(r.counted, n.Now)
	if !r.hasQuarantine() && len(r.counted) >= n.Cfg.Quarantine {
		r.quarantines++
		r.quarantinedUntil = n.Now.Add(r.length())
		n.Emit(protocol.Event{Kind: protocol.EventQuarantined, Nodes: []string{name}, Why: whyQuarantined(r)})
	}
	if r.hasQuarantine() {
		return view.Quarantined
	}
	return view.Gone
}

// uncount takes back the latest removal of a node if it was counted, and ends the quarantine that it caused.
func (t *Tracker) uncount(n *member.State, name, because string) {
	r := t.historyOf(name)
	if r == nil || !r.lastCounts() {
		return
	}
	t.Changed = true
	r.counted = r.counted[:len(r.counted)-1]
	if r.hasQuarantine() && len(r.counted) < n.Cfg.Quarantine {
		r.quarantinedUntil, r.quarantines = 0, r.quarantines-1
		t.release(n, name, name+" may rejoin, because "+because)
	}
}

// length returns the duration of the latest quarantine.
func (r *removalHistory) length() time.Duration {
	return firstQuarantine << min(r.quarantines-1, maxQuarantineDoublings)
}

// WhyQuarantined explains why a node is in quarantine, or returns "" if it is not.
func (t *Tracker) WhyQuarantined(n *member.State, name string) string {
	if r := t.historyOf(name); r != nil && n.Now.Before(r.quarantinedUntil) {
		return whyQuarantined(r)
	}
	return ""
}

func whyQuarantined(r *removalHistory) string {
	return fmt.Sprintf(
		"%s was removed %d times within %.0f minutes and is quarantined for %.0f minutes; `rollcall readmit %s` ends the quarantine early",
		r.Name, len(r.counted), quarantineWindow.Minutes(), r.length().Minutes(), r.Name)
}

// Readmit ends a node's quarantine or failed probation and discards its removals. It reports whether there was
// anything to end.
func (t *Tracker) Readmit(n *member.State, name string) bool {
	i := slices.IndexFunc(t.histories, func(r removalHistory) bool { return r.Name == name && (r.hasQuarantine() || r.HasFailedProbation()) })
	if i < 0 {
		return false
	}
	t.histories = slices.Delete(t.histories, i, i+1)
	t.release(n, name, name+" may rejoin")
	return true
}

// release stops showing a node as quarantined, and reports that in an event.
func (t *Tracker) release(n *member.State, name, why string) {
	t.Changed = true
	for i := range t.Former {
		if p := &t.Former[i]; p.Name == name && p.State == view.Quarantined {
			p.State = view.Gone
		}
	}
	n.Emit(protocol.Event{Kind: protocol.EventReadmitted, Nodes: []string{name}, Why: why})
}

// FormerMembers returns the nodes that are no longer members. On a leader, it also shows which of them are on
// probation.
func (t *Tracker) FormerMembers(n *member.State, now rules.Time) []protocol.Past {
	l := slices.Clone(t.Former) // The caller may keep the result.
	for i := range l {
		if l[i].State == view.Quarantined && t.WhyQuarantined(n, l[i].Name) == "" {
			l[i].State = view.Gone // The quarantine has expired.
		}
	}
	for i := range t.histories {
		r := &t.histories[i]
		if n.Role != member.Leader || r.Probations.AskedAt == 0 || now.Since(r.Probations.AskedAt) > probationShownFor {
			continue
		}
		if at := slices.IndexFunc(l, func(p protocol.Past) bool { return p.Name == r.Name && p.State == view.Gone }); at >= 0 {
			l[at].State = view.Probation
		}
	}
	return l
}

// WhyProbationPaused records that a node asks to join, and explains why its next probation may not start yet. It
// returns "" if it may.
func (t *Tracker) WhyProbationPaused(n *member.State, name string) string {
	r := t.RecentRemovals(n, name)
	if r == nil {
		return ""
	}
	if r.Probations.AskedAt = n.Now; n.Now.Before(r.Probations.until) {
		return r.Probations.Reason
	}
	return ""
}

// ProbationHistory is what a leader remembers about a node's earlier probations.
type ProbationHistory struct {
	// failures counts the probations that the node has failed in a row.
	failures int
	// until is the earliest time for the next probation. It is zero if the node has failed none.
	until rules.Time
	// AskedAt is when the node last asked to join.
	AskedAt rules.Time
	// Reason explains the last failure.
	Reason string
}

// NoteView updates the list of former members when a view is installed, and counts the view's removals.
func (t *Tracker) NoteView(n *member.State, joined, gone []string) {
	t.Changed = t.Changed || len(joined)+len(gone) > 0
	drop := func(name string) {
		t.Former = slices.DeleteFunc(t.Former, func(p protocol.Past) bool { return p.Name == name })
	}
	together := t.failedTogether(n, gone)
	for _, name := range gone {
		drop(name)
		t.Former = append(t.Former, protocol.Past{Name: name, State: t.judgeRemoval(n, name, together)})
		if len(t.Former) > rules.Slots {
			t.Former = t.Former[1:]
		}
	}
	for _, name := range joined {
		drop(name)
		// The notice was about the previous incarnation, and must not excuse a failure of this one.
		t.leaveNotices = slices.DeleteFunc(t.leaveNotices, func(g leaveNotice) bool { return g.name == name })
		if t.WhyQuarantined(n, name) != "" { // The leader admitted the node, so its quarantine has been lifted.
			t.Readmit(n, name)
		}
	}
}

// failedTogether reports whether the nodes that a view removes failed together with other nodes. If they did, the
// removal just before them stops counting as well. A node that left, or was expected to be down, is no evidence of a
// fault in the network.
func (t *Tracker) failedTogether(n *member.State, gone []string) bool {
	failed := slices.DeleteFunc(slices.Clone(gone), func(name string) bool {
		return t.leftGracefully(n, name) || n.Cfg.Announced.Down[name]
	})
	together, earlier := t.shared.record(n, failed)
	t.uncount(n, earlier, "it failed together with other nodes")
	return together
}

// WatchHeartbeats records interruptions of the group, and takes back a removal that turns out to belong to one.
func (t *Tracker) WatchHeartbeats(n *member.State) {
	if earlier := t.shared.watchHeartbeats(n); earlier != "" {
		t.uncount(n, earlier, "the whole network failed right after it")
	}
}

// judgeRemoval records the removal of a node, and returns the state in which the node is shown.
func (t *Tracker) judgeRemoval(n *member.State, name string, together bool) view.State {
	switch {
	case t.leftGracefully(n, name):
		return view.Left
	case n.Cfg.Quarantine == 0:
		return view.Gone
	case together || t.shared.excuses(n, name):
		t.noteRemoval(n, name)
		return view.Gone
	}
	return t.countRemoval(n, name)
}
