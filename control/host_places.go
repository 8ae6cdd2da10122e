package control

import (
	"cmp"

	"rollcall/control/rules"
	"rollcall/view"
)

// places are what a host is in its groups, whatever it does for them: its nodes and their registers, by place. All its
// parts go by them, and put there what is to be done.
type places struct {
	cfg      HostConfig
	nodes    [Places]*Node
	branches [Levels]*branch // of the nodes that vote above level 0
	leaving  bool            // by order
	empty    *Tally          // where the driver has none

	// The step in progress.
	now      Time
	in       *HostInput
	out      HostOutput
	inbox    []*Message // from outside or from this host to itself; one is read a step
	deadline Time
}

// node is a new one for a place.
func (h *places) node(p Place) *Node {
	c, level := h.cfg.Config, p.Level()
	c.Level, c.Group, c.Rosters = level, h.groupAt(level), h.cfg.Held[p]
	c.Represents = !p.Votes()
	c.Rounds = rules.RoundsAt(level, c.Rounds)
	if level > 0 {
		c.Allowed, c.Quarantine, c.RemoveStale = nil, 0, c.AgentGrace > 0 // leading and voting take a daemon
	}
	if p == 0 && h.cfg.Top > 0 {
		c.AskMost = cmp.Or(c.AskMost, askMostAmong(c.nodes()))
		c.relayed = h.cfg.usesRelays()
	}
	if p != 0 {
		c.Departures = nil
	}
	if p != SeatAt(h.cfg.Top) {
		c.Founders, c.Record = nil, InstanceRecord{}
	}
	n := New(c)
	if level > 0 && p.Votes() {
		v := &branch{cluster: c.Cluster, level: level, number: c.Group, top: level == h.cfg.Top}
		n.branch, h.branches[level] = v, v
	}
	return n
}

// groupAt is the number of this host's group at a level.
func (h *places) groupAt(level uint8) uint16 {
	g := h.cfg.Group
	for range level {
		g, _ = Parent(g)
	}
	return g
}

// slotAt is the slot at a level of the group that this host may lead below.
func (h *places) slotAt(level uint8) uint16 {
	_, slot := Parent(h.groupAt(level - 1))
	return slot
}

// ensureNode makes the node of a place, if there is none.
func (h *places) ensureNode(p Place) {
	if h.nodes[p] == nil {
		h.nodes[p] = h.node(p)
	}
}

// leads is the node by which this host leads a group of that level, or nil.
func (h *places) leads(level uint8) *Node {
	if n := h.nodes[SeatAt(level)]; n != nil && n.role == roleLeader {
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
		case level < h.cfg.Top && h.in.Registers[LeaderAt(level+1)].State != RegisterMember:
			return true
		case level > 0 && n.lead.headless().And(n.lead.view.New).First() < FirstSeat:
			return true
		}
	}
	return false
}

// tally is that of a level.
func (h *places) tally(level uint8) *Tally {
	if h.empty == nil && h.in.Tallies[level] == nil {
		h.empty = new(Tally)
	}
	return cmp.Or(h.in.Tallies[level], h.empty)
}

// hurry has a leader above look at what changed below at once.
func (h *places) hurry(level uint8) {
	if n := h.leads(level); n != nil && n.lead.decided {
		h.wakeAt(h.now)
	}
}

// instance is that of the cluster in which this host has any part; 0: none.
func (h *places) instance() (i uint32) {
	for p := range h.in.Registers {
		if r := &h.in.Registers[p]; r.State != RegisterVacant {
			i = max(i, r.Instance)
		}
	}
	return i
}

// memberIn is the register of a place where this host is a member in the instance; nil elsewhere. A host may come
// into an instance above while it holds a register of an earlier one below, to which the same epochs mean other
// epochs.
func (h *places) memberIn(instance uint32, p Place) *Register {
	if r := &h.in.Registers[p]; r.State == RegisterMember && r.Instance == instance {
		return r
	}
	return nil
}

// leaderAbove is the address of the leader that this host follows at its highest level, and that knows more of the
// cluster, or "".
func (h *places) leaderAbove() string {
	for below := range Place(Places) {
		p := Places - 1 - below
		r, n := &h.in.Registers[p], h.nodes[p]
		if n == nil || r.State != RegisterMember || r.BeatAt == 0 || h.now.Since(r.BeatAt) >= 2*r.Calm() {
			continue
		}
		if to := n.rpcOf(r.Leader()); to != "" && to != h.cfg.Self.RPC {
			return to
		}
	}
	return ""
}

// post sends a message, to this host itself by the next step.
func (h *places) post(to string, m Message) {
	if to == "" {
		return
	}
	if to == h.cfg.Self.RPC {
		h.inbox = append(h.inbox, &m)
		return
	}
	h.out.Messages = append(h.out.Messages, Envelope{To: to, Message: m})
}

// sendMessage sends a message of the host itself, about a group of that level.
func (h *places) sendMessage(to string, level uint8, group uint16, m Message) {
	m.Cluster, m.Level, m.Group = h.cfg.Cluster, level, group
	m.From = h.cfg.Self
	m.From.Incarnation = h.in.Registers[0].Incarnation
	h.post(to, m)
}

// redirect tells who asked to be let into a group whom to ask.
func (h *places) redirect(to string, level uint8, group uint16, leader string) {
	h.sendMessage(to, level, group, Message{
		Kind: MessageAnswer, Instance: h.in.Registers[0].Instance, Answer: &Answer{Status: AnswerRedirect, Leader: leader},
	})
}

func (h *places) wakeAt(t Time) {
	if t.Before(h.deadline) || h.deadline == MaxTime {
		h.deadline = t
	}
}

// candidateRank orders candidates; the lowest leads: those the operator prefers, then founders, others, and last
// those to avoid. So a founder is the first member of its group where it asks within the join window; one that asks
// later finds its group formed.
func (h *places) candidateRank(name string) int { return h.cfg.candidateRank(name) }

// candidateRank implements places.candidateRank for any node of the host.
func (c *Config) candidateRank(name string) int {
	liking := 2 * c.preferences[name]
	if liking == 0 && c.isFounder(name) {
		return -1
	}
	return liking
}

// refuted reports whether that is not what the epoch holds, by the digest that the own registers accepted at
// the top or that the last beats below it told.
func (h *places) refuted(instance uint32, g *view.Group) bool {
	for _, p := range []Place{LeaderAt(h.cfg.Top), SeatAt(h.cfg.Top)} {
		if r := h.memberIn(instance, p); r != nil {
			c := &r.Committed
			if c.Seq == g.Seq && c.Ballot.Generation() == g.Generation && c.Digest != 0 && c.Digest != g.Digest {
				return true
			}
		}
	}
	for p := Place(0); p.Level() < h.cfg.Top; p++ {
		if r := h.memberIn(instance, p); r != nil && r.Epoch == g.Seq && r.Outdates(g.Seq, g.Digest) {
			return true
		}
	}
	return false
}

// knownEpoch is the highest epoch that this host's registers know of in the instance, and the digest of its content; 0:
// none. A daemon that is started shows no earlier one. It cannot know what the daemon before it showed ahead of every
// beat.
func (h *places) knownEpoch(instance uint32) (known, digest uint64) {
	for p := range Place(Places) {
		if epoch, d := h.epochAt(instance, p); epoch > known || epoch == known && digest == 0 {
			known, digest = epoch, d
		}
	}
	return known, digest
}

// epochAt is what one of them knows.
func (h *places) epochAt(instance uint32, p Place) (epoch, digest uint64) {
	switch r := h.memberIn(instance, p); {
	case r == nil || p.Level() > h.cfg.Top:
		return 0, 0
	case p.Level() == h.cfg.Top:
		return r.Committed.Seq, r.Committed.Digest
	default:
		return r.Epoch, r.EpochDigest
	}
}

// claim is what a node says of itself when it asks to be let in: which group it leads, by which ballot, and the
// incarnations of its registers above.
func (h *places) claim(p Place) *Standing {
	r, level := &h.in.Registers[p], p.Level()
	var s Standing
	switch {
	case h.cfg.Top == 0 || level > 0 && p.Votes():
		return nil
	case level == 0:
		s = Standing{Slot: r.Slot, Seq: max(r.Accepted.Seq, r.Committed.Seq)}
		if r.State == RegisterMember {
			s.Ballot = max(r.Promised, 1)
		}
	case h.leads(level-1) != nil: // as the leader of the group below
		s = Standing{Slot: h.slotAt(level), Ballot: h.leads(level - 1).lead.ballot}
	case r.State == RegisterVacant:
		return nil
	default:
		// This host does not lead. The ballot that it promised may be that of its own failed candidacy, which could
		// outrank the group's real leader, so it names a ballot that won an election.
		s = Standing{Slot: h.slotAt(level), Ballot: max(h.in.Registers[SeatAt(level-1)].Accepted.Ballot, 1)}
	}
	for l := level + 1; l <= h.cfg.Top; l++ {
		s.Slots[l] = h.in.Registers[LeaderAt(l)].Incarnation
	}
	return &s
}
