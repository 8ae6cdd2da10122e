package policy

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// This file holds the third rule: the job restarts only when each node has confirmed that its processes have ended, or
// has been out of the view for so long that they are paused and will never get permission again.

// allocationState is a wrapper's knowledge of the scheduler's allocation.
type allocationState struct {
	reading     bool
	readAt      time.Duration // readAt is the AskedAt of the last Allocation.
	vital       []int
	obstacle    string
	unanswered  bool
	isHandled   bool
	hasNoScript bool
}

func (m *Machine) applyAllocation(a *Allocation) {
	m.allocation = allocationState{
		readAt: a.AskedAt, vital: a.Vital, obstacle: a.Obstacle, unanswered: a.Unanswered, isHandled: a.IsHandled, hasNoScript: a.HasNoScript,
	}
	if m.applyVerdict(a) {
		return
	}
	if m.UsesSubset && len(a.Used) > 0 {
		m.UsesSubset, m.knowsSubset, m.plan.Nodes = false, true, a.Used
		for _, i := range a.Used {
			m.nodes[i].needed = true
		}
	}
	if a.WasRequeued {
		m.loseHealthyNodes(a.Removed)
	}
	m.remove(a.Removed)
}

// remove records that the scheduler has taken nodes away from the job.
func (m *Machine) remove(nodes []int) {
	for _, i := range nodes {
		if m.nodes[i].removed = true; m.nodes[i].needed {
			m.lose(&m.nodes[i], "the scheduler has removed it from the job")
		}
	}
}

// loseHealthyNodes marks the nodes that a requeue has taken as lost if they still answer, or if no valid view lacks
// them. It reports only the requeue, so that the job's record does not name them as failed.
func (m *Machine) loseHealthyNodes(nodes []int) {
	const why = "the scheduler has requeued the job"
	isNew := false
	for _, i := range nodes {
		n := &m.nodes[i]
		wasNeverMissed := n.absentSince == never // A wrapper that has had no valid view knows nothing against the node.
		isHealthy := i == m.Self || wasNeverMissed || (m.isReachable(n) && n.finding != Silent)
		if n.needed && !isLost(n) && isHealthy {
			n.loss, m.lostAt, isNew = why, m.now, true
		}
	}
	if isNew {
		m.decidef("%s; ending this run", why)
	}
}

// release records that the job has given nodes back. Such a node is lost only if it was missing at that time.
func (m *Machine) release(nodes []int) {
	for _, i := range nodes {
		if n := &m.nodes[i]; !n.removed && !isLost(n) && m.isReachable(n) {
			n.needed = false
		}
	}
	m.remove(nodes)
}

// askForSubset asks which nodes the command uses, but only during an outage, so that a calm job does not load the
// scheduler. It repeats the question, because the command may still wait for its nodes.
func (m *Machine) askForSubset() {
	if !m.UsesSubset || m.phase != running {
		return
	}
	isDisturbed := !m.valid || slices.ContainsFunc(m.nodes, func(n node) bool { return n.Watched && (!n.present || n.rebooted) })
	if isDisturbed && m.reached(m.allocation.readAt+m.Term()) {
		m.hasAllocationSince(m.now)
	}
}

// askForRemovals learns of losses from the scheduler while no view is valid, if the command survives losses or the
// job's own cluster has failed. The polls would otherwise wait for the guard of a dead node, and the surviving ranks
// would stay paused.
func (m *Machine) askForRemovals() {
	needsScheduler := m.SurvivesLosses || m.isLapseReported
	if needsScheduler && m.Scheduled && m.phase == running && !m.valid && m.reached(m.allocation.readAt+m.Term()) {
		m.hasAllocationSince(m.now)
	}
}

// choosePolledNodes gives the registry the nodes whose guards a command on a subset must poll. The guards on the other
// nodes can lose the launcher and requeue the job too, so a poll skips only those that have failed. The same holds
// for a command that survives losses.
func (m *Machine) choosePolledNodes() {
	if !(m.knowsSubset || m.SurvivesLosses) || m.phase != running {
		return
	}
	polled := Plan{Restarts: m.plan.Restarts}
	for i := range m.nodes {
		if n := &m.nodes[i]; n.needed || n.present && !n.rebooted && !n.removed {
			polled.Nodes = append(polled.Nodes, i)
		}
	}
	if l := &m.ledger; l.proposal == nil || !slices.Equal(l.proposal.Nodes, polled.Nodes) {
		l.proposal = &polled
	}
}

// hasAllocationSince reports whether the allocation was read at or after t. If not, it requests the allocation.
func (m *Machine) hasAllocationSince(t time.Duration) bool {
	a := &m.allocation
	if !m.Scheduled || a.readAt >= t {
		return true
	}
	m.out.ReadAllocation = m.out.ReadAllocation || !a.reading
	a.reading = true
	return false
}

// awaitPlan runs after the local processes have ended. It ends the wrapper, or works towards the next plan.
func (m *Machine) awaitPlan() {
	l := &m.ledger
	l.proposal = nil
	switch {
	case l.next != nil:
		m.follow(*l.next)
	case m.Role == Guard:
		m.awaitLauncher()
	case m.Role != Rank && !(l.last.Stopped && l.last.Restarts == m.plan.Restarts) && !m.reached(m.since+m.Fence()):
		// The other wrappers may not have noticed the loss, so this one must not exit before it has notified them.
	case (m.plan.Restarts == m.Restarts || l.ended || m.isAbandoned) && !m.mayReportLoss():
	case m.Restarts == 0, m.isAbandoned:
		m.out.Exit = ExitLost
	case m.plan.Restarts == m.Restarts:
		m.giveUp(fmt.Sprintf("it has reached --restart %d", m.Restarts))
	case l.ended:
		m.giveUp("its command has already finished on another node")
	case m.Role == Launcher && !m.valid && m.countRemaining() < m.MinNodes: // A view could not change that.
		if m.mayReportLoss() {
			m.giveUp(m.describeShortage(m.countRemaining()))
		}
	case m.isOverdue():
		m.giveUp(m.describeDelay())
	default:
		m.proposePlan()
	}
}

// awaitLauncher runs in a guard whose ranks have ended. A launcher that was only cut off can still restart the job, so
// the guard waits for it, unless a scheduler can requeue the job instead.
func (m *Machine) awaitLauncher() {
	switch isLost := m.anyNeeded(isLost); {
	case m.verdict.isEnding:
		m.out.Exit = ExitUnused
	case isLost && m.Scheduled && m.mayRequeue():
		if m.mayReportLoss() {
			m.out.Exit = ExitLost
		}
	case isLost && !m.Scheduled && (m.ledger.gone || m.isOverdue()):
		m.out.Exit = ExitLost
	case m.ledger.ended || m.isLauncherGone():
		m.out.Exit = ExitUnused
	}
}

// mayRequeue reports whether a guard that has lost its launcher may requeue the job. The launcher's mandate depends on
// this guard only if the launcher cannot have turned to a plan without it. Any other guard leaves the decision to the
// scheduler, and asks at growing intervals whether the scheduler has removed the launcher's node.
func (m *Machine) mayRequeue() bool {
	l, outer, readAt := &m.ledger, &m.nodes[m.Outer], m.allocation.readAt
	isCertain := l.isPolled && !l.stopping && m.isVouched() || outer.rebooted
	if isCertain && !m.LeavesEndToScheduler || outer.removed || m.allocation.hasNoScript {
		return true
	}
	if m.reached(readAt + min(max(readAt-m.lostAt, m.Term()), giveUpTime)) {
		m.hasAllocationSince(m.now)
	}
	return false
}

// mayReportLoss reports whether the wrapper may end with ExitLost. A scheduler then requeues the job, which is a
// restart too, so the processes on nodes that are cut off must have had time to pause.
func (m *Machine) mayReportLoss() bool {
	if !m.Scheduled || m.Role != Guard && m.isSafeToStart(Plan{}) {
		return true
	}
	return m.reached(max(m.since, m.lastPermitTime())+m.permitFence()) && !m.awaitsRanks()
}

// lastPermitTime returns the time after which the ledger grants no further permit for the job. A launcher's mandate is
// not renewed after a guard has lost it. Other wrappers must record a request to stop, unless they are overdue.
func (m *Machine) lastPermitTime() time.Duration {
	if m.Role == Guard {
		return m.lostAt
	}
	return min(m.ledger.requestedAt, m.since+m.permitFence()+giveUpTime)
}

// isOverdue reports whether the next plan should have been decided long ago. It allows for a second failure.
func (m *Machine) isOverdue() bool {
	return m.reached(m.since + m.killWait() + 2*m.permitFence() + giveUpTime)
}

func (m *Machine) describeDelay() string {
	switch {
	case !m.valid:
		return "this node has no valid view; rollcall status shows the reason"
	case m.Role == Peer:
		return "its wrappers did not agree in time; check that each node runs one, and that all share the job directory"
	}
	return "some of its nodes have not confirmed that their ranks have ended"
}

// standBy runs on a spare node. The spare takes part in a restart when another peer asks for one, or when no peer is
// left that could do so.
func (m *Machine) standBy() {
	switch l := &m.ledger; {
	case l.next != nil || l.stopping:
		m.enter(stopped)
	case l.ended:
		m.out.Exit = ExitUnused
	case !m.anyNeeded(func(n *node) bool { return !isLost(n) }):
		m.enter(stopped)
	}
}

// proposePlan proposes the next plan as soon as that is safe. Peers may propose different plans, but the ledger stores
// only the first.
func (m *Machine) proposePlan() {
	// The allocation is read while the wrapper waits, and again if the wait is long.
	isAllocationKnown := m.hasAllocationSince(max(m.since, m.now-giveUpTime/4))
	if !m.valid || !m.ledger.stopping || !isAllocationKnown || m.anyNeeded(m.isUndecided) {
		return
	}
	if next := m.choosePlan(); next.Refusal != "" && m.mayReportLoss() || next.Refusal == "" && m.isSafeToStart(next) {
		m.ledger.proposal = &next
	}
}

// isUndecided reports whether a node is neither lost nor usable. A second node that is out during a restart thus gets
// its own grace period.
func (m *Machine) isUndecided(n *node) bool { return !isLost(n) && !m.isReachable(n) }

func (m *Machine) isReachable(n *node) bool {
	return !n.Watched || n.present || m.isExcused(n) && n.finding != Announced
}

// usableNodes returns the first nodes that a new plan could use.
func (m *Machine) usableNodes(withDegraded bool) (nodes []int) {
	for i := 0; i < m.Candidates && len(nodes) < m.MaxNodes; i++ {
		n := &m.nodes[i]
		isGone := isLost(n) || n.rebooted || n.removed || slices.Contains(m.plan.Lost, i)
		if !isGone && m.isReachable(n) && (withDegraded || !n.degraded) {
			nodes = append(nodes, i)
		}
	}
	return nodes
}

// countRemaining returns the number of nodes that the scheduler has left to the job.
func (m *Machine) countRemaining() (count int) {
	for i := range m.Candidates {
		if !m.nodes[i].removed {
			count++
		}
	}
	return count
}

func (m *Machine) describeShortage(nodes int) string {
	return fmt.Sprintf("it needs %d nodes and has only %d", m.MinNodes, nodes)
}

// choosePlan returns the plan that uses the first usable nodes. It includes degraded nodes only if it needs them.
func (m *Machine) choosePlan() Plan {
	next := Plan{Restarts: m.plan.Restarts + 1, Nodes: m.usableNodes(false), Lost: slices.Clone(m.plan.Lost)}
	for i := range m.Candidates {
		if isLost(&m.nodes[i]) {
			next.Lost = append(next.Lost, i)
		}
	}
	if len(next.Nodes) < m.MinNodes {
		next.Nodes = m.usableNodes(true)
	}
	if len(next.Nodes) < m.MinNodes {
		next.Refusal = m.describeShortage(len(next.Nodes))
	}
	if m.Role == Peer && slices.ContainsFunc(m.allocation.vital, func(i int) bool { return isLost(&m.nodes[i]) }) {
		next.Refusal = "the host of its batch script is lost"
	}
	next.Refusal = cmp.Or(next.Refusal, m.allocation.obstacle)
	return next
}

// isSafeToStart reports whether every node of the current plan has stopped or is fenced, and whether every node of the
// next plan is ready for it.
func (m *Machine) isSafeToStart(next Plan) bool {
	// A node without a guard may have inner wrappers that watch the cluster themselves, as those of release 0.4 do.
	// Only a command that has started no guard on the launcher's own node is known to have no inner wrappers.
	hasInner := !m.isInPlan(m.Self) || m.anyNeeded(func(n *node) bool { return !n.unguarded })
	isDone := func(n *node) bool { return n.stopped || n.unguarded && m.isReachable(n) }
	return !m.anyNeeded(func(n *node) bool { return !isDone(n) && !m.isFenced(n, hasInner) }) &&
		!slices.ContainsFunc(next.Nodes, func(i int) bool { return !isDone(&m.nodes[i]) })
}

// isFenced reports whether a node's processes can never run again, although the node has not said so.
func (m *Machine) isFenced(n *node, hasInner bool) bool {
	// A launcher's command can reach a node only after its reboot, and start a guard and ranks there.
	hasNewGuard := n.guardIncarnation != 0 && !hasRebooted(n.guardIncarnation, n.incarnation)
	// A permit expires, but a peer's record of it outlasts the reboot.
	if n.rebooted && !hasNewGuard && (!n.permitted || m.reached(m.ledger.requestedAt+m.permitFence())) {
		return true
	}
	// The node may have returned, and read the ledger just before the request to stop. A view shows that within skew.
	wait := m.skew()
	if n.permitted || n.announced || n.unguarded && hasInner {
		wait = m.permitFence()
	}
	return isLost(n) && n.Watched && !n.present && !n.unfenced && m.reached(max(n.absentSince+m.Fence(), m.ledger.requestedAt+wait))
}

// follow acts on a decided plan.
func (m *Machine) follow(p Plan) {
	switch {
	case m.Role == Guard:
		m.adopt(p)
	case p.Refusal != "":
		m.giveUp(p.Refusal)
	case m.Role == Peer && slices.Contains(p.Lost, m.Self):
		m.logf("the job continues on %s without this node", m.fold(p.Nodes))
		m.out.Exit = ExitReplaced
	default:
		m.decidef("restart %d of %d on %s", p.Restarts, m.Restarts, m.fold(p.Nodes))
		m.adopt(p)
	}
}
