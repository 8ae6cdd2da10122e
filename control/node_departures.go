package control

import (
	"fmt"
	"slices"
	"time"

	"rollcall/view"
)

// Departure is what a node remembers of one that was out of its group once, to be kept for the next daemon of the same
// boot.
type Departure struct {
	Name    string     `json:"name"`
	State   view.State `json:"state"`             // Alive: it is back
	Removed []Time     `json:"removed,omitempty"` // of late
	Held    Time       `json:"held,omitempty"`    // in quarantine, until then
	Times   int        `json:"times,omitempty"`   // that it was
}

// DeparturesMax is how many a node remembers: more than a group has names for.
const DeparturesMax = 3 * Slots

// departed are nodes that are out of the group, or were.
type departed struct {
	past     []Past     // who is out now
	removals []removals // of others, the last first seen first
	goodbyes []goodbye
	shared   sharedFailures
	changed  bool // past or removals
}

// goodbyeFor is how long a goodbye counts: an order to leave may be taken back.
const goodbyeFor = 30 * time.Second

// goodbye is that of a member which leaves by order.
type goodbye struct {
	name string
	at   Time
}

// heardGoodbye notes that a member leaves. It may have been removed a moment ago.
func (d *departed) heardGoodbye(n *member, m *Message) {
	if len(n.rosters) == 0 || n.rosters[0].Held(&m.From) == nil {
		return
	}
	d.goodbyes = slices.DeleteFunc(d.goodbyes, func(g goodbye) bool { return g.name == m.From.Name || n.now.Since(g.at) > goodbyeFor })
	d.goodbyes = append(d.goodbyes, goodbye{m.From.Name, n.now})
	i := slices.IndexFunc(d.past, func(p Past) bool { return p.Name == m.From.Name && p.State != view.Left })
	if i < 0 {
		return
	}
	d.past = slices.Clone(d.past) // readers may hold the old one
	d.past[i].State = view.Left
	d.changed = true
	d.uncount(n, m.From.Name, "it left gracefully")
	if r := d.removalsOf(m.From.Name); r != nil {
		r.last = latest(r.at) // A node that left needs no probation for that.
	}
}

// saidGoodbye reports whether a member that is out left by order.
func (d *departed) saidGoodbye(n *member, name string) bool {
	return slices.ContainsFunc(d.goodbyes, func(g goodbye) bool { return g.name == name && n.now.Since(g.at) <= goodbyeFor })
}

// departures lists what the next daemon is to know.
func (d *departed) departures() []Departure {
	l := []Departure{}
	for _, p := range d.past {
		l = append(l, Departure{Name: p.Name, State: p.State})
	}
	for i := range d.removals {
		r := &d.removals[i]
		at := slices.IndexFunc(l, func(d Departure) bool { return d.Name == r.name })
		if at < 0 {
			at = len(l)
			l = append(l, Departure{Name: r.name, State: view.Alive})
		}
		l[at].Removed, l[at].Times = slices.Clone(r.at), r.times
		if r.held {
			l[at].Held = r.over
		}
	}
	return l
}

// remember takes over what an earlier daemon knew.
func (d *departed) remember(l []Departure) {
	for _, o := range l {
		if len(o.Removed) > 0 || o.Times > 0 {
			d.removals = append(d.removals, removals{name: o.Name, at: o.Removed, last: latest(o.Removed), held: o.Held != 0, over: o.Held, times: o.Times})
		}
		if o.State != view.Alive {
			d.past = append(d.past, Past{o.Name, o.State})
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
	name  string
	at    []Time // those that count
	last  Time   // the latest removal, whether it counts or not
	held  bool
	over  Time // … no longer than this
	times int  // it was, so far

	suspicion suspicion
}

// removedOf is what is remembered of a node that was removed within quarantineWithin, or nil.
func (d *departed) removedOf(n *member, name string) *removals {
	r := d.removalsOf(name)
	if r == nil || r.last == 0 || n.now.Since(r.last) > quarantineWithin {
		return nil
	}
	return r
}

func (d *departed) removalsOf(name string) *removals {
	if i := slices.IndexFunc(d.removals, func(r removals) bool { return r.name == name }); i >= 0 {
		return &d.removals[i]
	}
	return nil
}

// latest returns the last of a list of times, or zero if the list is empty.
func latest(times []Time) Time {
	if len(times) == 0 {
		return 0
	}
	return times[len(times)-1]
}

// lastCounts reports whether the latest removal counts towards quarantine.
func (r *removals) lastCounts() bool { return len(r.at) > 0 && latest(r.at) == r.last }

// noteRemoval records that a node was removed, which puts the node on probation when it returns.
func (d *departed) noteRemoval(n *member, name string) *removals {
	r := d.removalsOf(name)
	if r == nil {
		if len(d.removals) >= 2*Slots { // more than a group has names for
			d.removals = slices.Delete(d.removals, 0, 1)
		}
		d.removals = append(d.removals, removals{name: name})
		r = &d.removals[len(d.removals)-1]
	}
	r.last = n.now
	return r
}

// countRemoval records that a node was removed for its own failure, and returns the state in which it is shown.
func (d *departed) countRemoval(n *member, name string) view.State {
	r := d.noteRemoval(n, name)
	if r.held && !n.now.Before(r.over) {
		r.held, r.at = false, nil
	}
	r.at = slices.DeleteFunc(r.at, func(at Time) bool { return n.now.Since(at) > quarantineWithin })
	r.at = append(r.at, n.now)
	if !r.held && len(r.at) >= n.cfg.Quarantine {
		r.held, r.times = true, r.times+1
		r.over = n.now.Add(r.length())
		n.event(Event{Kind: EventQuarantined, Nodes: []string{name}, Why: whyQuarantined(r)})
	}
	if r.held {
		return view.Quarantined
	}
	return view.Gone
}

// uncount takes back the latest removal of a node if it was counted, and ends the quarantine that it caused.
func (d *departed) uncount(n *member, name, because string) {
	r := d.removalsOf(name)
	if r == nil || !r.lastCounts() {
		return
	}
	d.changed = true
	r.at = r.at[:len(r.at)-1]
	if r.held && len(r.at) < n.cfg.Quarantine {
		r.held, r.times = false, r.times-1
		d.release(n, name, name+" may come back, because "+because)
	}
}

// length is that of the quarantine that began last.
func (r *removals) length() time.Duration { return quarantineFor << min(r.times-1, quarantineTwice) }

// quarantined reports why a node may not come back, empty if it may.
func (d *departed) quarantined(n *member, name string) string {
	if r := d.removalsOf(name); r != nil && r.held && n.now.Before(r.over) {
		return whyQuarantined(r)
	}
	return ""
}

func whyQuarantined(r *removals) string {
	return fmt.Sprintf("%s was removed %d times within %.0f minutes and is quarantined for %.0f minutes; `rollcall readmit %s` ends the quarantine early",
		r.name, len(r.at), quarantineWithin.Minutes(), r.length().Minutes(), r.name)
}

// readmitted forgets the removals of a node that is held, or failed its probation, and reports whether it did.
func (d *departed) readmitted(n *member, name string) bool {
	i := slices.IndexFunc(d.removals, func(r removals) bool { return r.name == name && (r.held || r.suspicion.failed > 0) })
	if i < 0 {
		return false
	}
	d.removals = slices.Delete(d.removals, i, i+1)
	d.release(n, name, name+" may come back")
	return true
}

// release stops showing a node as quarantined, and reports that in an event.
func (d *departed) release(n *member, name, why string) {
	d.changed = true
	for i := range d.past {
		if p := &d.past[i]; p.Name == name && p.State == view.Quarantined {
			d.past = slices.Clone(d.past) // readers may hold the old one
			d.past[i].State = view.Gone
		}
	}
	n.event(Event{Kind: EventReadmitted, Nodes: []string{name}, Why: why})
}

// readmit is the operator's order, for the leader to follow and for those who may lead next.
func (n *Node) readmit(name string) {
	n.gone.readmitted(n.member, name)
	if n.reg.State != RegisterMember {
		return
	}
	members := n.reg.Committed.Members
	for s := members.First(); s < Slots; s = members.Next(s + 1) {
		n.sendMessage(n.rpcOf(s), Message{Kind: MessageReadmit, Name: name})
	}
}

// former lists the nodes that were members and are not. A leader shows which of those that were removed
// ask to come back and are on probation.
func (d *departed) former(n *member, now Time) []Past {
	l := slices.Clone(d.past) // readers may hold it
	for i := range l {
		if l[i].State == view.Quarantined && d.quarantined(n, l[i].Name) == "" {
			l[i].State = view.Gone // it may come back
		}
	}
	for i := range d.removals {
		r := &d.removals[i]
		if n.role != roleLeader || r.suspicion.askedAt == 0 || now.Since(r.suspicion.askedAt) > probationShown {
			continue
		}
		if at := slices.IndexFunc(l, func(p Past) bool { return p.Name == r.name && p.State == view.Gone }); at >= 0 {
			l[at].State = view.Probation
		}
	}
	return l
}

// whyProbationPaused notes that a node asks to be let in, and reports why it is not to be probed again yet, empty if
// it may.
func (d *departed) whyProbationPaused(n *member, name string) string {
	r := d.removedOf(n, name)
	if r == nil {
		return ""
	}
	if r.suspicion.askedAt = n.now; n.now.Before(r.suspicion.until) {
		return r.suspicion.why
	}
	return ""
}

// suspicion is what a leader remembers of a node's earlier probations.
type suspicion struct {
	failed  int
	until   Time // it need not ask again before
	askedAt Time // to be let in, last
	why     string
}

// forget keeps the list of former members: those gone enter, those back leave.
func (d *departed) forget(n *member, joined, gone []string) {
	d.changed = d.changed || len(joined)+len(gone) > 0
	drop := func(name string) {
		for i := range d.past {
			if d.past[i].Name == name {
				d.past = append(d.past[:i:i], d.past[i+1:]...)
				return
			}
		}
	}
	together := d.failedTogether(n, gone)
	for _, name := range gone {
		drop(name)
		d.past = append(d.past, Past{Name: name, State: d.judgeRemoval(n, name, together)})
		if len(d.past) > Slots {
			d.past = d.past[1:]
		}
	}
	for _, name := range joined {
		drop(name)
		if d.quarantined(n, name) != "" { // the leader let it in all the same
			d.readmitted(n, name)
		}
	}
}

// failedTogether reports whether the nodes that a view removes failed together with other nodes. If they did, the
// removal just before them stops counting as well. A node that left, or was expected to be down, is no evidence of a
// fault in the network.
func (d *departed) failedTogether(n *member, gone []string) bool {
	failed := slices.DeleteFunc(slices.Clone(gone), func(name string) bool {
		return d.saidGoodbye(n, name) || n.cfg.announced.down[name]
	})
	together, earlier := d.shared.record(n, failed)
	d.uncount(n, earlier, "it failed together with other nodes")
	return together
}

// watchHeartbeats records interruptions of the group, and takes back a removal that turns out to belong to one.
func (d *departed) watchHeartbeats(n *member) {
	if earlier := d.shared.watchHeartbeats(n); earlier != "" {
		d.uncount(n, earlier, "the whole network failed right after it")
	}
}

// judgeRemoval records the removal of a node, and returns the state in which the node is shown.
func (d *departed) judgeRemoval(n *member, name string, together bool) view.State {
	switch {
	case d.saidGoodbye(n, name):
		return view.Left
	case n.cfg.Quarantine == 0:
		return view.Gone
	case together || d.shared.excuses(n, name):
		d.noteRemoval(n, name)
		return view.Gone
	}
	return d.countRemoval(n, name)
}
