package degraded

import (
	"slices"
	"strings"
	"time"

	"rollcall/view"
)

// The kernel answers heartbeats and pings before a host's firewall sees them, so only a TCP connection shows that jobs
// can reach a node. Each node watches the members that follow it in its group, up to the second one that accepts its
// connections. A member is therefore watched by two nodes that are able to report, and both must accuse it (D2).
const (
	// ConnectTimeout is the time limit of a TCP probe. It ends before the next screen, and covers two retransmissions.
	ConnectTimeout = screenInterval - 500*time.Millisecond

	connectEvery = 6 // connectEvery is the number of screens between two probes of a member that accepts them.
	tcpWitnesses = 2 // tcpWitnesses is the number of nodes that must accuse a member.
	watchedMax   = 8 // watchedMax is the number of members that one node watches.
	tcpCheck     = "tcp"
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
	for i, open := 1, 0; r.own != nil && m.config.Rails > 0 && i < len(r.own.Members) && open < tcpWitnesses && len(next) < watchedMax; i++ {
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
		if !w.accepted || m.screens%connectEvery == 0 {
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
// the grace period (D3), not counting the time in which its pings were lost too.
func (m *Machine) noteConnections(results []Connection) {
	for _, c := range results {
		w := m.watchedAs(c.Peer)
		switch {
		case w == nil:
		case c.Accepted:
			*w = watched{peer: c.Peer, accepted: true}
		case m.losesPings(c.Peer):
			w.accepted, w.failures = false, 1
		default:
			w.accepted, w.failures = false, w.failures+1
			w.accused = w.accused || time.Duration(w.failures-2)*screenInterval >= m.grace()
		}
	}
}

// losesPings reports whether this node suspects or knows of loss on every rail to peer.
func (m *Machine) losesPings(peer view.Identity) bool {
	for rail := range m.config.Rails {
		if m.needsTrial(rail, peer) && !m.isUnderWideFinding(rail, peer) {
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
	isCutOff := len(names) > 0 && len(names) == len(m.watched) || slices.Contains(names, m.roster.leader())
	m.out.Changed = m.out.Changed || isCutOff != m.isCutOff
	m.isCutOff = isCutOff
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
