package policy

import (
	"slices"
	"time"
)

// peerState is a peer's knowledge of the ledger. It stays empty in the other roles.
type peerState struct {
	syncing  bool          // syncing is true while a Sync is in progress.
	syncedAt time.Duration // syncedAt is the ReadAt of the last snapshot.
	hasRead  bool          // hasRead is true once there was a snapshot.
	ended    bool          // ended is Ledger.Ended.

	stopped     []int         // stopped lists, in ascending order, the nodes that have ended the current plan.
	requestedAt time.Duration // requestedAt is when the peer first saw such a node, or never.
	acked       bool          // acked is true once the peer has asked to add its own node to stopped.
	proposal    *Plan         // proposal waits for the next Sync.
	next        *Ledger       // next is a snapshot with a newer plan than the current one, or nil.
}

// reset forgets everything about the previous plan.
func (p *peerState) reset() {
	p.stopped, p.requestedAt, p.acked, p.proposal, p.next = nil, never, false, nil, nil
}

func (p *peerState) hasStopped(i int) bool {
	_, found := slices.BinarySearch(p.stopped, i)
	return found
}

func (m *Machine) applyLedger(l *Ledger) {
	p := &m.peers
	p.syncing, p.hasRead, p.syncedAt, p.ended = false, true, l.ReadAt, l.Ended
	for _, i := range l.Unfenced {
		m.nodes[i].unfenced = true
	}
	if l.Plan != nil && l.Plan.Restarts > m.plan.Restarts {
		p.next = l
		return
	}
	m.noteStopped(l.Stopped)
}

func (m *Machine) noteStopped(nodes []int) {
	if m.peers.stopped = slices.Sorted(slices.Values(nodes)); len(nodes) > 0 {
		m.peers.requestedAt = min(m.peers.requestedAt, m.now)
	}
}

// isLedgerCurrent reports whether the ledger was read after the last outage. A peer that was cut off could otherwise
// start a plan that the other peers have replaced.
func (m *Machine) isLedgerCurrent() bool {
	isExcused := m.anyNeeded(func(n *node) bool { return n.isExcused() })
	return m.Role != Peer || m.peers.hasRead && m.peers.syncedAt >= m.since && (m.peers.syncedAt >= m.disturbedAt || isExcused)
}

// standBy runs on a spare node. The spare takes part in a restart when another peer has stopped, or when no peer is
// left that could do so.
func (m *Machine) standBy() {
	switch p := &m.peers; {
	case p.next != nil || len(p.stopped) > 0:
		m.enter(stopped)
	case p.ended:
		m.out.Exit = ExitUnused
	case m.isWatching() && !m.anyNeeded(func(n *node) bool { return !m.isFenced(n) }):
		m.enter(stopped)
	}
}

// isFenced reports whether a node's processes have ended even if its peer could not say so.
func (m *Machine) isFenced(n *node) bool {
	return n.rebooted || m.valid && !n.unfenced && n.loss != "" && !n.present && m.reached(n.absentSince+m.Fence())
}

// proposePlan follows the next plan if the ledger has one. Otherwise it proposes one as soon as that is safe. Peers
// may propose different plans, but the ledger stores only the first.
func (m *Machine) proposePlan() {
	p := &m.peers
	p.proposal = nil
	switch {
	case p.next != nil:
		next := p.next
		m.follow(*next.Plan)
		m.noteStopped(next.Stopped)
	case p.ended:
		m.giveUp("its command has already finished on another node")
	case m.isOverdue():
		m.giveUp("its wrappers did not agree in time; check that each node runs one, and that all share the job directory")
	case m.valid && p.hasStopped(m.Self) && m.isEveryNodeDecided():
		if next := m.choosePlan(); m.isSafeToStart(next) {
			p.proposal = &next
		}
	}
}

// isSafeToStart reports whether every node of the current plan has stopped or is fenced, and whether every node of the
// next plan has a peer that waits for it.
func (m *Machine) isSafeToStart(next Plan) bool {
	p := &m.peers
	// A fenced node may have returned a moment ago. It must then have found the request to stop in the ledger.
	isRequestOld := m.reached(p.requestedAt + m.skew())
	for _, i := range m.plan.Nodes {
		if !p.hasStopped(i) && !(isRequestOld && m.isFenced(&m.nodes[i])) {
			return false
		}
	}
	return !slices.ContainsFunc(next.Nodes, func(i int) bool { return !p.hasStopped(i) })
}

// syncLedger requests a Sync if one is due. A peer whose command runs reads the ledger only after an outage, because
// no other peer stops without one.
func (m *Machine) syncLedger() {
	p := &m.peers
	if m.Role != Peer || p.syncing {
		return
	}
	period := 50*time.Millisecond + time.Duration(len(m.nodes))*time.Millisecond
	isCalm := m.now > m.disturbedAt+m.Fence()
	switch {
	case !p.hasRead, m.phase == stopped && !p.acked, m.phase == starting && p.syncedAt < m.since:
		period = 0
	case m.phase == running && isCalm:
		return
	case m.phase == running || m.phase == spare:
		period = max(period, m.Recheck()/2)
	}
	if m.reached(p.syncedAt + period) {
		p.syncing, p.acked = true, m.phase == stopped
		m.out.Sync = &Sync{Stopped: p.acked, Restarts: m.plan.Restarts, Proposal: p.proposal}
	}
}
