package hierarchy

import (
	"cmp"
	"slices"

	"rollcall/control/internal/groupstate"
	"rollcall/control/internal/join"
	"rollcall/control/internal/member"
	"rollcall/control/internal/node"
	"rollcall/control/internal/protocol"
	"rollcall/control/internal/record"
	"rollcall/control/rules"
	"rollcall/view"
)

// places are what a host is in its groups, whatever it does for them: its nodes and their registers, by place. All its
// parts go by them, and put there what is to be done.
type places struct {
	cfg      hostSettings
	nodes    [rules.Places]*node.Handle
	branches [rules.Levels]*groupstate.Children // of the nodes that vote above level 0
	leaving  bool                               // by order
	empty    *rules.Tally                       // where the driver has none

	// The step in progress.
	now      rules.Time
	in       *protocol.HostInput
	out      protocol.HostOutput
	inbox    []*protocol.Message // from outside or from this host to itself; one is read a step
	deadline rules.Time
}

// hostSettings is a HostConfig whose Config is extended to settings.
type hostSettings struct {
	member.Settings
	Top  uint8
	Held [rules.Places][]*rules.Roster
}

// node is a new one for a place.
func (h *places) node(p rules.Place) *node.Handle {
	c, level := h.cfg.Settings, p.Level()
	c.Level, c.Group, c.Rosters = level, h.groupAt(level), h.cfg.Held[p]
	c.Represents = !p.Votes()
	c.Rounds = rules.RoundsAt(level, c.Rounds)
	if level > 0 {
		c.Allowed, c.Quarantine, c.RemoveStale = nil, 0, c.AgentGrace > 0 // leading and voting take a daemon
	}
	if p == 0 && h.cfg.Top > 0 {
		c.AskMost = cmp.Or(c.AskMost, join.MaxRetryInterval(c.NodeCount()))
		c.UsesRelays = h.cfg.usesRelays()
	}
	if p != 0 {
		c.Departures = nil
	}
	if p != rules.SeatAt(h.cfg.Top) {
		c.Founders, c.Record = nil, record.InstanceRecord{}
	}
	if level == 0 || !p.Votes() {
		return node.NewHandle(c, nil)
	}
	h.branches[level] = &groupstate.Children{Cluster: c.Cluster, Level: level, Number: c.Group, IsTop: level == h.cfg.Top}
	return node.NewHandle(c, h.branches[level])
}

// groupAt is the number of this host's group at a level.
func (h *places) groupAt(level uint8) uint16 {
	g := h.cfg.Group
	for range level {
		g, _ = rules.Parent(g)
	}
	return g
}

// slotAt is the slot at a level of the group that this host may lead below.
func (h *places) slotAt(level uint8) uint16 {
	_, slot := rules.Parent(h.groupAt(level - 1))
	return slot
}

// ensureNode makes the node of a place, if there is none.
func (h *places) ensureNode(p rules.Place) {
	if h.nodes[p] == nil {
		h.nodes[p] = h.node(p)
	}
}

// leads is the node by which this host leads a group of that level, or nil.
func (h *places) leads(level uint8) *node.Handle {
	if n := h.nodes[rules.SeatAt(level)]; n != nil && n.Role() == member.Leader {
		return n
	}
	return nil
}

// groupWaits reports whether a group that this host leads has no slot above yet, or one below it no leader.
func (h *places) groupWaits() bool {
	for level := uint8(0); level <= h.cfg.Top; level++ {
		n := h.leads(level)
		switch {
		case n == nil:
		case level < h.cfg.Top && h.in.Registers[rules.LeaderAt(level+1)].State != rules.RegisterMember:
			return true
		case level > 0 && n.Leader().Headless().And(n.Leader().Proposal().New).First() < rules.FirstSeat:
			return true
		}
	}
	return false
}

// tally is that of a level.
func (h *places) tally(level uint8) *rules.Tally {
	if h.empty == nil && h.in.Tallies[level] == nil {
		h.empty = new(rules.Tally)
	}
	return cmp.Or(h.in.Tallies[level], h.empty)
}

// hurry has a leader above look at what changed below at once.
func (h *places) hurry(level uint8) {
	if n := h.leads(level); n != nil && n.Leader().Decided() {
		h.wakeAt(h.now)
	}
}

// instance is that of the cluster in which this host has any part; 0: none.
func (h *places) instance() (i uint32) {
	for p := range h.in.Registers {
		if r := &h.in.Registers[p]; r.State != rules.RegisterVacant {
			i = max(i, r.Instance)
		}
	}
	return i
}

// memberIn is the register of a place where this host is a member in the instance; nil elsewhere. A host may come
// into an instance above while it holds a register of an earlier one below, to which the same epochs mean other
// epochs.
func (h *places) memberIn(instance uint32, p rules.Place) *rules.Register {
	if r := &h.in.Registers[p]; r.State == rules.RegisterMember && r.Instance == instance {
		return r
	}
	return nil
}

// leaderAbove is the address of the leader that this host follows at its highest level, and that knows more of the
// cluster, or "".
func (h *places) leaderAbove() string {
	for below := range rules.Place(rules.Places) {
		p := rules.Places - 1 - below
		r, n := &h.in.Registers[p], h.nodes[p]
		if n == nil || r.State != rules.RegisterMember || r.BeatAt == 0 || h.now.Since(r.BeatAt) >= 2*r.Calm() {
			continue
		}
		if to := n.AddressAt(r.Leader()); to != "" && to != h.cfg.Self.RPC {
			return to
		}
	}
	return ""
}

// post sends a message, to this host itself by the next step.
func (h *places) post(to string, m protocol.Message) {
	if to == "" {
		return
	}
	if to == h.cfg.Self.RPC {
		h.inbox = append(h.inbox, &m)
		return
	}
	h.out.Messages = append(h.out.Messages, protocol.Envelope{To: to, Message: m})
}

// sendMessage sends a message of the host itself, about a group of that level.
func (h *places) sendMessage(to string, level uint8, group uint16, m protocol.Message) {
	m.Cluster, m.Level, m.Group = h.cfg.Cluster, level, group
	m.From = h.cfg.Self
	m.From.Incarnation = h.in.Registers[0].Incarnation
	h.post(to, m)
}

// redirect tells who asked to be let into a group whom to ask.
func (h *places) redirect(to string, level uint8, group uint16, leader string) {
	h.sendMessage(to, level, group, protocol.Message{
		Kind: protocol.MessageAnswer, Instance: h.in.Registers[0].Instance, Answer: &protocol.Answer{Status: protocol.AnswerRedirect, Leader: leader},
	})
}

func (h *places) wakeAt(t rules.Time) {
	if t.Before(h.deadline) || h.deadline == rules.MaxTime {
		h.deadline = t
	}
}

// candidateRank orders candidates; the lowest leads: those the operator prefers, then founders, others, and last
// those to avoid. So a founder is the first member of its group where it asks within the join window; one that asks
// later finds its group formed.
func (h *places) candidateRank(name string) int { return h.cfg.CandidateRank(name) }

// refuted reports whether that is not what the epoch holds, by the digest that the own registers accepted at
// the top or that the last beats below it told.
func (h *places) refuted(instance uint32, g *view.Group) bool {
	for _, p := range []rules.Place{rules.LeaderAt(h.cfg.Top), rules.SeatAt(h.cfg.Top)} {
		if r := h.memberIn(instance, p); r != nil {
			c := &r.Committed
			if c.Seq == g.Seq && c.Ballot.Generation() == g.Generation && c.Digest != 0 && c.Digest != g.Digest {
				return true
			}
		}
	}
	for p := rules.Place(0); p.Level() < h.cfg.Top; p++ {
		if r := h.memberIn(instance, p); r != nil && r.Epoch == g.Seq && r.Outdates(g.Seq, g.Digest) {
			return true
		}
	}
	return false
}

// knownEpoch returns the highest epoch of the instance that this host's registers know, or 0 if they know none. A newly
// started daemon publishes no earlier epoch, because the previous daemon may already have published this one.
func (h *places) knownEpoch(instance uint32) (known uint64) {
	for p := range rules.Place(rules.Places) {
		known = max(known, h.epochAt(instance, p))
	}
	return known
}

// epochAt returns the epoch of the instance that one register knows, or 0 if it knows none.
func (h *places) epochAt(instance uint32, p rules.Place) uint64 {
	switch r := h.memberIn(instance, p); {
	case r == nil || p.Level() > h.cfg.Top:
		return 0
	case p.Level() == h.cfg.Top:
		return r.Committed.Seq
	default:
		return r.Epoch
	}
}

// claim is what a node says of itself when it asks to be let in: which group it leads, by which ballot, and the
// incarnations of its registers above.
func (h *places) claim(p rules.Place) *protocol.Standing {
	r, level := &h.in.Registers[p], p.Level()
	var s protocol.Standing
	switch {
	case h.cfg.Top == 0 || level > 0 && p.Votes():
		return nil
	case level == 0:
		s = protocol.Standing{Slot: r.Slot, Seq: max(r.Accepted.Seq, r.Committed.Seq)}
		if r.State == rules.RegisterMember {
			s.Ballot = max(r.Promised, 1)
		}
	case h.leads(level-1) != nil: // as the leader of the group below
		s = protocol.Standing{Slot: h.slotAt(level), Ballot: h.leads(level - 1).Leader().Ballot()}
	case r.State == rules.RegisterVacant:
		return nil
	default:
		// This host does not lead. The ballot that it promised may be that of its own failed candidacy, which could
		// outrank the group's real leader, so it names a ballot that won an election.
		s = protocol.Standing{Slot: h.slotAt(level), Ballot: max(h.in.Registers[rules.SeatAt(level-1)].Accepted.Ballot, 1)}
	}
	for l := level + 1; l <= h.cfg.Top; l++ {
		s.Slots[l] = h.in.Registers[rules.LeaderAt(l)].Incarnation
	}
	return &s
}

// usesRelays reports whether nodes ask their own group before the contacts. That takes several groups, and a
// configuration that lists the nodes.
func (c *hostSettings) usesRelays() bool {
	return c.Top > 0 && c.NodeCount() > cmp.Or(c.RelayAbove, join.DefaultRelayAbove) &&
		len(c.Allowed) <= rules.Slots && slices.Contains(c.Allowed, c.Self.Name)
}
