package quarantine

import (
	"fmt"
	"slices"
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// Tracker remembers the former members of a group, and decides which of them are on probation or in quarantine.
type Tracker struct {
	// Former lists the nodes that are out of the group now.
	Former   []protocol.Past
	removals []removals // of others, the last first seen first
	goodbyes []goodbye
	shared   sharedFailures
	// Changed is set if the result of Departures has changed. The caller resets it.
	Changed bool
}

// goodbyeFor is how long a goodbye counts: an order to leave may be taken back.
const goodbyeFor = 30 * time.Second

// goodbye is that of a member which leaves by order.
type goodbye struct {
	name string
	at   rules.Time
}

// NoteLeave records that a member leaves gracefully. If the member has just been removed, that removal stops
// counting.
func (d *Tracker) NoteLeave(n *member.State, m *protocol.Message) {
	if len(n.Rosters) == 0 || n.Rosters[0].Held(&m.From) == nil {
		return
	}
	d.goodbyes = slices.DeleteFunc(d.goodbyes, func(g goodbye) bool { return g.name == m.From.Name || n.Now.Since(g.at) > goodbyeFor })
	d.goodbyes = append(d.goodbyes, goodbye{m.From.Name, n.Now})
	i := slices.IndexFunc(d.Former, func(p protocol.Past) bool { return p.Name == m.From.Name && p.State != view.Left })
	if i < 0 {
		return
	}
	d.Former = slices.Clone(d.Former) // readers may hold the old one
	d.Former[i].State = view.Left
	d.Changed = true
	d.uncount(n, m.From.Name, "it left gracefully")
	if r := d.removalsOf(m.From.Name); r != nil {
		r.last = latest(r.at) // A node that left needs no probation for that.
	}
}

// saidGoodbye reports whether a member that is out left by order.
func (d *Tracker) saidGoodbye(n *member.State, name string) bool {
	return slices.ContainsFunc(d.goodbyes, func(g goodbye) bool { return g.name == name && n.Now.Since(g.at) <= goodbyeFor })
}

// Departures returns the state that the next daemon on this host must restore.
func (d *Tracker) Departures() []protocol.Departure {
	l := []protocol.Departure{}
	for _, p := range d.Former {
		l = append(l, protocol.Departure{Name: p.Name, State: p.State})
	}
	for i := range d.removals {
		r := &d.removals[i]
		at := slices.IndexFunc(l, func(d protocol.Departure) bool { return d.Name == r.Name })
		if at < 0 {
			at = len(l)
			l = append(l, protocol.Departure{Name: r.Name, State: view.Alive})
		}
		l[at].Removed, l[at].Times = slices.Clone(r.at), r.times
		if r.held {
			l[at].Held = r.over
		}
	}
	return l
}

// Restore loads the state that an earlier daemon saved.
func (d *Tracker) Restore(l []protocol.Departure) {
	for _, o := range l {
		if len(o.Removed) > 0 || o.Times > 0 {
			d.removals = append(d.removals, removals{Name: o.Name, at: o.Removed, last: latest(o.Removed), held: o.Held != 0, over: o.Held, times: o.Times})
		}
		if o.State != view.Alive {
			d.Former = append(d.Former, protocol.Past{Name: o.Name, State: o.State})
		}
	}
}

// A node that is removed Config.Quarantine times within quarantineWithin is taken to flap. It is held for
// quarantineFor, and each time for twice as long as before.
const (
	quarantineWithin = 10 * time.Minute
	quarantineFor    = 10 * time.Minute
	quarantineTwice  = 7 // it doubles no more than so often: to 21 hours
)

// removals is what a node remembers of another one that the group removed. A node that flaps, removed and back again
// and again, costs everybody a change of view each time. It is held in quarantine, however well it behaves, until that
// is over or the operator readmits it.
//
// Every member counts the removals in the views that it installs, so that a new leader knows what the old one knew, and
// keeps them for the next daemon (Departure). Only the leader keeps a node out. Everybody is told when one is
// readmitted, since the lead may move before it comes in; members that missed this learn it when the leader lets the
// node in. A member that said goodbye, to everybody, was not removed. Only a node's own failures count: see
// sharedFailures.
type removals struct {
	Name  string
	at    []rules.Time // those that count
	last  rules.Time   // the latest removal, whether it counts or not
	held  bool
	over  rules.Time // … no longer than this
	times int        // it was, so far

	// Probations is the leader's history of the node's probations.
	Probations ProbationHistory
}

// RecentRemovals returns the history of a node that was removed within quarantineWithin, or nil.
func (d *Tracker) RecentRemovals(n *member.State, name string) *removals {
	r := d.removalsOf(name)
	if r == nil || r.last == 0 || n.Now.Since(r.last) > quarantineWithin {
		return nil
	}
	return r
}

func (d *Tracker) removalsOf(name string) *removals {
	if i := slices.IndexFunc(d.removals, func(r removals) bool { return r.Name == name }); i >= 0 {
		return &d.removals[i]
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

// lastCounts reports whether the latest removal counts towards quarantine.
func (r *removals) lastCounts() bool { return len(r.at) > 0 && latest(r.at) == r.last }

// noteRemoval records that a node was removed, which puts the node on probation when it returns.
func (d *Tracker) noteRemoval(n *member.State, name string) *removals {
	r := d.removalsOf(name)
	if r == nil {
		if len(d.removals) >= 2*rules.Slots { // more than a group has names for
			d.removals = slices.Delete(d.removals, 0, 1)
		}
		d.removals = append(d.removals, removals{Name: name})
		r = &d.removals[len(d.removals)-1]
	}
	r.last = n.Now
	return r
}

// countRemoval records that a node was removed for its own failure, and returns the state in which it is shown.
func (d *Tracker) countRemoval(n *member.State, name string) view.State {
	r := d.noteRemoval(n, name)
	if r.held && !n.Now.Before(r.over) {
		r.held, r.at = false, nil
	}
	r.at = slices.DeleteFunc(r.at, func(at rules.Time) bool { return n.Now.Since(at) > quarantineWithin })
	r.at = append(r.at, n.Now)
	if !r.held && len(r.at) >= n.Cfg.Quarantine {
		r.held, r.times = true, r.times+1
		r.over = n.Now.Add(r.length())
		n.Emit(protocol.Event{Kind: protocol.EventQuarantined, Nodes: []string{name}, Why: whyQuarantined(r)})
	}
	if r.held {
		return view.Quarantined
	}
	return view.Gone
}

// uncount takes back the latest removal of a node if it was counted, and ends the quarantine that it caused.
func (d *Tracker) uncount(n *member.State, name, because string) {
	r := d.removalsOf(name)
	if r == nil || !r.lastCounts() {
		return
	}
	d.Changed = true
	r.at = r.at[:len(r.at)-1]
	if r.held && len(r.at) < n.Cfg.Quarantine {
		r.held, r.times = false, r.times-1
		d.release(n, name, name+" may come back, because "+because)
	}
}

// length is that of the quarantine that began last.
func (r *removals) length() time.Duration { return quarantineFor << min(r.times-1, quarantineTwice) }

// WhyQuarantined explains why a node is in quarantine, or returns "" if it is not.
func (d *Tracker) WhyQuarantined(n *member.State, name string) string {
	if r := d.removalsOf(name); r != nil && r.held && n.Now.Before(r.over) {
		return whyQuarantined(r)
	}
	return ""
}

func whyQuarantined(r *removals) string {
	return fmt.Sprintf("%s was removed %d times within %.0f minutes and is quarantined for %.0f minutes; `rollcall readmit %s` ends the quarantine early",
		r.Name, len(r.at), quarantineWithin.Minutes(), r.length().Minutes(), r.Name)
}

// Readmit ends a node's quarantine or failed probation and discards its removals. It reports whether there was
// anything to end.
func (d *Tracker) Readmit(n *member.State, name string) bool {
	i := slices.IndexFunc(d.removals, func(r removals) bool { return r.Name == name && (r.held || r.Probations.failed > 0) })
	if i < 0 {
		return false
	}
	d.removals = slices.Delete(d.removals, i, i+1)
	d.release(n, name, name+" may come back")
	return true
}

// release stops showing a node as quarantined, and reports that in an event.
func (d *Tracker) release(n *member.State, name, why string) {
	d.Changed = true
	for i := range d.Former {
		if p := &d.Former[i]; p.Name == name && p.State == view.Quarantined {
			d.Former = slices.Clone(d.Former) // readers may hold the old one
			d.Former[i].State = view.Gone
		}
	}
	n.Emit(protocol.Event{Kind: protocol.EventReadmitted, Nodes: []string{name}, Why: why})
}

// FormerMembers returns the nodes that are no longer members. On a leader, it also shows which of them are on
// probation.
func (d *Tracker) FormerMembers(n *member.State, now rules.Time) []protocol.Past {
	l := slices.Clone(d.Former) // readers may hold it
	for i := range l {
		if l[i].State == view.Quarantined && d.WhyQuarantined(n, l[i].Name) == "" {
			l[i].State = view.Gone // it may come back
		}
	}
	for i := range d.removals {
		r := &d.removals[i]
		if n.Role != member.Leader || r.Probations.AskedAt == 0 || now.Since(r.Probations.AskedAt) > probationShown {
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
func (d *Tracker) WhyProbationPaused(n *member.State, name string) string {
	r := d.RecentRemovals(n, name)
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
	failed int
	until  rules.Time // it need not ask again before
	// AskedAt is when the node last asked to join.
	AskedAt rules.Time
	// Reason explains the last failure.
	Reason string
}

// NoteView updates the list of former members when a view is installed, and counts the view's removals.
func (d *Tracker) NoteView(n *member.State, joined, gone []string) {
	d.Changed = d.Changed || len(joined)+len(gone) > 0
	drop := func(name string) {
		for i := range d.Former {
			if d.Former[i].Name == name {
				d.Former = append(d.Former[:i:i], d.Former[i+1:]...)
				return
			}
		}
	}
	together := d.failedTogether(n, gone)
	for _, name := range gone {
		drop(name)
		d.Former = append(d.Former, protocol.Past{Name: name, State: d.judgeRemoval(n, name, together)})
		if len(d.Former) > rules.Slots {
			d.Former = d.Former[1:]
		}
	}
	for _, name := range joined {
		drop(name)
		if d.WhyQuarantined(n, name) != "" { // the leader let it in all the same
			d.Readmit(n, name)
		}
	}
}

// failedTogether reports whether the nodes that a view removes failed together with other nodes. If they did, the
// removal just before them stops counting as well. A node that left, or was expected to be down, is no evidence of a
// fault in the network.
func (d *Tracker) failedTogether(n *member.State, gone []string) bool {
	failed := slices.DeleteFunc(slices.Clone(gone), func(name string) bool {
		return d.saidGoodbye(n, name) || n.Cfg.Announced.Down[name]
	})
	together, earlier := d.shared.record(n, failed)
	d.uncount(n, earlier, "it failed together with other nodes")
	return together
}

// WatchHeartbeats records interruptions of the group, and takes back a removal that turns out to belong to one.
func (d *Tracker) WatchHeartbeats(n *member.State) {
	if earlier := d.shared.watchHeartbeats(n); earlier != "" {
		d.uncount(n, earlier, "the whole network failed right after it")
	}
}

// judgeRemoval records the removal of a node, and returns the state in which the node is shown.
func (d *Tracker) judgeRemoval(n *member.State, name string, together bool) view.State {
	switch {
	case d.saidGoodbye(n, name):
		return view.Left
	case n.Cfg.Quarantine == 0:
		return view.Gone
	case together || d.shared.excuses(n, name):
		d.noteRemoval(n, name)
		return view.Gone
	}
	return d.countRemoval(n, name)
}
