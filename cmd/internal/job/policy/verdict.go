package policy

import (
	"slices"
	"time"
)

// This file holds the rule for a silent node of a scheduler's job. Silence ends such a job only for the sake of a
// restart, or at its owner's request. Any other job waits for the scheduler's verdict, as it does without a wrapper. A
// requeued job could not start before that verdict either, and the node may still return.

// schedulerPermitMin is the shortest grace period with which guards ask the scheduler for permits. A shorter one would
// cause too many requests.
const schedulerPermitMin = 2 * time.Second

// verdict is the state of the wait for the scheduler.
type verdict struct {
	since    time.Duration // since is the start of the wait, or never.
	isEnding bool          // isEnding is true once an Allocation has had IsEnding.
}

// usesVerdicts reports whether the wrapper leaves some decisions about silent nodes to the scheduler.
func (c *Config) usesVerdicts() bool { return c.Scheduled && c.VerdictTime > 0 }

// hasSchedulerPermits reports whether ranks may run for as long as the scheduler lists their node. The scheduler starts
// no new run while the old one holds a node, and no other start can follow a final one.
func (c *Config) hasSchedulerPermits() bool {
	return c.usesVerdicts() && c.IsFinal && c.Grace >= schedulerPermitMin
}

// judgeSilence decides about the nodes that have been silent for the grace period.
func (m *Machine) judgeSilence(in Input) {
	mayWait := m.usesVerdicts() && m.phase != stopping && m.phase != stopped
	for _, n := range m.silent {
		switch {
		case isLost(n):
		case !mayWait, m.anyNeeded(isLost):
			m.lose(n, m.describeAbsence(n))
		case m.Role != Guard && !m.hasAllocationSince(n.absentSince):
		case m.Role != Guard && m.actsOnSilence(in):
			m.lose(n, m.describeAbsence(n))
		case m.reached(m.verdictDeadline(n)):
			m.lose(n, "it has been silent for "+m.VerdictTime.String()+", although the scheduler keeps it")
		case !n.isAwaited:
			n.isAwaited = true
			m.note(Awaited, n, m.describeAbsence(n))
		}
	}
}

// actsOnSilence reports whether a launcher or peer ends the job for its silent nodes.
func (m *Machine) actsOnSilence(in Input) bool {
	isVitalSilent := slices.ContainsFunc(m.allocation.vital, func(i int) bool { return slices.Contains(m.silent, &m.nodes[i]) })
	switch {
	case m.verdict.isEnding: // The ranks have their signals from the scheduler.
		return false
	case in.Process.Exited && (in.Process.Failed || in.Process.HidesFailure): // A wait would save no work.
		return true
	case isVitalSilent: // Neither a restart nor the script can follow.
		return false
	case m.allocation.unanswered && m.IsBatchJob: // A restart needs the scheduler, and this node may be the one that is cut off.
		return false
	case m.allocation.isHandled:
		return true
	}
	return m.canRestart() && !in.Canceled && !in.IsInputLost
}

// canRestart reports whether the wrapper knows no obstacle to a restart on the nodes that answer.
func (m *Machine) canRestart() bool {
	return m.plan.Restarts < m.Restarts && len(m.usableNodes(true)) >= m.MinNodes && m.allocation.obstacle == ""
}

// verdictDeadline returns when a silent node is lost without a verdict. The scheduler may reach the node over another
// network, while the ranks there stay paused. With permits from the scheduler they keep running, so the job has time
// until its time limit.
func (m *Machine) verdictDeadline(n *node) time.Duration {
	if m.hasSchedulerPermits() && m.phase == running && !m.verdict.isEnding {
		return never
	}
	return n.absentSince + m.VerdictTime
}

// askForVerdict reads the allocation while the job waits for a node, and while a guard's ranks are paused. Such a guard
// may have no view, and then learns in no other way that its launcher's host has failed.
func (m *Machine) askForVerdict(in Input) {
	if !m.usesVerdicts() || m.phase == stopped {
		return
	}
	v, readAt := &m.verdict, m.allocation.readAt
	isPaused := m.Role == Guard && m.permission.paused
	if isPaused || m.anyNeeded(isAwaited) {
		v.since = min(v.since, m.now)
	} else {
		v.since = never
	}
	due := never
	switch {
	case in.IsPrompted && (!m.valid || m.anyNeeded(m.isInDoubt)):
		due = m.now
	case m.Role == Guard && m.hasSchedulerPermits() && !isPaused && !m.isVouched():
		due = max(m.permissionEnd()-m.Grace/3, readAt+m.Grace/3)
	case v.since == never, in.Canceled:
	case m.Role == Launcher:
		due = readAt + m.Term()
	default: // Each node asks, so the intervals grow.
		due = readAt + min(max(readAt-v.since, m.Term()), giveUpTime)
	}
	if m.reached(due) {
		m.hasAllocationSince(m.now)
	}
}

// applyVerdict records what an Allocation says about the job as a whole. It reports whether the wrapper must ignore
// the removed nodes, because the scheduler is ending the ranks, and a second SIGTERM could disturb their checkpoints.
func (m *Machine) applyVerdict(a *Allocation) (ignoresRemovals bool) {
	if a.HoldsNode && m.hasSchedulerPermits() {
		m.permission.schedulerEnd = a.AskedAt + m.Grace
	}
	m.verdict.isEnding = m.verdict.isEnding || a.IsEnding && m.usesVerdicts()
	return a.IsEnding && m.usesVerdicts() && m.Role != Guard && m.phase == running
}

func isAwaited(n *node) bool { return n.isAwaited && !isLost(n) }
