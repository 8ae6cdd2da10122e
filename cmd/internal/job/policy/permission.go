package policy

import "time"

// This file holds the second rule: processes run only while the job cannot have restarted without them. Otherwise they
// pause. A pause can be undone, so it needs no evidence of a failure.

// membership identifies one uninterrupted stay of a node in the view.
type membership struct {
	instance    uint32
	incarnation uint64
}

// permission holds the reasons for which the local processes may run.
type permission struct {
	// vouched is the local node's membership at a time when the ledger still showed the current plan as running. A
	// restart cannot leave the node out while that membership lasts.
	vouched   membership
	leaseEnd  time.Duration // leaseEnd is the end of the last lease that the wrapper saw during that membership.
	permitEnd time.Duration // permitEnd is the end of the last permit from the ledger.
	// schedulerEnd is the end of the last permit from the scheduler.
	schedulerEnd time.Duration
	paused       bool
	isolated     bool // isolated is true if no other node answered during the current pause.
}

// membership returns the local node's membership in the last valid view.
func (m *Machine) membership() membership {
	return membership{m.view.Instance, m.nodes[m.Self].incarnation}
}

// isVouched reports whether the current lease is enough for the processes to run.
func (m *Machine) isVouched() bool { return m.valid && m.membership() == m.permission.vouched }

// observeLease extends the permission with the current lease. A wrapper without a ledger must guess after an outage. It
// assumes that the other ranks have been ended if its node was both removed and isolated.
func (m *Machine) observeLease() {
	if !m.isWatching() {
		return
	}
	p := &m.permission
	if m.Role == Rank && m.valid {
		if p.isolated && !m.isVouched() {
			m.nodes[m.Self].needed = true
			m.lose(&m.nodes[m.Self], "this node was cut off")
		}
		p.vouched = m.membership()
	}
	// A scheduler starts the ranks as soon as the launcher has a guard's first request, so the guard assumes the answer
	// instead of pausing them. If that request comes too late, the guard has no ranks.
	if m.Role == Guard && m.ledger.pending == nil && !m.ledger.hasAnswered() {
		p.vouched, p.permitEnd = m.membership(), m.now+m.skew()
	}
	if m.isVouched() {
		p.leaseEnd = m.view.LeaseEnd
	}
}

// mayRun reports whether the local processes may run now. A launcher ends its own processes before it restarts the job,
// so they always may.
func (m *Machine) mayRun() bool {
	if m.Role == Launcher || !m.isWatching() || m.isVouched() {
		return true
	}
	return !m.reached(m.permissionEnd())
}

// permissionEnd returns the time until which the local processes may run without a new lease.
func (m *Machine) permissionEnd() time.Duration {
	p := &m.permission
	end := max(p.leaseEnd+m.slack()+m.Grace, p.permitEnd, p.schedulerEnd)
	if m.Role == Rank || m.membership() == p.vouched {
		end = max(end, m.nodes[m.Self].excusedUntil)
	}
	return end
}

// renewalTime returns when a wrapper without a lease starts to look for another permission. It waits for half of the
// grace period, so that a short outage causes no requests.
func (m *Machine) renewalTime() time.Duration { return m.permission.leaseEnd + m.Grace/2 }

// preparationTime returns when a wrapper without a lease must prepare a pause. Timely renewals postpone that
// work, which would otherwise compete with them for the CPU during the whole outage.
func (m *Machine) preparationTime() time.Duration {
	return max(m.permission.permitEnd, m.permission.schedulerEnd) - m.Term()/3
}

func (m *Machine) pauseOrResume() {
	p := &m.permission
	pause := !m.mayRun()
	switch {
	case pause == p.paused, m.Role == Guard:
	case m.Grace == 0: // Every change of leader causes a short pause, which is not worth a message from each node.
	case pause:
		m.logf("this node may be cut off; pausing the job here")
	default:
		m.logf("continuing the job here")
	}
	m.out.Pause, m.out.Resume, p.paused = pause, p.paused && !pause, pause
	m.out.Admit = !pause && m.ledger.hasAnswered()
	m.out.MayPause = m.out.Admit && m.isWatching() && !m.isVouched() && m.reached(m.preparationTime())
	p.isolated = pause && (p.isolated || m.nodes[m.Self].finding == Silent)
}
