package degraded

import (
	"slices"
	"strings"
	"time"

	"rollcall/view"
)

// The kernel answers heartbeats and pings before a host's firewall sees them, so only a TCP connection shows that jobs
// can reach a node. Each node watches the members that follow it in its group, up to the third one that accepts its
// connections. A member is therefore watched by three nodes that are able to report. Two of them must accuse it (D2),
// so the third may have any fault of its own.
const (
	// ConnectTimeout is the time limit of a TCP probe. It ends before the next screen, and covers two retransmissions.
	ConnectTimeout = ScreenInterval - 500*time.Millisecond

	connectEvery = 6                // connectEvery is the number of screens between two probes of a healthy member.
	tcpWitnesses = 2                // tcpWitnesses is the number of nodes that must accuse a member.
	tcpWatchers  = tcpWitnesses + 1 // tcpWatchers is the number of nodes that watch a member.
	watchedMax   = 8                // watchedMax is the number of members that one node watches.
	tcpCheck     = "tcp"

	// tcpLossMax is the random loss of round trips that TCP overcomes. It makes fewer than 3% of the probes fail.
	tcpLossMax = 0.3
)

// watched is a member that this node probes with TCP connections.
type watched struct {
	peer     view.Identity
	failures int  // failures is the number of consecutive probes that have failed.
	accepted bool // accepted is true if the last probe succeeded.
	accused  bool
}

// probeTCP selects the watched members, and probes those that are due.
func (m *Machine) probeTCP() {
	r := &m.roster
	var next []watched
	for i, open := 1, 0; r.own != nil && m.config.Rails > 0 && i < len(r.own.Members) && open < tcpWatchers && len(next) < watchedMax; i++ {
		w := watched{peer: r.own.Members[(r.position+i)%len(r.own.Members)]}
		if slices.Contains(m.stale, w.peer.Slot) { // A host without a daemon refuses connections.
			continue
		}
		if old := m.watchedAs(w.peer); old != nil {
			w = *old
		}
		if w.failures == 0 {
			open++
		}
		if isDue := !w.accepted || m.screens%connectEvery == 0; isDue && m.contacts.admit(w.peer) {
			m.out.Connects = append(m.out.Connects, w.peer)
		}
		next = append(next, w)
	}
	m.watched = next
}

func (m *Machine) watchedAs(peer view.Identity) *watched {
	if i := slices.IndexFunc(m.watched, func(w watched) bool { return w.peer == peer }); i >= 0 {
		return &m.watched[i]
	}
	return nil
}

// noteConnections records the results of TCP probes. A member is accused once its probes have failed for longer than
// the grace period (D3). A fault of the network that explains the failures restarts that time.
func (m *Machine) noteConnections(results []Connection) {
	for _, c := range results {
		w := m.watchedAs(c.Peer)
		switch {
		case w == nil:
		case c.Accepted:
			*w = watched{peer: c.Peer, accepted: true}
		case m.isPathTooLossy(c.Peer):
			*w = watched{peer: c.Peer, failures: 1}
		default:
			w.accepted, w.failures = false, w.failures+1
			w.accused = w.accused || time.Duration(w.failures-2)*ScreenInterval >= m.grace()
		}
	}
}

// isPathTooLossy reports whether every rail to peer has suspected or known loss that can make a TCP probe fail.
func (m *Machine) isPathTooLossy(peer view.Identity) bool {
	self := m.roster.self
	stopsTCP := func(s Symptom) bool { return s.Code != CodeMTU && (s.Code != CodeLoss || s.Loss > tcpLossMax) }
	for rail := range m.config.Rails {
		isSuspected := func(t *trial) bool {
			c, _ := t.claim()
			return stopsTCP(c.Symptom) && (t.rail == rail && t.peer == peer || c.covers(rail, self, peer))
		}
		if !slices.ContainsFunc(m.trials, isSuspected) &&
			!slices.ContainsFunc(m.held, func(h *heldClaim) bool { return stopsTCP(h.Symptom) && h.covers(rail, self, peer) }) &&
			!slices.ContainsFunc(m.verdict.Findings, func(f Finding) bool { return stopsTCP(f.Symptom) && f.covers(rail, self, peer) }) {
			return false
		}
	}
	return true
}

// isNamedWithoutTCP reports whether a finding says that peer accepts no TCP connection.
func (m *Machine) isNamedWithoutTCP(peer view.Identity) bool {
	return m.verdict.find(hostFinding(peer.Name, tcpCheck)) != nil || m.isBlocker(peer.Name)
}

// updateAccused lists the members that this node accuses. A member that is already named stays accused until it accepts
// a connection, also if this node has only begun to watch it.
func (m *Machine) updateAccused() {
	var names []string
	for _, w := range m.watched {
		if w.accused || !w.accepted && m.isNamedWithoutTCP(w.peer) {
			names = append(names, w.peer.Name)
		}
	}
	m.report.changed = m.report.changed || !slices.Equal(names, m.accused)
	m.accused = names
	// Findings travel over TCP and through the leader, so this node may have missed some.
	m.isCutOff = len(names) > 0 && len(names) == len(m.watched) || slices.Contains(names, m.roster.leader())
}

// confirmedWithoutTCP returns the other nodes that enough reports or appeals accuse, sorted by name. Only a node of the
// same group can accuse a member.
func (m *Machine) confirmedWithoutTCP(from *inbox) (confirmed []view.Identity) {
	var accused []view.Identity
	for _, e := range from.entries {
		for _, name := range e.NoTCP {
			if peer, ok := m.roster.member(e.Group, name); ok && peer != m.roster.self {
				accused = append(accused, peer)
			}
		}
	}
	slices.SortFunc(accused, func(a, b view.Identity) int { return strings.Compare(a.Name, b.Name) })
	for _, same := range runs(accused, func(a, b view.Identity) bool { return a == b }) {
		if len(same) >= tcpWitnesses || m.isNamedWithoutTCP(same[0]) {
			confirmed = append(confirmed, same[0])
		}
	}
	return confirmed
}

// noTCP is the symptom of a member that accepts no TCP connection.
var noTCP = Symptom{Code: CodeNoTCP, Rail: NoRail, Check: tcpCheck, Detail: "other nodes cannot connect to the port of its daemon"}

func noTCPClaim(peer view.Identity) claim {
	return claim{Symptom: noTCP, Extent: extentHost, Node: peer.Name, Count: 1}
}
