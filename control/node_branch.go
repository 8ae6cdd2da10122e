package control

import (
	"time"

	"rollcall/view"
)

// branch is what a group above level 0 decides about: the contents of the groups below whose leaders are its members.
// The digest of a proposal covers them, so one round decides them, and the seq of the top group is the epoch.
//
// A content is never older in a later view than in an earlier one. The leader that composed the last view knows what
// it held. A new leader may have to propose a digest again, or to go on from one, whose content it does not know, and
// maybe nobody does. That view is decided and skipped, and the next one holds of every group what its leader told
// under the new leader's own ballot. Leaders tell only what is decided, so that is no older than what any earlier
// view held. So a view may hold nothing that the holder of the group's slot in that view does not know: what its
// successor tells waits for the view that gives it the slot (but see makeDo).
type branch struct {
	cluster   string
	level     uint8
	number    uint16
	top       bool
	instance  uint32                 // of which all of this is; 0: of the first that is told
	held      [FirstSeat]*view.Group // the newest known of each group below, by slot
	ahead     map[uint16]foretold    // what others told than the holders of the slots
	asked     [FirstSeat]Time        // when the content of each was asked for
	gone      Bitmap                 // groups whose leaders are no members: their contents count again once told
	base      *view.Group            // what the last decided view holds; nil: not known
	vouched   *view.Group            // below the top, what the epoch told last holds (leader_above.go); nil: not known
	next      *view.Group            // what the view under vote holds; nil: not known
	decidedAt Time
	shrank    bool          // the last decided view lacks somebody of the one before, or may
	pace      time.Duration // paceAfter the last decided view
}

// foretold is what a group decided, by the word of a leader that does not have its slot yet.
type foretold struct {
	group *view.Group
	by    string
}

// paceAfter is the least time between a view of so many nodes and one that only adds to it, because groups grew or a
// group asks to be let in. Each node has to take each view in, so a large cluster that boots has one new epoch a
// second, and a small one up to ten. A group that had a leader before waits for none. Removals are told at once, and
// those within an interval after that in one more view: groups that are hit by one failure notice it one after the
// other. As long as no node is in the view nobody is disturbed by the next one, and the first with nodes in it waits
// only for those who come together: for their groups to be formed and to let them in.
func paceAfter(nodes int) time.Duration {
	return min(max(100*time.Millisecond, time.Duration(nodes)*100*time.Microsecond), time.Second)
}

// empty reports whether no node was in the last view.
func (v *branch) empty() bool { return v.base != nil && len(v.base.Below) == 0 }

// offer takes the content of a group below, if it is news.
func (v *branch) offer(g *view.Group) bool {
	parent, slot := Parent(g.Number)
	if g.Level+1 != v.level || parent != v.number {
		return false
	}
	if old := v.held[slot]; !g.Newer(old) {
		if old.Digest == g.Digest {
			v.gone.Clear(slot)
		}
		return false
	}
	v.held[slot] = g
	v.gone.Clear(slot)
	return true
}

// foretell keeps a content until who told it has the slot.
func (v *branch) foretell(slot uint16, g *view.Group, by string) {
	if v.ahead == nil {
		v.ahead = map[uint16]foretold{}
	}
	if old := v.ahead[slot]; old.by != by || g.Newer(old.group) {
		v.ahead[slot] = foretold{g, by}
	}
}

// fulfil takes what those foretold to whom a roster gives these slots, and reports whether that is news.
func (v *branch) fulfil(slots Bitmap, r *Roster) (news bool) {
	for s := slots.First(); s < FirstSeat && len(v.ahead) > 0; s = slots.Next(s + 1) {
		f, entry := v.ahead[s], r.At(s)
		if f.group != nil && entry != nil && entry.Name == f.by && entry.Below.Generation() == f.group.Generation {
			news = v.offer(f.group) || news
		}
	}
	return news
}

// makeDo takes what was foretold of these groups though its tellers have no slots, where the last view's content is not
// known. Else a view without a dead group would wait for the successors of others, and theirs for the dead one's word.
func (v *branch) makeDo(members Bitmap, r *Roster) {
	if v.base != nil {
		return
	}
	for s := members.First(); s < FirstSeat; s = members.Next(s + 1) {
		if g, entry := v.ahead[s].group, r.At(s); g != nil && entry != nil && entry.Below.Generation() == g.Generation {
			v.offer(g)
		}
	}
}

// enter begins what is known of an instance. Nothing that was known of an earlier one is true of it, even if seqs are
// the same.
func (v *branch) enter(instance uint32) {
	if v.instance != 0 && v.instance != instance {
		v.forget()
	}
	v.instance = instance
}

// forget is for a group that decided nothing yet.
func (v *branch) forget() {
	v.held, v.ahead, v.gone = [FirstSeat]*view.Group{}, nil, Bitmap{}
	v.base, v.next, v.vouched, v.decidedAt = nil, nil, nil, 0
}

// begin is for one that begins anew: with nothing, or by decree from what is known. Below the top seats learn nothing
// of what others decided there, so what this one knows may be older than what the last view held.
func (v *branch) begin(members Bitmap, r *Roster) {
	if !v.top {
		v.held, v.ahead, v.base = [FirstSeat]*view.Group{}, nil, nil
	}
	v.keep(members, r)
	if v.next = nil; v.base == nil {
		v.base = &view.Group{Level: v.level, Number: v.number}
	}
}

// adopt goes on from the proposal that a new leader takes over; the content is known if learn was given it before.
func (v *branch) adopt(p *Proposal, r *Roster, decided bool) {
	v.keep(p.New, r)
	v.next = nil
	if v.base != nil && v.base.Digest == p.Digest {
		v.next = v.base
	}
	if v.base = nil; decided {
		v.base = v.next
	}
}

// keep forgets what is held of groups that have no slot in a view, or have it by another generation: others led this
// group meanwhile, and that content went with the slot.
func (v *branch) keep(members Bitmap, r *Roster) {
	v.dropForetold(members)
	for s, g := range v.held {
		if g == nil {
			continue
		}
		if entry := r.At(uint16(s)); !members.Has(uint16(s)) || entry == nil || entry.Below.Generation() != g.Generation {
			v.held[s] = nil
		}
	}
}

// dropForetold forgets what was foretold of groups that are not among the members, or is no news any more.
func (v *branch) dropForetold(members Bitmap) {
	for s := uint16(0); s < FirstSeat && len(v.ahead) > 0; s++ {
		if f, ok := v.ahead[s]; ok && (!members.Has(s) || !f.group.Newer(v.held[s])) {
			delete(v.ahead, s)
		}
	}
}

// outdate forgets what is held of groups that come in by a later generation: those groups have ended.
func (v *branch) outdate(joiners Bitmap, r *Roster) {
	for s := joiners.First(); s < FirstSeat; s = joiners.Next(s + 1) {
		if g, entry := v.held[s], r.At(s); g != nil && entry != nil && g.Generation < entry.Below.Generation() {
			v.held[s] = nil
		}
	}
}

// learn keeps a decided content of this group that came otherwise, in case this node has to go on from it.
func (v *branch) learn(instance uint32, g *view.Group) {
	v.enter(instance)
	if g == nil || g.Level != v.level || g.Number != v.number || !g.Newer(v.base) {
		return
	}
	v.base = g
	for _, o := range g.Below {
		v.offer(o)
	}
}

// compose gives the digest of the view with these members and that table of virtual clusters, and keeps its content;
// false while some content may be older than what an earlier view held. told gives what the leader of a group below
// told under this leader's ballot, or nil.
func (v *branch) compose(instance uint32, generation uint16, seq uint64, members Bitmap, table uint64, told func(slot uint16) *Report) (uint64, bool) {
	for s := members.First(); s < FirstSeat && v.base == nil; s = members.Next(s + 1) {
		g := v.at(s)
		if r := told(s); r == nil || g == nil || g.Generation < r.Generation || g.Generation == r.Generation && g.Seq < r.Seq {
			return 0, false
		}
	}
	v.next = view.Compose(v.cluster, instance, v.level, v.number, generation, seq, v.below(members)).With(v.cluster, instance, table)
	return v.next.Digest, true
}

// below are the groups that the view of these members would hold.
func (v *branch) below(members Bitmap) (l []*view.Group) {
	for s := members.First(); s < FirstSeat; s = members.Next(s + 1) {
		if g := v.at(s); g != nil {
			l = append(l, g)
		}
	}
	return l
}

// at is the content of a group whose leader is a member, or nil. A group whose content is not known yet is not in the
// epoch, though its leader has its slot.
func (v *branch) at(slot uint16) *view.Group {
	if v.gone.Has(slot) {
		return nil
	}
	return v.held[slot]
}

// decide notes that the view under vote, of these members, is decided.
func (v *branch) decide(now Time, members Bitmap) {
	v.shrank = v.base == nil || v.next == nil || lacks(v.next, v.base)
	v.base, v.next, v.decidedAt, v.pace = v.next, nil, now, time.Second
	if v.base != nil {
		v.pace = paceAfter(v.base.Len())
	}
	v.dropForetold(members)
	for s := range v.held {
		if v.held[s] != nil && !members.Has(uint16(s)) {
			v.gone.Set(uint16(s))
		}
	}
}

// changed reports whether the next view of these members would hold something else, and whether
// something that the last one held is gone from it. After a view whose content is not known
// the next is due whatever it holds.
func (v *branch) changed(members Bitmap) (changed, less bool) {
	if v.base == nil {
		return true, true
	}
	for s := members.First(); s < FirstSeat; s = members.Next(s + 1) {
		g := v.at(s)
		if g == nil {
			continue
		}
		old := v.base.Of(g.Number)
		if old != nil && old.Digest == g.Digest {
			continue
		}
		changed = true
		less = less || old != nil && lacks(g, old)
	}
	return changed, less
}

// lacks reports whether some member of the old content is not in the new one.
func lacks(g, old *view.Group) bool {
	now := g.Members // by slot, as the old ones
	for i := range old.Members {
		m := &old.Members[i]
		for len(now) > 0 && now[0].Slot < m.Slot {
			now = now[1:]
		}
		if len(now) == 0 || now[0] != *m {
			return true
		}
	}
	for _, o := range old.Below {
		if now := g.Of(o.Number); now == nil || now != o && lacks(now, o) {
			return true
		}
	}
	return false
}
