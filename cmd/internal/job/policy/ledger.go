package policy

import "time"

// ledgerState is a wrapper's knowledge of the ledger. It stays empty in the role Rank.
type ledgerState struct {
	pending  *Sync         // pending is the request that is in progress, or nil.
	asker    membership    // asker is the local node's membership at the time of that request.
	last     Sync          // last is the last request that was answered.
	syncedAt time.Duration // syncedAt is the time of that request.
	// joinDeadline is when the first peer checks that all peers have joined. It is never in all other cases.
	joinDeadline time.Duration
	ended        bool          // ended is Ledger.Ended.
	gone         bool          // gone is Ledger.Gone.
	poll         int           // poll is the highest Ledger.Poll.
	shortfall    time.Duration // shortfall is Ledger.Shortfall of the last answer.

	isPolled    bool          // isPolled is true if the last answer about the current plan was not Unpolled.
	stopping    bool          // stopping is true if a wrapper has asked to end the current plan.
	requestedAt time.Duration // requestedAt is when this wrapper first saw that request, or never.
	proposal    *Plan         // proposal waits for the next Sync.
	next        *Plan         // next is a newer plan than the current one, or nil.
}

// records is what the ledger says about one node. The fields correspond to the lists of Ledger.
type records struct {
	stopped, permitted, unguarded, unfenced, missing, ready bool
	guardIncarnation                                        uint64 // guardIncarnation is from Ledger.Incarnations, or 0.
}

func (l *ledgerState) hasAnswered() bool { return l.syncedAt != -never }

// reset forgets everything about the previous plan.
func (l *ledgerState) reset() {
	l.isPolled, l.stopping, l.requestedAt, l.proposal, l.next = false, false, never, nil, nil
}

func (m *Machine) applyLedger(snapshot *Ledger) {
	l := &m.ledger
	if !snapshot.Unasked {
		l.last, l.pending, l.syncedAt, l.shortfall = *l.pending, nil, snapshot.ReadAt, snapshot.Shortfall
		if l.last.Confirm {
			m.confirmation.requests++
		}
	}
	if l.gone = snapshot.Gone; l.gone {
		return
	}
	l.ended, l.poll = l.ended || snapshot.Ended, max(l.poll, snapshot.Poll)
	newest := 0
	if snapshot.Plan != nil {
		newest = snapshot.Plan.Restarts
	}
	switch {
	case newest < m.plan.Restarts: // An unasked snapshot has overtaken this one.
	case newest > m.plan.Restarts:
		l.next = snapshot.Plan
	case snapshot.Stopping:
		l.stopping, l.requestedAt = true, min(l.requestedAt, m.now)
	case !snapshot.Unasked && l.last.Restarts == newest:
		if l.isPolled = !snapshot.Unpolled; l.shortfall < m.Term() {
			m.renewPermission()
		}
	}
	if m.Role != Guard {
		m.applyRecords(snapshot)
	} else if outer := &m.nodes[m.Outer]; !snapshot.Unasked {
		outer.excusedUntil = max(outer.excusedUntil, l.syncedAt+m.Term())
	}
}

// renewPermission runs if the ledger has shown the current plan as running. A late answer can grant less than the last
// one did. The last permit then stays in force, as if that answer had been lost.
func (m *Machine) renewPermission() {
	if m.permission.vouched = m.ledger.asker; m.ledger.last.Permit {
		m.permission.permitEnd = max(m.permission.permitEnd, m.ledger.syncedAt+m.Term()-m.ledger.shortfall)
	}
}

func (m *Machine) applyRecords(snapshot *Ledger) {
	for i := range m.nodes {
		m.nodes[i].records = records{}
	}
	for i, incarnation := range snapshot.Incarnations {
		m.nodes[i].guardIncarnation = incarnation
	}
	for _, i := range snapshot.Stopped {
		m.nodes[i].stopped = true
	}
	for _, i := range snapshot.Permitted {
		m.nodes[i].permitted = true
	}
	for _, i := range snapshot.Ready {
		m.nodes[i].ready = true
	}
	for _, i := range snapshot.Unguarded {
		m.nodes[i].unguarded = true
	}
	for _, i := range snapshot.Unfenced {
		m.nodes[i].unfenced = true
	}
	for _, i := range snapshot.Missing {
		// The peer on a node that has been alive may use a directory of its own, from which it always gets a permit.
		n := &m.nodes[i]
		n.missing, n.unfenced = true, n.incarnation != 0
	}
	if m.ledger.syncedAt >= m.ledger.joinDeadline {
		m.reportMissingPeers()
	}
}

// reportMissingPeers warns once about the live nodes whose peers have not joined.
func (m *Machine) reportMissingPeers() {
	m.ledger.joinDeadline = never
	var missing []int
	for i := range m.nodes {
		if m.nodes[i].missing && m.nodes[i].present {
			missing = append(missing, i)
		}
	}
	if missing != nil {
		m.logf("warning: the job cannot restart, because no wrapper on %s has joined the job directory within %v; "+
			"run one on each node, and set --job-dir to a new directory on a shared file system", m.fold(missing), joinTime)
	}
}

// isLauncherGone reports whether a guard's launcher has exited on a host that still runs. If the host may have failed,
// the guard waits until it is lost, because the scheduler must then requeue the job. A lost or awaited host counts as failed
// until it is in a view again.
func (m *Machine) isLauncherGone() bool {
	outer := &m.nodes[m.Outer]
	return m.ledger.gone && !m.isInDoubt(outer) && (outer.present || !isLost(outer) && !outer.isAwaited)
}

// syncLedger requests a Sync if one is due.
func (m *Machine) syncLedger() {
	l := &m.ledger
	if m.Role == Rank || l.pending != nil {
		return
	}
	s := Sync{Restarts: m.plan.Restarts, Stopping: m.phase == stopping || m.phase == stopped, Stopped: m.phase == stopped}
	// A wrapper records the stop before it ends a healthy command, so that no peer takes the result for a failure.
	s.Ready, s.Stopping = m.avoidance.isReady, s.Stopping || m.avoidance.isAgreed
	s.Confirm = m.confirmation.isWanted && !s.Stopping
	// A wrapper keeps its permit until the ledger has vouched for its new membership.
	s.Permit = m.Role != Launcher && m.isWatching() && !m.isVouched() && (!m.valid || l.last.Permit)
	if s.Proposal, s.Poll = l.proposal, l.poll; m.Role == Guard {
		s.Incarnation = m.nodes[m.Self].incarnation
	}
	if !m.reached(m.nextSync(s)) {
		return
	}
	if !s.Permit {
		m.permission.permitEnd = -never
	}
	if l.pending, m.out.Sync = &s, &s; m.isWatching() {
		l.asker = m.membership()
	}
}

// nextSync returns the time at which s is due, or never. A wrapper whose command runs uses the ledger only during and
// after an outage, or while it is ready to avoid a degraded node, because no other wrapper stops otherwise. A
// launcher also uses it to renew its mandate, which must not have expired when an outage begins.
func (m *Machine) nextSync(s Sync) time.Duration {
	l := &m.ledger
	period := 50*time.Millisecond + time.Duration(len(m.nodes))*time.Millisecond
	switch {
	case s.Poll != l.last.Poll:
		return m.now
	case s.Permit && !l.last.Permit && !s.Stopping:
		return m.renewalTime()
	case s != l.last, m.Role == Guard && !l.hasAnswered(), l.syncedAt < m.since && m.phase == starting:
		return m.now
	case s.Confirm:
		return l.syncedAt + pollTime
	case m.Role != Launcher && m.valid && !s.Stopping && m.membership() != l.asker:
		return m.now
	case l.shortfall > m.Term()/2 && !s.Stopping && !m.isVouched(): // The launcher's poll may be complete by then.
		return l.syncedAt + m.Recheck()/4
	case m.Role == Guard && (s.Permit || s.Stopping || !m.nodes[m.Outer].present):
		return l.syncedAt + m.Recheck()
	case m.Role == Guard: // The launcher sends every change without a request.
		return never
	case m.Role == Launcher && s.Stopping:
		return l.syncedAt + pollTime
	case m.Role == Launcher && s.Ready:
		return l.syncedAt + m.Recheck()/2
	case s.Stopping:
		return l.syncedAt + period
	case m.Role == Launcher && m.phase == running && m.now > m.disturbedAt+m.permitFence():
		return l.syncedAt + m.Recheck()
	case m.phase == running && m.now > m.disturbedAt+m.permitFence():
		return l.joinDeadline
	}
	return l.syncedAt + max(period, m.Recheck()/2)
}
