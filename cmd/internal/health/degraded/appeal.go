package degraded

import (
	"cmp"
	"slices"
)

// Reports travel through the leader and the root, so no report can name one of them for accepting no TCP connection. A
// node that accuses either therefore also sends an appeal, which bypasses both. The appeal reaches every node that
// depends on the accused: its group and the root, or all nodes if the accused is in the root's group. Two rules apply:
//
//   - One appeal raises doubt. The root keeps the findings about the accused leader's group while it has no summary of
//     that group, and a node that depends on the accused trusts its verdict only while the root repeats it.
//   - Two appeals name the accused, and one keeps it named. The root puts the finding into the verdict, and clears no
//     finding about the group. The nodes that the verdict no longer reaches add the finding themselves. They need the
//     appeal of another node for that, because only an appeal that has arrived shows that its author can connect.

// appealRelays is the number of nodes that are asked to pass an appeal to the root.
const appealRelays = 3

// doubtsMax is the number of screens in which the root may refute an appeal before the findings become unknown.
const doubtsMax = 1

// appealState is what a node knows about leaders that accept no TCP connection.
type appealState struct {
	appealed       []string // appealed names the members that this node's appeal accuses.
	appealSchedule schedule
	appeals        inbox     // appeals contains the last appeal of each node.
	blockers       []Finding // blockers contains the findings that appeals support about this node's leader and root.
	doubts         int       // doubts counts the consecutive screens in which an appeal stood against an old verdict.
}

// sendAppeal sends this node's appeal. An accusation continues after the accused has lost its role, so that the finding
// outlasts the change (D4). A node that probes tcpWatchers members and reaches none begins no appeal (D6).
func (m *Machine) sendAppeal() {
	r := &m.roster
	mayBegin := len(m.watched) < tcpWatchers || slices.ContainsFunc(m.watched, func(w watched) bool { return w.accepted })
	names := slices.DeleteFunc(slices.Clone(m.accused), func(name string) bool {
		return !slices.Contains(m.appealed, name) && !(mayBegin && m.dependsOn(name))
	})
	m.appealSchedule.changed = m.appealSchedule.changed || !slices.Equal(names, m.appealed)
	m.appealed = names
	if r.own == nil || !m.isDue(&m.appealSchedule, len(names) == 0, changeGap) {
		return
	}
	msg := m.newMessage(Message{Kind: kindAppeal, NoTCP: names})
	for _, member := range r.own.Members {
		m.send(member, msg)
	}
	if r.Root != "" {
		// Without its leader, this node cannot look up an address in another group. It knows those that it screens.
		relayed, relays := *msg, r.farPeers()
		if relayed.RelayTo = r.Root; len(relays) == 0 {
			relays = r.own.Members
		}
		for _, via := range sample(&m.random, slices.Clone(relays), appealRelays) {
			m.send(via, &relayed)
		}
	}
}

// receiveAppeal stores an appeal or passes it on. The leaders spread an appeal from the root's group among themselves,
// because the root may be unable to.
func (m *Machine) receiveAppeal(msg *Message) {
	r := &m.roster
	_, isForAll := r.member(msg.Group, r.Root)
	if msg.RelayTo != "" {
		if m.forward(r.Root, msg); isForAll && r.leader() != r.Root {
			m.forward(r.leader(), msg)
		}
		return
	}
	if !m.storeAppeal(msg) {
		return
	}
	if isForAll && r.isLeader() && msg.Group != r.self.Group {
		for _, member := range r.own.Members {
			m.send(member, msg)
		}
		for _, g := range r.farGroups() {
			if leader, ok := r.member(g.Number, g.Leader); ok && g.Number != msg.Group {
				m.send(leader, msg)
			}
		}
	}
}

// storeAppeal stores an appeal, and reports whether it is new. After a withdrawal, the previous accusations last for
// takeoverDelay, because the repaired node must first receive the reports and summaries that it has missed.
func (m *Machine) storeAppeal(msg *Message) bool {
	entry, isPrevious := received{msg, m.now}, func(old received) bool { return old.From == msg.From }
	if i := slices.IndexFunc(m.appeals.entries, isPrevious); i >= 0 && len(msg.NoTCP) == 0 {
		old, kept := m.appeals.entries[i], *msg
		kept.NoTCP = old.NoTCP
		if entry = (received{&kept, m.now.Add(takeoverDelay - messageLife)}); old.at.Before(entry.at) {
			entry.at = old.at
		}
		m.report.changed = m.report.changed || m.hasClaims()
		m.summarySchedule.changed = m.summarySchedule.changed || len(m.summary.Claims) > 0
	}
	m.summaries.changed = true
	return m.appeals.put(entry, isPrevious)
}

// dependsOn reports whether the findings reach this node through the named other node.
func (m *Machine) dependsOn(name string) bool {
	return name != m.config.Self && (name == m.roster.leader() || name == m.roster.Root)
}

// isAccusedByOthers reports whether the appeal of another node accuses the named node.
func (m *Machine) isAccusedByOthers(name string) bool {
	return slices.ContainsFunc(m.appeals.entries, func(e received) bool { return e.From != m.config.Self && slices.Contains(e.NoTCP, name) })
}

// countDoubts runs with each screen. The root repeats even an empty verdict while it holds an appeal, which refutes a
// wrong one.
func (m *Machine) countDoubts() {
	isOld := m.now.Sub(m.heard.at) > refreshGap+repeatAfter
	if m.doubts++; !isOld || !m.isAccusedByOthers(m.roster.leader()) && !m.isAccusedByOthers(m.roster.Root) {
		m.doubts = 0
	}
}

// isBlocker reports whether this node has named its leader or root on the evidence of appeals.
func (m *Machine) isBlocker(name string) bool {
	return slices.ContainsFunc(m.blockers, func(f Finding) bool { return f.Degrades(name) })
}

// updateBlockers names this node's leader and root if enough appeals accuse them. The node keeps its last verdict
// meanwhile, because nothing shows that a fault has ended. Afterwards it asks for the current verdict.
func (m *Machine) updateBlockers() {
	if !m.appeals.changed {
		return
	}
	old := Verdict{Findings: m.blockers}
	var next []Finding
	for _, peer := range m.confirmedWithoutTCP(&m.appeals) {
		if !m.dependsOn(peer.Name) || !m.isAccusedByOthers(peer.Name) {
			continue
		}
		f := Finding{Symptom: noTCP, Scope: ScopeNode, Nodes: []string{peer.Name}, BlocksReports: true, Reporters: 1, Since: m.now.UTC()}
		next = append(next, *cmp.Or(old.find(f), &f))
	}
	if len(next) == 0 && len(m.blockers) > 0 {
		m.forgetVerdict()
	}
	m.out.Changed = m.out.Changed || !isIdentical(&old, &Verdict{Findings: next})
	m.blockers, m.appeals.changed = next, false
}

// with returns a copy of v that also contains the given blockers. They may have been named before they led.
func (v Verdict) with(blockers []Finding) Verdict {
	for _, f := range blockers {
		v.Findings = slices.Clone(v.Findings)
		if i, ok := slices.BinarySearchFunc(v.Findings, f, Compare); ok {
			v.Findings[i].BlocksReports = true
		} else if len(v.Findings) < FindingsMax {
			v.Findings = slices.Insert(v.Findings, i, f)
		} else {
			v.Omitted++
		}
	}
	return v
}

// appealSummary returns the claims that the root derives from the appeals.
func (m *Machine) appealSummary() *Message {
	var summary Message
	for _, peer := range m.confirmedWithoutTCP(&m.appeals) {
		summary.Claims = append(summary.Claims, noTCPClaim(peer))
	}
	return &summary
}

// Demoted returns the degraded nodes that should rank last for leadership. It omits a node that leads without TCP. The
// root would move that node's seat, and the node would miss the change, which costs its group the valid view.
func (m *Machine) Demoted() (names []string) {
	for _, f := range m.verdict.Findings {
		if f.Scope == ScopeNode && !(f.Code == CodeNoTCP && m.roster.leads(f.Nodes[0])) {
			names = append(names, f.Nodes[0])
		}
	}
	return slices.Compact(names)
}
