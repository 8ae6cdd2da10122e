package policy

import (
	"fmt"
	"slices"
)

// awaitPlan runs after the local processes have ended. It ends the wrapper, or works towards the next plan.
func (m *Machine) awaitPlan() {
	switch {
	case m.Role == Peer && !m.peers.hasStopped(m.Self) && m.peers.next == nil && !m.reached(m.since+m.Fence()):
		// The other peers may not have noticed the loss, so this peer must not exit before it has notified them.
	case m.Role == Follower || m.Restarts == 0:
		m.out.Exit = ExitLost
	case m.plan.Restarts == m.Restarts:
		m.giveUp(fmt.Sprintf("it has reached --restart %d", m.Restarts))
	case m.Role == Peer:
		m.proposePlan()
	default:
		m.decidePlan()
	}
}

// isOverdue reports whether the next plan should have been decided long ago. It allows for a second failure.
func (m *Machine) isOverdue() bool { return m.reached(m.since + 2*m.Fence() + giveUpTime) }

// decidePlan restarts the job of a launcher. The launcher cannot ask the followers whether they have stopped, so it
// needs a loss that none of them can have missed, and waits until their deadlines for it have passed.
func (m *Machine) decidePlan() {
	self, provenSince := &m.nodes[m.Self], never
	for i := range m.nodes {
		provenSince = min(provenSince, m.nodes[i].provenSince)
	}
	switch {
	case self.loss != "" || !m.valid && m.reached(self.seen+m.limit()):
		m.giveUp("the launcher's own node was cut off")
	case m.isOverdue():
		m.giveUp("some of its nodes are neither in the view nor known to be lost")
	case !m.valid:
	case provenSince == never && !m.anyNeeded(func(n *node) bool { return !n.present && !n.isExcused() }):
		m.giveUp("the outage ended too close to the end of the grace period to be sure that all ranks have ended")
	case provenSince == never:
		m.scheduleProof()
	case m.reached(provenSince+m.Fence()) && m.isEveryNodeDecided():
		m.follow(m.choosePlan())
	}
}

// scheduleProof requests a step at the time when an absence becomes long enough to be a proof.
func (m *Machine) scheduleProof() {
	for i := range m.nodes {
		m.reached(m.nodes[i].absentSince + m.certain())
	}
}

// isUsable reports whether a node can be part of the next plan.
func (m *Machine) isUsable(i int) bool {
	n := &m.nodes[i]
	if n.loss != "" || n.rebooted || slices.Contains(m.plan.Lost, i) {
		return false
	}
	return !n.Watched || n.present || n.finding == Reachable
}

// isEveryNodeDecided reports whether each needed node is either lost or usable. A second node that is out during a
// restart thus gets its own grace period.
func (m *Machine) isEveryNodeDecided() bool {
	return !m.anyNeeded(func(n *node) bool { return n.loss == "" && !n.present && n.finding != Reachable })
}

// choosePlan returns the plan that uses the first usable nodes.
func (m *Machine) choosePlan() Plan {
	next := Plan{Restarts: m.plan.Restarts + 1, Lost: slices.Clone(m.plan.Lost)}
	for i := range m.Candidates {
		if m.nodes[i].loss != "" {
			next.Lost = append(next.Lost, i)
		} else if len(next.Nodes) < m.MaxNodes && m.isUsable(i) {
			next.Nodes = append(next.Nodes, i)
		}
	}
	if len(next.Nodes) < m.MinNodes {
		next.Refusal = fmt.Sprintf("it needs %d nodes and has only %d", m.MinNodes, len(next.Nodes))
	}
	return next
}

// follow acts on a decided plan.
func (m *Machine) follow(p Plan) {
	switch {
	case p.Refusal != "":
		m.giveUp(p.Refusal)
	case slices.Contains(p.Lost, m.Self):
		m.logf("the job continues on %s without this node", m.fold(p.Nodes))
		m.out.Exit = ExitLost
	default:
		m.logf("restart %d of %d on %s", p.Restarts, m.Restarts, m.fold(p.Nodes))
		m.adopt(p)
	}
}
