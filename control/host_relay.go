package control

// relayRequest answers a request to join from a node of the own group and of higher rank, while this host's node waits
// too. It keeps the request, or redirects the sender to the daemon that has its own. It reports whether it answered.
func (h *Host) relayRequest(m *Message) bool {
	n := h.nodes[0]
	r := &n.join.relay
	report, ok := reportIn(m)
	if !ok || !n.cfg.relayed || n.role != roleAbsent || m.Group != n.cfg.Group || !n.lead.allowed(n.member, m.From.Name) || report.rank <= r.ownRank(n.member) {
		return false
	}
	n.now = h.now // the node has yet to take this step
	if r.isKeptInGroup(n.member) {
		h.redirect(m.From.RPC, 0, m.Group, r.keeper.rpc)
		return true
	}
	r.keep(n.member, m)
	answer := Answer{Status: AnswerRelayed}
	answer.Why, answer.Waiting = h.relayAwaits()
	h.sendMessage(m.From.RPC, 0, m.Group, Message{Kind: MessageAnswer, Epoch: uint64(r.rank), Answer: &answer})
	return true
}

// relayAwaits returns what a relay waits for and how many nodes wait with it, for the status of the nodes that it
// speaks for. The text is empty if no contact has answered.
func (h *Host) relayAwaits() (why string, waiting int) {
	switch n, f := h.nodes[0], h.waitingFounder(); {
	case n.found.answeredOfLate(h.now, &n.join):
		why = encodeReason(n.join.why)
	case f != nil:
		f.found.waiting.recordGroup(f.member, h.now, n.join.relay.report(n.member))
		why, waiting = f.found.noCluster(f.member, h.now, &f.join)
	case h.founder.at != 0 && h.now.Since(h.founder.at) < h.cfg.around():
		why, waiting = encodeReason(h.founder.why), h.founder.waiting
	}
	return why, waiting
}

// passRequestsOn empties a relay's list of requests once another daemon is responsible for them, so that the waiting
// nodes need not ask again. If this host leads the group, it reads the requests again as the leader.
func (h *Host) passRequestsOn() {
	n := h.nodes[0]
	r := &n.join.relay
	if len(r.waiters) == 0 || n.role == roleAbsent && !r.isKeptInGroup(n.member) {
		return
	}
	for _, w := range r.currentWaiters(n.member) {
		switch {
		case n.role == roleLeader:
			h.inbox = append(h.inbox, w.m)
		case n.role == roleAbsent:
			h.redirect(w.m.From.RPC, 0, n.cfg.Group, r.keeper.rpc)
		case n.role != roleLeft && len(n.join.hints) > 0: // the leader's roster has just arrived
			h.redirect(w.m.From.RPC, 0, n.cfg.Group, n.join.hints[0])
		}
	}
	r.waiters = nil
}

// leaderForFallback returns the address of the leader of the sender's group if a node that speaks only for itself has
// fallen back to the contacts and this host's seat knows that leader. Otherwise it returns "". Without this shortcut
// the contacts would redirect all such nodes to the root.
func (h *Host) leaderForFallback(m *Message) string {
	report, ok := reportIn(m)
	seat, r := h.nodes[SeatAt(1)], &h.in.Registers[SeatAt(1)]
	parent, slot := Parent(m.Group)
	if !ok || report.rank == 0 || report.waiting > 1 || seat == nil || r.State != RegisterMember || parent != seat.cfg.Group || !r.Committed.Members.Has(slot) {
		return ""
	}
	if leader := seat.rpcOf(slot); leader != m.From.RPC && leader != h.cfg.Self.RPC {
		return leader
	}
	return ""
}
