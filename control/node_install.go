package control

import "rollcall/view"

// Past is a former member.
type Past struct {
	Name  string
	State view.State // Gone, Left or Quarantined
}

// viewOf composes the view that a proposal stands for.
func (n *member) viewOf(instance uint32, generation uint16, seq uint64, members Bitmap, r *Roster) *view.View {
	_, table := n.tableOf(r)
	v := &view.View{Virtual: table, Cluster: n.cfg.Cluster, Instance: instance, Group: n.cfg.Group, Generation: generation, Epoch: seq}
	v.Members = make([]view.Identity, 0, members.Len())
	for s := members.First(); s < Slots; s = members.Next(s + 1) {
		entry := r.At(s)
		if entry == nil {
			return nil
		}
		v.Members = append(v.Members, view.Identity{Name: entry.Name, Group: n.cfg.Group, Slot: s, Incarnation: entry.Incarnation})
	}
	return v
}

// install publishes the view that the register knows to be decided, once this node is in it and holds its roster.
func (n *Node) install() {
	c := &n.reg.Committed
	if n.reg.State != RegisterMember || c.Seq == 0 {
		return
	}
	if n.cfg.Level > 0 {
		if n.record.Instance != n.reg.Instance || n.record.Epoch < c.Seq { // once: joiners stay on record
			n.record.decided(n.member, c.Seq, c.Members)
		}
		return
	}
	n.gone.watchHeartbeats(n.member)
	n.foreign.watch(n.member)
	leader := n.nameOf(n.reg.Leader())
	if n.current != nil && n.current.Instance == n.reg.Instance && n.current.Epoch == c.Seq && n.current.Generation == c.Ballot.Generation() {
		if leader != n.current.Leader && leader != "" && n.reg.Accepted.Seq == c.Seq { // else the next view will tell
			v := *n.current
			v.Leader = leader
			n.current = &v
			n.out.View = n.current
		}
		return
	}
	r := n.decidedRoster()
	if r == nil {
		n.join.fetch(n.member, c.Roster)
		return
	}
	if c.Digest == 0 && len(r.Virtual) > 0 { // that roster names its members, but who runs what the next view tells
		return
	}
	v := n.viewOf(n.reg.Instance, c.Ballot.Generation(), c.Seq, c.Members, r)
	if v == nil || c.Digest != 0 && v.Hash() != c.Digest {
		if n.join.mismatch != c.Seq {
			n.join.mismatch = c.Seq
			n.event(Event{Kind: EventMismatch, To: c.Seq, Why: "the content of the decided view is not what its digest says"})
		}
		n.join.fetch(n.member, c.Roster)
		return
	}
	v.Leader = leader
	n.installed(n.cfg.Contents.Share(v))
	if t, _ := n.tableOf(r); t != nil {
		n.out.Virtual = t.At(homesIn(groupIn(v), t))
	}
}

func (n *Node) installed(v *view.View) {
	at := max(n.now, n.reg.BeatAt) // the register was read after the clock was
	e := Event{Kind: EventInstalled, To: v.Epoch, Leader: v.Leader, Install: at}
	if n.role == roleLeader && n.lead.told.To == v.Epoch {
		e = n.lead.told
		e.Kind, e.Leader, e.Install = EventInstalled, v.Leader, at
	}
	var before []view.Identity
	if n.current != nil && n.current.Instance == v.Instance {
		before, e.From = n.current.Members, n.current.Epoch
	}
	joined, gone := changes(before, v.Members)
	e.Joined, e.Removed = joined, gone
	n.gone.forget(n.member, joined, gone)
	n.current = v
	n.out.View = v
	n.event(e)
	n.record.decided(n.member, v.Epoch, n.reg.Committed.Members, n.decidedRoster())
}

// decidedRoster returns a roster that names the members of the decided view, or nil. A founder holds a new roster only
// once its record is on disk, but the other members can decide a view under that roster sooner. The founder then
// installs the view from the roster that waits for the disk. Otherwise a slow disk would leave it without a valid view.
func (n *Node) decidedRoster() *Roster {
	c := &n.reg.Committed
	if r := n.rosterFor(c); r != nil || n.join.roster == nil {
		return r
	}
	waiting := n.join.roster.Roster
	if v := n.viewOf(n.reg.Instance, c.Ballot.Generation(), c.Seq, c.Members, waiting); v == nil || v.Hash() != c.Digest {
		return nil
	}
	return waiting
}

// changes lists who is in b but not in a, and the other way round, as incarnations. Both are
// by slot.
func changes(a, b []view.Identity) (joined, gone []string) {
	for len(a) > 0 || len(b) > 0 {
		switch {
		case len(b) == 0 || len(a) > 0 && a[0].Slot < b[0].Slot:
			gone, a = append(gone, a[0].Name), a[1:]
		case len(a) == 0 || b[0].Slot < a[0].Slot:
			joined, b = append(joined, b[0].Name), b[1:]
		default:
			if a[0] != b[0] {
				joined, gone = append(joined, b[0].Name), append(gone, a[0].Name)
			}
			a, b = a[1:], b[1:]
		}
	}
	return joined, gone
}
