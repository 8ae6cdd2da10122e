package policy

import (
	"fmt"
	"slices"
	"time"
)

// This file holds the fourth rule: a running job ends for a degraded node only if it can restart without that node, and
// if the guards or peers have shown that they can end their processes. The restart itself follows the third rule. A
// degraded node is not lost, so no timer replaces its record that its processes have ended.

// avoidance is the state of an attempt to restart the current plan without its degraded nodes.
type avoidance struct {
	isReady    bool          // isReady is true while this wrapper knows no obstacle to that restart.
	readySince time.Duration // readySince is the time at which isReady last became true.
	isAgreed   bool          // isAgreed is true once this wrapper has decided to ask for the stop.
	reported   string        // reported is the last message about an obstacle.
}

// considerAvoiding updates the degraded nodes, and decides whether the plan ends for them. Once the plan ends, the list
// no longer changes, so the next plan leaves out the nodes for which the job was ended.
func (m *Machine) considerAvoiding(in Input) {
	a := &m.avoidance
	if !m.AvoidsDegraded || a.isAgreed || m.ledger.stopping || m.phase == stopping || m.phase == stopped {
		return
	}
	for i := range m.nodes {
		_, m.nodes[i].degraded = slices.BinarySearch(in.Degraded, i)
	}
	wasReady := a.isReady
	if a.isReady = m.isReadyToAvoid(in); a.isReady || wasReady {
		m.disturbedAt = m.now // Another peer may ask for the stop, so this one must read the ledger.
	}
	if !wasReady {
		a.readySince = m.now
	}
	if !a.isReady || m.phase != running {
		return
	}
	if a.isAgreed = m.areAllReady(); !a.isAgreed && m.reached(a.readySince+joinTime) && m.speaksForJob() {
		m.reportObstacle("some of its nodes have not confirmed that they can end their processes")
	}
}

// isReadyToAvoid reports whether the job runs on a degraded node, and could restart without it now.
func (m *Machine) isReadyToAvoid(in Input) bool {
	isCalm := m.valid && !in.Canceled && !m.ledger.ended && !m.anyNeeded(m.isInDoubt) && !m.anyNeeded(m.isUndecided)
	isActive := m.phase == running && !in.Process.Exited || m.phase == spare
	if !isCalm || !isActive || !m.anyNeeded(isDegraded) {
		return false
	}
	if obstacle := m.findObstacle(); obstacle != "" {
		if m.speaksForJob() {
			m.reportObstacle(obstacle)
		}
		return false
	}
	if in.IsInputLost {
		m.reportObstacle("its standard input cannot be repeated")
		return false
	}
	// The scheduler may have removed a spare, and a scheduler that does not answer would start no new step.
	return m.hasAllocationSince(m.now-giveUpTime) && !m.allocation.unanswered
}

// findObstacle returns the reason for which the job cannot restart without its degraded nodes, or "".
func (m *Machine) findObstacle() string {
	switch healthy := len(m.usableNodes(false)); {
	case m.plan.Restarts == m.Restarts:
		return fmt.Sprintf("it has reached --restart %d", m.Restarts)
	case m.Role == Launcher && m.nodes[m.Self].degraded:
		return "its launcher's own node is degraded"
	case healthy < m.MinNodes:
		return fmt.Sprintf("it needs %d nodes and has only %d others", m.MinNodes, healthy)
	}
	return m.allocation.obstacle
}

// areAllReady reports whether a recent snapshot shows that each node of the current plan can end its processes. Peers
// on the nodes of the next plan must be ready too. The launcher's command ends the ranks on a node without a guard, but
// that is not certain on a degraded node.
func (m *Machine) areAllReady() bool {
	l := &m.ledger
	if !l.last.Ready || l.last.Restarts != m.plan.Restarts || m.now > l.syncedAt+m.Term() {
		return false
	}
	isUnready := func(n *node) bool { return !n.ready && (!n.unguarded || n.degraded) }
	return !m.anyNeeded(isUnready) &&
		(m.Role != Peer || !slices.ContainsFunc(m.usableNodes(false), func(i int) bool { return isUnready(&m.nodes[i]) }))
}

// mayHaveBeenStopped reports whether a peer whose command has exited must first read the ledger. Another peer may have
// ended its own command because this one was ready.
func (m *Machine) mayHaveBeenStopped() bool {
	l := &m.ledger
	return m.Role == Peer && (l.last.Ready || l.pending != nil && l.pending.Ready) && !m.reached(m.since+giveUpTime)
}

// reportObstacle logs why the job keeps its degraded nodes, unless the last such message was the same.
func (m *Machine) reportObstacle(why string) {
	text := fmt.Sprintf("the job keeps running on the degraded %s, because %s", m.foldDegraded(), why)
	if text != m.avoidance.reported {
		m.avoidance.reported = text
		m.logf("%s", text)
	}
}

// foldDegraded returns the hostlist of the current plan's degraded nodes.
func (m *Machine) foldDegraded() string {
	return m.fold(slices.DeleteFunc(slices.Clone(m.plan.Nodes), func(i int) bool { return !m.nodes[i].degraded }))
}

func (m *Machine) speaksForJob() bool { return m.SpeaksFor(&m.plan) }

func isDegraded(n *node) bool { return n.degraded }
