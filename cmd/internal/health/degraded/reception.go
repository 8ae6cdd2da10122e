package degraded

import (
	"slices"

	"rollcall/view"
)

// A leader or root that accepts no TCP connection cannot learn of its own finding, and must not take the missing
// reports for repairs (D4). Silence alone proves nothing, because a healthy peer need not probe. The node therefore
// sends hellos to peers that answer pings, because their releases also answer hellos. If still nothing arrives, it
// keeps all that it has received, shows the findings as unknown, and sends no verdict. It names no fault, because it
// has no witness (D2).
const (
	quietMax      = connectEvery + 1 // quietMax is the number of screens after which a watcher's probe is overdue.
	unansweredMax = 3                // unansweredMax is the number of hellos that may stay unanswered.
)

// reception is what a leader or the root knows about whether messages can reach it.
type reception struct {
	quiet      int             // quiet is the number of screens since the last connection or message.
	hellos     int             // hellos is the number of consecutive screens since then in which a hello was due.
	asked      []view.Identity // asked lists the peers that have had their turn to receive a hello.
	lastScreen []probe         // lastScreen contains the pings of the last complete screen.
}

func (r *reception) isLost() bool { return r.hellos > unansweredMax }

// noteReception ends the test if a connection or message has arrived, or if this node does not lead.
func (m *Machine) noteReception(in *Input) {
	if in.Message != nil || in.Accepted != m.port.accepted || !m.roster.isLeader() && !m.roster.isRoot() {
		m.reception = reception{lastScreen: m.reception.lastScreen}
	}
}

// testReception runs with each screen. A node that is alone in its group expects no probe, so it sends hellos only if
// it has named a fault or knows no verdict (D5).
func (m *Machine) testReception() {
	r := &m.reception
	r.quiet++
	isOverdue := r.quiet > quietMax && m.config.Rails > 0 && (len(m.watched) > 0 || len(m.decided.Findings) > 0 || !m.hasVerdict())
	if !isOverdue || !m.sendTestHello() {
		r.hellos, r.asked = 0, nil
	} else if r.hellos++; r.isLost() {
		// After the repair, each author has time for one repetition.
		until := m.now.Add(ScreenInterval + refreshGap + takeoverDelay)
		m.reports.keepUntil(until)
		m.summaries.keepUntil(until)
		m.appeals.keepUntil(until)
		if !m.roster.isRoot() {
			m.dropFabricClaims()
			if m.summarySchedule.sent.IsZero() {
				// A new leader has no reports to keep. Its members repeat them when the appeal is withdrawn.
				m.summarySchedule.notBefore = m.now.Add(ScreenInterval + blockedLinger)
			}
		} else if !m.hasJudged {
			m.nextJudgment = until // A new root has no summaries to keep, so it must wait for their repetition.
		}
	}
}

// sendTestHello sends a hello if one is due, and reports whether there is a peer to ask. Any one peer may be unable to
// answer, so the peers take turns. Members come first, because this node knows whether their daemons run.
func (m *Machine) sendTestHello() bool {
	r, peers := &m.reception, m.answeringPeers()
	isNew := func(p view.Identity) bool { return !slices.Contains(r.asked, p) }
	if !slices.ContainsFunc(peers, isNew) {
		r.asked = nil
	}
	to, ok := m.pick(peers, func(p view.Identity) bool { return isNew(p) && p.Group == m.roster.self.Group && !m.isCutOff })
	if !ok {
		to, ok = m.pick(peers, isNew)
	}
	if ok && (!m.isCutOff || r.hellos%connectEvery == 0) { // A node that reaches no member tries less often (D6).
		r.asked = append(r.asked, to)
		m.send(to, m.newMessage(Message{Kind: kindHello}))
	}
	return ok
}

// dropFabricClaims removes the claims that support a finding about the whole network from the kept reports. The leader
// still sends its summary, so they would keep that finding after the repair. The other groups still test the fabric.
func (m *Machine) dropFabricClaims() {
	isAboutFabric := func(c claim) bool {
		return c.Extent != extentHost && c.Extent != extentPeer && m.verdict.find(Finding{Symptom: c.Symptom, Scope: ScopeCluster}) != nil
	}
	for i, e := range m.reports.entries {
		kept := *e.Message
		kept.Claims = slices.DeleteFunc(slices.Clone(e.Claims), isAboutFabric)
		m.reports.entries[i].Message = &kept
	}
}

// answeringPeers returns the peers that answered the last screen, except those whose daemons are known not to run.
func (m *Machine) answeringPeers() (peers []view.Identity) {
	for _, p := range m.reception.lastScreen {
		isStale := p.peer.Group == m.roster.self.Group && slices.Contains(m.stale, p.peer.Slot)
		if p.outcome == Answered && !isStale && m.roster.contains(*p.peer) {
			peers = append(peers, *p.peer)
		}
	}
	return peers
}
