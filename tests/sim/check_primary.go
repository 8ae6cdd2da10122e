package sim

import (
	"slices"
	"time"

	"rollcall/control/record"
	"rollcall/control/rules"
	"rollcall/tests/world"
)

// This file checks G3 and G4. At most one side of a partition and one life of the cluster may make progress, and the
// leases of a removed node must end before its removal is decided.

func (k viewKey) life() world.Life { return world.Life{Instance: k.instance, Generation: k.generation} }

// checkAnchor checks that the anchor of a decision is the previous view, or an earlier view if the previous sequence
// number was not decided. It also checks that no later life of the cluster had begun before the votes were cast.
func (l *ledger) checkAnchor(c *decision, v *world.Vote) {
	p := &c.proposal
	last := l.decisions[viewKey{c.groupKey, c.generation, c.seq - 1}]
	if last != nil && last.proposal.New != p.Old || last == nil && !l.anchorWasDecided(c) {
		l.w.fail("G3", "%sseq %d has the anchor %s, which is not an earlier view", c.prefix(), c.seq, slots(p.Old))
	}
	if v.DecidedLate(quorumAt(c.level)) { // With fewer late votes, no node can get a lease on the view.
		l.w.fail("G3", "%+v decides seq %d while %+v is active", c.life(), c.seq, l.head.life())
	}
}

// anchorWasDecided reports whether the anchor of a view is the view itself or an earlier view of the same life.
func (l *ledger) anchorWasDecided(c *decision) bool {
	if c.proposal.Old == c.proposal.New {
		return true
	}
	for _, o := range l.decisions {
		if o.groupKey == c.groupKey && o.generation == c.generation && o.seq < c.seq && o.proposal.New == c.proposal.Old {
			return true
		}
	}
	return false
}

// checkLeaseExtension checks that an extended lease does not reach into a later life of the cluster.
func (l *ledger) checkLeaseExtension(h *host, before mark) {
	r := h.reg
	if l.w.Top > 0 { // The register's generation is that of its group, not that of the cluster.
		return
	}
	if l.head != nil && world.LifeOf(r).Before(l.head.life()) && r.LeaseUntil > before.lease && h.leaseEnd() > l.began[l.head.life()] {
		l.w.fail("G3", "%s extends its lease in %+v while %+v is active", h.name, world.LifeOf(r), l.head.life())
	}
}

// namesOf returns the names of the voters in a record.
func namesOf(l []record.Voter) (names []string) {
	for _, v := range l {
		names = append(names, v.Name)
	}
	return names
}

// memberNames returns the names that a decided view's roster lists for the given slots.
func (l *ledger) memberNames(c *decision, members rules.Bitmap) (names []string) {
	r := l.rosters[c.proposal.Roster]
	for s := range members.All() {
		if e := r.At(s); e != nil {
			names = append(names, e.Name)
		}
	}
	return names
}

// canRestart reports whether the hosts that are not gone can start a new generation or instance. This needs a majority
// of the founders, and their records must list no view in which the missing hosts could form a quorum.
func (w *World) canRestart(gone []bool) bool {
	present := func(name string) bool {
		return slices.ContainsFunc(w.hosts, func(h *host) bool { return h.name == name && !gone[h.id] })
	}
	var sets [][]string
	founders := 0
	for id, h := range w.hosts {
		if gone[id] || h.rank >= w.Founders || h.leaving {
			continue
		}
		founders++
		r := h.record()
		sets = append(sets, namesOf(r.Voters), namesOf(r.Anchor), slices.Concat(namesOf(r.Voters), namesOf(r.Joiners)))
		for _, v := range r.Votes {
			sets = append(sets, namesOf(v.Voters))
		}
	}
	if c := w.ledger.head; c != nil { // The remaining members may know a later view than the founders do.
		for _, members := range []rules.Bitmap{c.proposal.New, c.proposal.Old} {
			sets = append(sets, w.ledger.memberNames(c, rules.Voters(w.Top, members)))
		}
	}
	return 2*founders > w.Founders && w.hasEnoughRecords(gone) && !slices.ContainsFunc(sets, func(voters []string) bool {
		out := 0
		for _, name := range voters {
			if !present(name) {
				out++
			}
		}
		return len(voters) > 0 && 2*out >= len(voters)
	})
}

// hasEnoughRecords reports whether the founders that can answer meet G8: all are up, or half of them have records.
func (w *World) hasEnoughRecords(gone []bool) bool {
	founders := slices.DeleteFunc(slices.Clone(w.ranked[:w.Founders]), func(h *host) bool { return gone[h.id] && !h.leaving })
	return len(founders) == w.Founders || 2*len(slices.DeleteFunc(founders, func(h *host) bool { return h.record().Instance == 0 })) >= w.Founders
}

// leaseRecord is the fencing checker's record of the membership of one incarnation (G4).
type leaseRecord struct {
	of world.Life
	// since is the sequence number with which the register became a member of that life, or 0 if it has not.
	since uint64
	// removed is the time at which a later view without the member was decided, or 0 if none was.
	removed time.Duration
	seq     uint64 // seq is the sequence number of that view.
}

// leaseEnd returns the true time at which the host's lease ends unless a heartbeat extends it.
func (h *host) leaseEnd() time.Duration {
	if h.reg.State != rules.RegisterMember {
		return 0
	}
	end := h.clock.When(h.reg.LeaseUntil)
	if end <= h.pause.fencedUntil { // The VM is fenced until after this lease ends, so the lease has no effect.
		return 0
	}
	return end
}

// fencingGuarantee returns the guarantee that a lease which lasts too long violates on this host.
func (h *host) fencingGuarantee() string {
	if h.pause.fencedUntil != 0 {
		return "V4"
	}
	return "G4"
}

// checkFencing checks a register whose state or lease has changed. A removed node must not hold a lease that ends after
// the decision to remove it.
func (h *host) checkFencing(before mark) {
	r, t := h.reg, &h.lease
	if r.State == rules.RegisterMember && (before.state != rules.RegisterMember || t.of != world.LifeOf(r)) {
		*t = leaseRecord{of: world.LifeOf(r), since: r.Committed.Seq}
		h.findEarlierRemoval()
	}
	if r.LeaseUntil != 0 {
		h.w.ledger.returns.leased[r.Incarnation] = true
	}
	if t.removed != 0 {
		if end := h.leaseEnd(); end > t.removed {
			h.w.fail(h.fencingGuarantee(), "%s has a lease until %d, but seq %d without it was decided at %d", h.name, end, t.seq, t.removed)
		}
	}
}

// findEarlierRemoval looks for a removal that was decided before the register even learned that it was a member.
func (h *host) findEarlierRemoval() {
	l := &h.w.ledger
	// A leader may skip one sequence number when it changes the anchor, so two missing numbers end the generation.
	for seq, last := h.lease.since+1, h.lease.since; seq <= last+2; seq++ {
		c := l.decisions[viewKey{groupOf(h.reg), h.reg.Accepted.Ballot.Generation(), seq}]
		if c == nil {
			continue
		}
		last = seq
		if !c.proposal.New.Has(h.reg.Slot) {
			h.lease.removed, h.lease.seq = c.at, c.seq
			return
		}
	}
}

// checkFencingOfAll checks, when a group decides a view, that no node outside the view still has a lease. In a cluster
// of one group, nodes of earlier lives must not have a lease either. checkValidity covers earlier lives in clusters
// with several groups.
func (l *ledger) checkFencingOfAll(c *decision) {
	if c.level > 0 {
		return
	}
	for _, h := range l.w.hosts {
		r := h.reg
		if !h.up || r.State != rules.RegisterMember || r.Group != c.group {
			continue
		}
		older := world.LifeOf(r).Before(c.life())
		if older && l.w.Top > 0 {
			continue
		}
		if !older && (world.LifeOf(r) != c.life() || c.proposal.New.Has(r.Slot) || c.seq <= h.lease.since) {
			continue
		}
		if h.lease.removed == 0 && !older {
			h.lease.removed, h.lease.seq = c.at, c.seq
		}
		if end := h.leaseEnd(); end > c.at {
			guarantee := h.fencingGuarantee()
			if older {
				guarantee = "G3"
			}
			l.w.fail(guarantee, "%sinstance %d seq %d without %s is decided while its lease runs for another %v",
				c.prefix(), c.instance, c.seq, h.name, end-c.at)
		}
	}
}

// returns holds what checkReturns needs to know about incarnations at level 0.
type returns struct {
	removedIn map[uint64]viewKey // removedIn holds the first view without each incarnation that had a lease.
	leased    map[uint64]bool    // leased holds the incarnations that have had a lease.
	// knew holds the last view that the first leader of each generation had installed. The keys have no sequence number.
	knew map[viewKey]viewKey
}

// noteFirstLeader records what the host knew if it is the first to accept a view of a generation.
func (l *ledger) noteFirstLeader(h *host, k viewKey) {
	k.seq = 0
	if _, ok := l.returns.knew[k]; !ok {
		l.returns.knew[k] = l.lastInstalled[h.id].viewKey
	}
}

// checkReturns checks that a group never admits a removed incarnation again (G4). That does not apply if the
// incarnation had no lease before its removal, or if a generation began on a node that had missed that. A first view
// rests on answers instead of confirmations, so it may also name an incarnation that has ended and can do nothing.
func (l *ledger) checkReturns(c *decision) {
	if c.level > 0 || c.previous == nil {
		return
	}
	t, roster := &l.returns, l.rosters[c.proposal.Roster]
	for s := range c.proposal.New.All() {
		e := roster.At(s)
		removal, removed := t.removedIn[e.Incarnation]
		missed := removal.generation != c.generation && t.knew[viewKey{c.groupKey, c.generation, 0}].before(removal)
		ended := c.previous.generation != c.generation && l.w.hostNamed(e.Name).peer.Incarnation != e.Incarnation
		if delete(t.removedIn, e.Incarnation); removed && !missed && !ended {
			l.w.fail("G4", "%sseq %d of generation %d admits the incarnation of %s that seq %d of generation %d removed",
				c.prefix(), c.seq, c.generation, e.Name, removal.seq, removal.generation)
		}
	}
	for s := range c.previous.proposal.New.All() {
		e := l.rosters[c.previous.proposal.Roster].At(s)
		if now := roster.Held(&e.Peer); t.leased[e.Incarnation] && (now == nil || !c.proposal.New.Has(now.Slot)) {
			t.removedIn[e.Incarnation] = c.viewKey
		}
	}
}
