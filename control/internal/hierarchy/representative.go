package hierarchy

import (
	"slices"

	"rollcall/control/internal/groupstate"
	"rollcall/control/internal/member"
	"rollcall/control/internal/node"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// representation manages the slot that a group's leader occupies in the level above.
//
// The leader reports each decided state in two ways. It immediately sends the state to the leader above, and it
// includes the digest in every heartbeat reply, so that the leader above notices a lost message.
//
// A host that is no longer the leader keeps the slot until its successor takes over. If no successor appears in time,
// the group has probably lost its quorum. The host then releases the slot, so that the group can be re-formed.
type representation struct {
	notLeadingSince rules.Time  // notLeadingSince is when the wait for a successor began. It is 0 while this host leads.
	stateOf         *view.View  // stateOf is the view of level 0 from which state was built.
	state           *view.Group // state is the group's last decided state.
	// above is the last ballot that this host heard while it had the slot, and heardAt is when this daemon noticed.
	above   rules.Ballot
	heardAt rules.Time
	// reported is the last state that was reported, and reportedTo is the address of its receiver.
	reported   *view.Group
	reportedTo string
	// early is the state that was sent before this host had the slot, and earlyTo lists its receivers.
	early   *view.Group
	earlyTo []string
}

// decided returns the last decided state of the group that this host leads at a level. It returns nil if the host does
// not lead, or if the leader's newest view is not yet decided and installed.
func (r *representation) decided(h *hostState, level uint8) *view.Group {
	n := h.leads(level)
	switch {
	case n == nil || !n.Leader().Decided():
		return nil
	case level > 0:
		return h.children[level].Decided
	}
	v, c := n.Installed(), &h.in.Registers[0].Committed
	if v == nil || v.Instance != h.in.Registers[0].Instance || v.Epoch != n.Leader().Proposal().Seq ||
		v.Epoch != c.Seq || v.Generation != n.Leader().Ballot().Generation() {
		return nil
	}
	if r.stateOf != v {
		r.stateOf, r.state = v, view.Leaf(v)
	}
	return r.state
}

// act acquires or releases the slot of this host's group, and reports the group's state to the level above.
func (r *representation) act(h *hostState, c *distributor, level uint8) {
	p := rules.LeaderAt(level + 1)
	n, reg := h.nodes[p], &h.in.Registers[p]
	if h.leads(level) == nil {
		r.retire(h, p)
		return
	}
	r.notLeadingSince = 0
	r.noteGeneration(h, level, reg)
	switch {
	case n == nil && h.leaving: // A host that is leaving does not ask for the slot.
	case n == nil:
		h.nodes[p] = h.newNode(p)
		h.wakeAt(h.now)
	case n.IsLeaving() && !h.leaving && reg.State != rules.RegisterVacant:
		// This host was elected again after it released the slot, and the leader above may have received its
		// MessageLeave.
		r.askAgain(h, p)
	case r.appointedBeyond(h, level):
		// The earlier generation is out of the cluster's view, so it must not get a lease through this slot (G4, V1).
		r.askAgain(h, p)
	// Once the slot is released, start again with a new node. Until then, the root relies on this host's reports.
	case (n.Role() == member.Left || n.IsLeaving()) && reg.State == rules.RegisterVacant:
		h.nodes[p] = nil
		h.wakeAt(h.now)
	default:
		if g := r.decided(h, level); g != nil {
			r.report(h, c, level, g)
		}
	}
}

// askAgain discards this host's register in the level above. If the host leads, it then asks for the slot as its own
// successor, under a new incarnation to which no earlier leave request or appointment applies.
func (r *representation) askAgain(h *hostState, p rules.Place) {
	old := h.nodes[p]
	h.out.Commands = append(h.out.Commands, rules.Command{Kind: rules.CommandVacate, Level: p.Level()})
	h.nodes[p] = h.newNode(p)
	h.nodes[p].Hint(old.AddressAt(old.Register().Leader()))
	h.wakeAt(h.now)
}

// appointedBeyond reports whether this host has the slot of its group in order to form a later generation than the one
// that it leads. That happens if the root acts on a request that a stall delayed, and the group has since elected this
// host.
func (r *representation) appointedBeyond(h *hostState, level uint8) bool {
	return assignedBallot(h.nodes[rules.LeaderAt(level+1)]).Generation() > h.leads(level).Leader().Ballot().Generation()
}

// assignedBallot returns the ballot of the group below for which the newest roster gives n its slot, or 0 if it does
// not. The ballot of an appointment has no term.
func assignedBallot(n *node.Handle) rules.Ballot {
	if n.Register().State == rules.RegisterVacant || len(n.Rosters()) == 0 {
		return 0
	}
	self := n.Self()
	if entry := n.Rosters()[0].Held(&self); entry != nil {
		return entry.Below
	}
	return 0
}

// noteGeneration records the generation that this host leads in its register of the level above. It does so before the
// generation has decided anything, and even if the host is about to release the slot. If the host then loses its
// register in the group and the re-form request is repeated, it does not form the same generation twice.
func (r *representation) noteGeneration(h *hostState, level uint8, above *rules.Register) {
	generation := h.leads(level).Leader().Ballot().Generation()
	if above.State != rules.RegisterVacant && above.Below.Generation < generation {
		h.out.Commands = append(h.out.Commands, rules.Command{
			Kind: rules.CommandReport, Level: level + 1,
			Below: rules.Report{Generation: generation, Group: h.groupAt(level)},
		})
	}
}

// retire releases the slot at p if this host has not led the group for too long and no successor has taken over.
func (r *representation) retire(h *hostState, p rules.Place) {
	n, reg, group := h.nodes[p], &h.in.Registers[p], &h.in.Registers[rules.SeatAt(p.Level()-1)]
	// Start the wait now, because a restarted daemon does not know what happened while it was down.
	if r.notLeadingSince == 0 {
		r.notLeadingSince = h.now
	}
	if n == nil {
		return
	}
	joining := reg.State == rules.RegisterJoining
	appointed := joining && assignedBallot(n).Term() == 0
	// An appointed host cannot form its group until it has the slot, so its wait starts then. If this host is cut off
	// from the level above, the time without a leader may be due to a stall.
	if appointed || reg.State == rules.RegisterMember && h.now.Since(reg.BeatAt) >= reg.Calm() {
		r.notLeadingSince = h.now
	}
	switch {
	case reg.State == rules.RegisterVacant && (n.Role() == member.Left || n.Role() == member.Absent):
		h.nodes[p] = nil
		if below := h.nodes[rules.SeatAt(p.Level()-1)]; below != nil {
			// The host may now be appointed to re-form the group, under its next incarnation.
			below.AskAgainNow()
			h.wakeAt(h.now)
		}
	case h.waitsUntil(max(r.notLeadingSince, n.Since()).Add(group.LostAfter())):
	case joining:
		r.askAgain(h, p)
	case !n.IsLeaving():
		n.Retire()
		h.wakeAt(h.now)
	}
}

// report passes the decided state g to the level above: in the register, which heartbeat replies carry, and if
// necessary in a message.
func (r *representation) report(h *hostState, c *distributor, level uint8, g *view.Group) {
	p := rules.LeaderAt(level + 1)
	reg, n := &h.in.Registers[p], h.nodes[p]
	if reg.State != rules.RegisterMember {
		r.reportEarly(h, c, level, g)
	}
	report := rules.Report{Seq: g.Seq, Digest: g.Digest, Members: h.leads(level).Leader().Proposal().New, Generation: g.Generation}
	report.Group = r.mark(h, level)
	hasLeavers := level == 0 && len(h.leavers.reportedWith(g)) > 0
	if hasLeavers { // The root must not derive the state from a reply before it knows that a node left gracefully.
		report.Members = rules.Bitmap{}
	}
	if reg.State != rules.RegisterVacant && reg.Below != report {
		h.out.Commands = append(h.out.Commands, rules.Command{Kind: rules.CommandReport, Level: level + 1, Below: report})
	}
	if above := h.leads(level + 1); above != nil {
		if slot := h.slotAt(level + 1); above.KnowsGeneration(slot, g.Generation) && above.OfferGroupState(slot, g, h.cfg.Self.Name) {
			h.wakeLeader(level + 1)
		}
		return
	}
	to := n.AddressAt(reg.Leader())
	if reg.State != rules.RegisterMember || to == "" || r.reportedTo == to && r.reported.Digest == g.Digest {
		return
	}
	var base *view.Group
	if r.reportedTo == to {
		base = r.reported
	}
	r.reported, r.reportedTo = g, to
	if r.early == g && slices.Contains(r.earlyTo, to) || c.inEpoch(h, g) ||
		level == 0 && !hasLeavers && base != nil && !groupstate.LostMembers(base, g) && reg.Interval() < protocol.MessageLatency {
		// The leader above already has the state, or will derive it from the next heartbeat reply (see applyRemovals),
		// or will request it.
		return
	}
	c.send(h, base, g, h.leavers.reportedWith(g), to)
}

// mark returns the value for Report.Group. An epoch of an earlier root may contain a later state of the group than this
// leader knows, until a quorum of the group has followed this leader since it heard the current root. Raft confirms
// reads in the same way.
func (r *representation) mark(h *hostState, level uint8) uint16 {
	reg, n, t := &h.in.Registers[rules.LeaderAt(level+1)], h.leads(level), h.tally(level)
	if reg.State != rules.RegisterMember {
		r.above = 0
		return rules.Provisional
	}
	if r.above != reg.BeatBallot {
		// The kernel may have sent further rounds since the daemon read its clock.
		r.above, r.heardAt = reg.BeatBallot, max(h.now, t.SentTime(t.Round)+1)
	}
	if mark := rules.ConfirmedUnder(r.above); reg.Below.Group == mark || n.Leader().IsFollowedSince(t, r.heardAt) {
		return mark
	}
	h.wakeAt(h.now.Add(n.Config().Interval / 2))
	if reg.Below.IsBinding() {
		return reg.Below.Group // A root of release 0.5 relies on any mark but Provisional.
	}
	return rules.Provisional
}

// reportEarly sends g to the presumed leader above while this host is still waiting to take over the group's slot. A
// single epoch can then both transfer the slot and remove the previous leader.
func (r *representation) reportEarly(h *hostState, c *distributor, level uint8, g *view.Group) {
	if c.current == nil {
		return
	}
	known := c.current.Top.Find(level, g.Number)
	if known == nil || known.Generation != g.Generation || known.Seq >= g.Seq {
		return
	}
	if r.early != g {
		r.early, r.earlyTo = g, nil
	}
	if hints := h.nodes[rules.LeaderAt(level+1)].Hints(); len(hints) > 0 && !slices.Contains(r.earlyTo, hints[0]) {
		r.earlyTo = append(r.earlyTo, hints[0])
		c.send(h, known, g, h.leavers.reportedWith(g), hints[0])
	}
}
