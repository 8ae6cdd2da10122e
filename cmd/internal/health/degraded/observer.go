package degraded

import (
	"slices"
	"time"

	"rollcall/view"
)

const (
	trialsMax     = 6  // trialsMax is the number of trials that run simultaneously.
	suspicionsMax = 8  // suspicionsMax is the number of trials that wait for their start.
	heldMax       = 16 // heldMax is the number of claims about the network that one node holds.
	sentinels     = 4  // sentinels is the number of members per group, besides the leader, that confirm a wide finding.

	renewalTicks = 2 * windowTicks  // renewalTicks is the evidence that renews a claim.
	renewAfter   = 25 * time.Second // renewAfter is the age at which a claim is tested again.
	claimLife    = 45 * time.Second // claimLife is the age at which a claim is withdrawn.
	tickGapMax   = time.Second      // tickGapMax is the longest time in which a trial may observe nothing.
)

// suspicion is a reason for a trial.
type suspicion struct {
	rail     int
	peer     view.Identity
	expected float64    // expected is an estimate of the loss rate, or 0.
	asked    bool       // asked is true if the peer already tests the same path.
	renews   *heldClaim // renews is the claim that the trial tests again, or nil.
}

// heldClaim is a claim of this node about the network.
type heldClaim struct {
	claim
	peer      view.Identity // peer is the suspect of the last trial.
	confirmed time.Time
	isKept    bool // isKept is true if the node has been without a view since it last confirmed the claim.
}

// isSentinel reports whether this node keeps testing under a wide finding. All other nodes stop, so that a fault of the
// whole fabric causes no storm.
func (m *Machine) isSentinel() bool { return m.roster.position < sentinels || m.roster.isLeader() }

// isUnderWideFinding reports whether a wide finding covers the path to peer.
func (m *Machine) isUnderWideFinding(rail int, peer view.Identity) bool {
	return slices.ContainsFunc(m.verdict.Findings, func(f Finding) bool { return f.isWide() && f.covers(rail, m.roster.self, peer) })
}

// isLeftToSentinels reports whether this node must neither start nor continue a trial of the path to peer.
func (m *Machine) isLeftToSentinels(rail int, peer view.Identity) bool {
	return !m.isSentinel() && m.isUnderWideFinding(rail, peer)
}

// isBlamed reports whether a finding blames peer or its group, without blaming this node or its group.
func (m *Machine) isBlamed(rail int, peer view.Identity) bool {
	return slices.ContainsFunc(m.verdict.Findings, func(f Finding) bool {
		return f.Rail == rail && (f.Degrades(peer.Name) || f.isWide() && peer.Group != m.roster.self.Group && slices.Contains(f.Groups, peer.Group))
	})
}

// needsTrial reports whether loss on the path to peer would be news.
func (m *Machine) needsTrial(rail int, peer view.Identity) bool {
	self := m.roster.self
	if rail >= m.config.Rails || peer.Name == self.Name || m.roster.own == nil || !m.roster.contains(peer) {
		return false
	}
	if m.isLeftToSentinels(rail, peer) {
		return false
	}
	return !slices.ContainsFunc(m.verdict.Findings, func(f Finding) bool { return f.Rail == rail && f.Degrades(peer.Name) }) &&
		!slices.ContainsFunc(m.held, func(h *heldClaim) bool { return h.covers(rail, self, peer) }) &&
		!slices.ContainsFunc(m.trials, func(t *trial) bool {
			if t.ended || t.rail != rail {
				return false
			}
			c, ok := t.claim()
			return t.peer == peer || ok && c.covers(rail, self, peer)
		})
}

// suspect queues a trial.
func (m *Machine) suspect(s suspicion) {
	if len(m.suspicions) < suspicionsMax && !slices.Contains(m.suspicions, s) {
		m.suspicions = append(m.suspicions, s)
	}
}

// startTrials starts the queued trials that are still needed. A trial waits while another on its rail is in its first
// window, because that one may turn out to cover it.
func (m *Machine) startTrials() {
	m.trials = slices.DeleteFunc(m.trials, func(t *trial) bool { return t.ended })
	m.suspicions = slices.DeleteFunc(m.suspicions, func(s suspicion) bool {
		if len(m.trials) >= trialsMax || slices.ContainsFunc(m.trials, func(t *trial) bool { return t.rail == s.rail && t.ticks() < windowTicks }) {
			return false
		}
		if s.renews != nil && m.roster.contains(s.peer) || m.needsTrial(s.rail, s.peer) {
			m.trials = append(m.trials, m.newTrial(s))
		}
		return true
	})
}

func (m *Machine) newTrial(s suspicion) *trial {
	r := &m.roster
	t := &trial{suspicion: s, self: r.self, lastSent: m.now}
	usable := func(from []view.Identity, except func(view.Identity) bool) []view.Identity {
		return m.contacts.preferKnown(slices.DeleteFunc(slices.Clone(from), func(p view.Identity) bool {
			return p == r.self || p == s.peer || m.isBlamed(s.rail, p) || except != nil && except(p)
		}), controls)
	}
	t.cells[cellSuspect].peers = []view.Identity{s.peer}
	t.cells[cellNear].peers = slices.Clone(sample(&m.random, usable(r.own.Members, nil), controls))
	if s.peer.Group != r.self.Group {
		t.cells[cellNeighbors].peers = m.neighborsOf(s)
		others := usable(r.farPeers(), func(p view.Identity) bool { return p.Group == s.peer.Group })
		t.cells[cellFar].peers = m.fromSeveralGroups(others)
	} else if len(t.cells[cellNear].peers) == 0 {
		t.cells[cellNear].peers = m.fromSeveralGroups(usable(r.farPeers(), nil))
	}
	return t
}

// fromSeveralGroups picks controls from as many groups as possible, so that one further lossy group cannot make their
// whole cell lossy. It reorders list.
func (m *Machine) fromSeveralGroups(list []view.Identity) []view.Identity {
	var first, rest []view.Identity
	for _, p := range sample(&m.random, list, len(list)) {
		if slices.ContainsFunc(first, func(o view.Identity) bool { return o.Group == p.Group }) {
			rest = append(rest, p)
		} else {
			first = append(first, p)
		}
	}
	return slices.Clone(append(first, rest...)[:min(len(list), controls)])
}

// neighborsOf returns controls in the group of a far suspect. It prefers the peers that this node screens anyway.
func (m *Machine) neighborsOf(s suspicion) []view.Identity {
	usable := slices.DeleteFunc(m.roster.favoritesIn(s.peer.Group, farMax), func(p view.Identity) bool {
		return p == s.peer || m.verdict.find(Finding{Symptom: Symptom{Rail: s.rail}, Scope: ScopeNode, Nodes: []string{p.Name}}) != nil
	})
	usable = m.contacts.preferKnown(usable, controls)
	return usable[:min(len(usable), controls)]
}

// tickTrials sends the next batch of each trial. A trial that has missed a part of its time cannot show that the loss
// was steady, so it ends.
func (m *Machine) tickTrials() {
	for _, t := range m.trials {
		probes := t.nextProbes()
		if m.now.Sub(t.lastSent) > tickGapMax || len(m.out.Pings)+len(probes) > BatchMax {
			t.ended = true
			continue
		}
		t.lastSent = m.now
		m.transmit(t, probes)
	}
}

// trialTicks returns the evidence that a new claim needs. Any stall that is shorter than the grace period leaves one
// whole window without loss before or after it.
func (m *Machine) trialTicks() int {
	return int((m.grace()+tickInterval-1)/tickInterval) + 2*windowTicks
}

// evaluateTrial acts on the evidence that t has so far.
func (m *Machine) evaluateTrial(t *trial) {
	if t.isRefuted() && t.renews != nil && t.renews.isKept { // The fault may have been repaired long ago.
		m.held = slices.DeleteFunc(m.held, func(h *heldClaim) bool { return h == t.renews })
		m.report.changed = true
	}
	if t.isRefuted() || m.isLeftToSentinels(t.rail, t.peer) {
		t.ended = true
		return
	}
	if !t.asked && t.renews == nil && t.cells[cellSuspect].total.lost > compareAfter {
		t.asked = true
		m.send(t.peer, m.newMessage(Message{Kind: kindAsk, Rail: t.rail}))
	}
	// Loss that has spread during the grace period must have a trial of its own before t ends. See hasSpread.
	if control := t.settledControl(); control != nil && t.ticks() == m.trialTicks()-2*windowTicks {
		m.suspect(suspicion{rail: t.rail, peer: *control, expected: t.loss()})
	}
	complete := t.ticks() >= m.trialTicks()
	if !complete && (t.renews == nil || t.ticks() < renewalTicks) {
		return
	}
	if slices.ContainsFunc(m.trials, func(other *trial) bool { return hasSpread(t, other) }) {
		return // The wider loss may be only a burst, so t waits for the outcome of the other trial.
	}
	c, ok := t.claim()
	if ok && (complete || compareSubjects(c, t.renews.claim) == 0) {
		m.hold(c, t.peer)
		for _, narrower := range m.trials {
			narrower.ended = narrower.ended || hasSpread(narrower, t)
		}
		complete = true
	}
	t.ended = complete || !ok && t.isUndecidable() // A renewal must leave time for another attempt.
}

// hasSpread reports whether the loss that t tests now reaches further than t can see. A trial stops pinging its clean
// controls, so only another trial can show that they have begun to lose pings too.
func hasSpread(t, other *trial) bool {
	c, ok := t.claim()
	if !ok || t.settledControl() == nil || other.ended || c.covers(other.rail, t.self, other.peer) {
		return false
	}
	wider, ok := other.claim()
	return ok && wider.covers(t.rail, t.self, t.peer) && wider.Loss >= c.Loss/similarRatio
}

// hold adds or renews a claim.
func (m *Machine) hold(c claim, peer view.Identity) {
	h := heldClaim{claim: c, peer: peer, confirmed: m.now}
	if i := slices.IndexFunc(m.held, func(h *heldClaim) bool { return compareSubjects(h.claim, c) == 0 }); i >= 0 {
		*m.held[i] = h
	} else if len(m.held) < heldMax {
		m.held = append(m.held, &h)
		m.report.changed = true
	}
}

// reviewClaims withdraws the claims that were not confirmed in time, and tests the claims that are getting old.
func (m *Machine) reviewClaims() {
	if m.roster.own == nil { // A node without a view cannot test its claims, so they stay due until it has one again.
		for _, h := range m.held {
			h.confirmed, h.isKept = m.now.Add(-renewAfter), true
		}
	}
	before := len(m.held)
	m.held = slices.DeleteFunc(m.held, func(h *heldClaim) bool { return m.now.Sub(h.confirmed) >= claimLife || h.Rail >= m.config.Rails })
	m.report.changed = m.report.changed || len(m.held) != before
	// After a restart, the leader may still have the previous daemon's claims, which expire like any other.
	if m.inheritsReport && m.now.Sub(m.started) >= claimLife {
		m.inheritsReport, m.report.changed = false, m.report.changed || len(m.verdict.Findings) > 0
	}
	for _, h := range m.held {
		running := slices.ContainsFunc(m.trials, func(t *trial) bool { return t.renews == h })
		queued := slices.ContainsFunc(m.suspicions, func(s suspicion) bool { return s.renews == h })
		if m.now.Sub(h.confirmed) < renewAfter || running || queued {
			continue
		}
		if peer, ok := m.renewalPeer(h); ok && !m.isLeftToSentinels(h.Rail, peer) {
			m.suspect(suspicion{rail: h.Rail, peer: peer, expected: h.Loss, renews: h})
		}
	}
}

// renewalPeer returns the suspect with which to test a claim again. If the last one is gone, another peer within the
// claim's extent replaces it.
func (m *Machine) renewalPeer(h *heldClaim) (view.Identity, bool) {
	r := &m.roster
	if r.own == nil {
		return view.Identity{}, false
	}
	if peer, ok := r.member(h.peer.Group, h.peer.Name); ok {
		return peer, true
	}
	return m.pick(slices.Concat(r.own.Members, r.farPeers()), func(p view.Identity) bool { return h.covers(h.Rail, r.self, p) })
}

// pick returns a random node of list, other than this node, that satisfies ok.
func (m *Machine) pick(list []view.Identity, ok func(view.Identity) bool) (view.Identity, bool) {
	start := m.random.below(len(list))
	for i := range list {
		if p := list[(start+i)%len(list)]; p != m.roster.self && ok(p) {
			return p, true
		}
	}
	return view.Identity{}, false
}

// ownClaims returns all claims of this node.
func (m *Machine) ownClaims() []claim {
	claims := slices.Clone(m.host)
	for _, h := range m.held {
		claims = append(claims, h.claim)
	}
	return claims
}

// hasClaims reports whether this node's report is not empty.
func (m *Machine) hasClaims() bool { return len(m.held)+len(m.host)+len(m.accused) > 0 }
