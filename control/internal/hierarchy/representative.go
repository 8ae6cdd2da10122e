package hierarchy

import (
	"slices"

	"rollcall/control/internal/groupstate"
	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// representation is a host's part in the level above as the leader of a group.
//
// The leader takes the slot of its group there and tells what the group decided: at once by a message with the
// content to the leader above, and in every echo, by which that leader notices when a message was lost. A host that
// lost the lead keeps the slot until the successor takes it. If nobody does for a while, the group has no quorum, and
// the host gives the slot up, so that the group is formed anew.
type representation struct {
	lost    rules.Time  // since when this host knows that it does not lead; 0: it does, or never did
	of      *view.View  // at level 0, the view that content was made of
	content *view.Group // what the group decided last
	told    *view.Group // what the last message told, and whom
	to      string
	ahead   *view.Group // what was told before the slot above was this host's, and whom
	aheadTo []string
}

// decided is what a group that this host leads decided last, or nil.
func (r *representation) decided(h *places, level uint8) *view.Group {
	n := h.leads(level)
	switch {
	case n == nil || !n.Leader().Decided():
		return nil
	case level > 0:
		return h.branches[level].Decided
	}
	v, c := n.Installed(), &h.in.Registers[0].Committed
	if v == nil || v.Instance != h.in.Registers[0].Instance || v.Epoch != n.Leader().Proposal().Seq ||
		v.Epoch != c.Seq || v.Generation != n.Leader().Ballot().Generation() {
		return nil
	}
	if r.of != v {
		r.of, r.content = v, view.Leaf(v)
	}
	return r.content
}

// act has this host take and give up the slot of a group that it leads, and tell above what that decided.
func (r *representation) act(h *places, c *content, level uint8) {
	p := rules.LeaderAt(level + 1)
	n, reg := h.nodes[p], &h.in.Registers[p]
	if h.leads(level) == nil {
		r.retire(h, p)
		return
	}
	r.lost = 0
	r.noteGeneration(h, level, reg)
	switch {
	case n == nil && h.leaving: // it asks for no slot that it would give up at once
	case n == nil:
		h.nodes[p] = h.node(p)
		h.wakeAt(h.now)
	case n.IsLeaving() && !h.leaving && reg.State != rules.RegisterVacant:
		// This host was elected again after it gave the slot up, and the leader above may have its goodbye.
		r.askAgain(h, p)
	case r.appointedBeyond(h, level):
		// The earlier generation is out of the cluster's view, so it must not get a lease through this slot (G4, V1).
		r.askAgain(h, p)
	case n.Role() == member.Left || n.IsLeaving(): // it was about to give the slot up
		if reg.State == rules.RegisterVacant {
			h.nodes[p] = nil
			h.wakeAt(h.now)
		}
	default:
		if g := r.decided(h, level); g != nil {
			r.report(h, c, level, g)
		}
	}
}

// askAgain discards this host's register in the level above. The host then asks for the slot as its own successor,
// under a new incarnation to which no earlier goodbye or appointment applies.
func (r *representation) askAgain(h *places, p rules.Place) {
	old := h.nodes[p]
	h.out.Commands = append(h.out.Commands, rules.Command{Kind: rules.CommandVacate, Level: p.Level()})
	h.nodes[p] = h.node(p)
	h.nodes[p].Hint(old.AddressAt(old.Register().Leader()))
	h.wakeAt(h.now)
}

// appointedBeyond reports whether this host has the slot of its group in order to form a later generation than the one
// that it leads. That happens if the root acts on a request that a stall delayed, and the group has since elected this
// host.
func (r *representation) appointedBeyond(h *places, level uint8) bool {
	n := h.nodes[rules.LeaderAt(level+1)]
	if n.Register().State == rules.RegisterVacant || len(n.Rosters()) == 0 {
		return false
	}
	self := n.Self()
	entry := n.Rosters()[0].Held(&self)
	return entry != nil && entry.Below.Generation() > h.leads(level).Leader().Ballot().Generation()
}

// noteGeneration has the register above remember the generation in which this host leads its group, before anything
// is decided in it, also where the host is about to give its slot there up. If it loses its part in the group and the
// decree comes once more, it does not begin the same generation again.
func (r *representation) noteGeneration(h *places, level uint8, above *rules.Register) {
	generation := h.leads(level).Leader().Ballot().Generation()
	if above.State != rules.RegisterVacant && above.Below.Generation < generation {
		h.out.Commands = append(h.out.Commands, rules.Command{
			Kind: rules.CommandReport, Level: level + 1,
			Below: rules.Report{Generation: generation, Group: h.groupAt(level)},
		})
	}
}

// retire gives up a slot that is not this host's to have any more.
func (r *representation) retire(h *places, p rules.Place) {
	n, reg := h.nodes[p], &h.in.Registers[p]
	if r.lost == 0 || reg.State == rules.RegisterJoining { // a daemon that was stopped does not know what others did
		r.lost = h.now // meanwhile, and who is appointed is told to begin when the slot is its own
	}
	if n == nil {
		return
	}
	if reg.State == rules.RegisterMember && h.now.Since(reg.BeatAt) >= reg.Calm() {
		r.lost = h.now // This host is cut off from the level above, so the time without a leader may be due to a stall.
	}
	since := max(r.lost, n.Since())
	patience := h.in.Registers[rules.SeatAt(p.Level()-1)].LostAfter()
	switch {
	case reg.State == rules.RegisterVacant && (n.Role() == member.Left || n.Role() == member.Absent):
		h.nodes[p] = nil
		if below := h.nodes[rules.SeatAt(p.Level()-1)]; below != nil {
			// it may be to form its group anew, by its next incarnation
			below.AskAgainNow()
			h.wakeAt(h.now)
		}
	case h.now.Since(since) < patience:
		h.wakeAt(since.Add(patience))
	case !n.IsLeaving():
		n.Retire()
		h.wakeAt(h.now)
	}
}

// report tells the level above what a group decided.
func (r *representation) report(h *places, c *content, level uint8, g *view.Group) {
	p := rules.LeaderAt(level + 1)
	reg, n := &h.in.Registers[p], h.nodes[p]
	if reg.State != rules.RegisterMember {
		r.tellAhead(h, c, level, g)
	}
	told := rules.Report{Seq: g.Seq, Digest: g.Digest, Members: h.leads(level).Leader().Proposal().New, Generation: g.Generation, Group: g.Number}
	if reg.State != rules.RegisterVacant && !reg.Below.Same(&told) {
		h.out.Commands = append(h.out.Commands, rules.Command{Kind: rules.CommandReport, Level: level + 1, Below: told})
	}
	if above := h.leads(level + 1); above != nil {
		if slot := h.slotAt(level + 1); above.KnowsGeneration(slot, g.Generation) && above.OfferGroupState(slot, g, h.cfg.Self.Name) {
			h.hurry(level + 1)
		}
		return
	}
	to := n.AddressAt(reg.Leader())
	if reg.State != rules.RegisterMember || to == "" || r.to == to && r.told.Digest == g.Digest {
		return
	}
	var base *view.Group
	if r.to == to {
		base = r.told
	}
	r.told, r.to = g, to
	if r.ahead == g && slices.Contains(r.aheadTo, to) || c.inEpoch(h, g) ||
		level == 0 && base != nil && !groupstate.LostMembers(base, g) && h.cfg.Interval < protocol.MessageLatency {
		return // the leader above has it, or makes it of the report in the next echo (without), or asks
	}
	c.send(h, base, g, to)
}

// tellAhead has whom this host was sent to last know what the group decided, while it has yet to get the group's slot
// from the leader before it. So one epoch gives it the slot, and is without that one.
func (r *representation) tellAhead(h *places, c *content, level uint8, g *view.Group) {
	if c.current == nil {
		return
	}
	known := c.current.Top.Find(level, g.Number)
	if known == nil || known.Generation != g.Generation || known.Seq >= g.Seq {
		return
	}
	if r.ahead != g {
		r.ahead, r.aheadTo = g, nil
	}
	if hints := h.nodes[rules.LeaderAt(level+1)].Hints(); len(hints) > 0 && !slices.Contains(r.aheadTo, hints[0]) {
		r.aheadTo = append(r.aheadTo, hints[0])
		c.send(h, known, g, hints[0])
	}
}
