package policy

import (
	"fmt"
	"time"

	"rollcall/view"
)

// This file holds the first rule: a node is lost only on positive evidence. A valid view shows that it has rebooted, or
// valid views lack it for the grace period while it answers nothing, or the scheduler has taken it away. A wrapper that
// has no valid view, or that was suspended, concludes nothing from that time. verdict.go restricts the second case.

// never stands for a time that does not come.
const never = time.Duration(1 << 62)

// node holds what one wrapper knows about one node.
type node struct {
	Node
	needed      bool   // needed is true if the current plan cannot run without the node.
	incarnation uint64 // incarnation is from the last valid view that had the node, or 0.
	present     bool   // present is true if the last valid view had the node.
	rebooted    bool
	removed     bool   // removed is true if the node is in Allocation.Removed or Input.Released.
	degraded    bool   // degraded is true if the node is in Input.Degraded, and if the job avoids such nodes.
	loss        string // loss says why the node is lost. It is empty if the node is not lost.
	records            // records is what the last snapshot of the ledger says about the node.
	absence
}

// absence describes the time since a valid view last had a node.
type absence struct {
	absentSince  time.Duration // absentSince is the start of the absence that was observed without a gap, or never.
	excusedUntil time.Duration // excusedUntil is when the last evidence that the node is alive expires.
	askedAt      time.Duration // askedAt is the time of the last inquiry, or never.
	finding      Finding       // finding is the last result of an inquiry.
	foundAt      time.Duration // foundAt is the time of the inquiry that had that result.
	// beganSilent is true if the first probe got no answer. A host that only lacks its daemon refuses every probe. A
	// refusal after silence can come from a crash kernel or an emergency shell, so it is no evidence.
	beganSilent bool
	announced   bool // announced is true if an outage was announced at some time during the absence.
	isAwaited   bool // isAwaited is true once the job has begun to wait for the scheduler's verdict on the node.
}

func (n *node) forgetAbsence() {
	n.absence = absence{absentSince: never, excusedUntil: -never, askedAt: never}
}

// Watch replaces Step for a program that only wants to know which nodes are lost. It returns their names.
func (m *Machine) Watch(in Input) (out Output, lost []string) {
	m.beginStep(in.Now)
	if in.Report != nil {
		m.applyReport(in.Report)
	}
	m.observe(in.View)
	m.judgeSilence(in)
	m.inquire()
	m.scheduleLeaseCheck()
	for i := range m.nodes {
		if isLost(&m.nodes[i]) {
			lost = append(lost, m.nodes[i].Name)
		}
	}
	return m.out, lost
}

// observe updates all nodes from the view of the current step.
func (m *Machine) observe(v View) {
	if m.valid = m.now < v.LeaseEnd; !m.valid {
		m.disturbedAt = m.now
		m.noteFirstIncarnations(v)
		return
	}
	// A node can return and be removed again within two epochs. After a long time without a lease, the network may be
	// recovering, so each node gets a full grace period to come back.
	hasGap := v.Instance != m.view.Instance || v.Epoch > m.view.Epoch+1 || m.now > m.view.LeaseEnd+m.Term()
	m.view = v
	for i := range m.nodes {
		switch n := &m.nodes[i]; {
		case !n.Watched:
		case v.Incarnations[i] == 0:
			m.observeAbsent(n, hasGap)
		default:
			m.observePresent(n, v.Incarnations[i])
		}
	}
}

// noteFirstIncarnations lets a wrapper that starts on a cut-off node notice which nodes have rebooted afterwards.
func (m *Machine) noteFirstIncarnations(invalid View) {
	for i, incarnation := range invalid.Incarnations {
		if n := &m.nodes[i]; n.incarnation == 0 {
			n.incarnation = incarnation
		}
	}
}

func (m *Machine) observeAbsent(n *node, hasGap bool) {
	if n.present = false; hasGap || n.absentSince == never {
		n.absentSince = m.now
	}
	if !n.needed {
		return
	}
	m.disturbedAt = m.now
	hasGuardAsked := m.Role == Launcher && n.permitted
	if m.reached(m.deadline(n)) && n.finding == Silent && n.foundAt >= m.lastProbeTime(n) && !hasGuardAsked {
		m.silent = append(m.silent, n)
	}
	if m.usesVerdicts() && m.Role != Guard && !isLost(n) && n.finding == Silent && m.reached(m.lastProbeTime(n)) {
		m.hasAllocationSince(n.absentSince) // judgeSilence then need not wait for the answer.
	}
}

// deadline returns the time at which an absent node is lost if it stays silent.
func (m *Machine) deadline(n *node) time.Duration { return max(n.absentSince+m.Grace, n.excusedUntil) }

// lastProbeTime returns the start of the probe that decides about an absent node.
func (m *Machine) lastProbeTime(n *node) time.Duration {
	return max(m.deadline(n)-m.ProbeTimeout(), n.absentSince)
}

func (m *Machine) observePresent(n *node, incarnation uint64) {
	n.rebooted = n.rebooted || hasRebooted(n.incarnation, incarnation)
	if n.needed && n.incarnation != 0 && n.incarnation != incarnation {
		m.disturbedAt = m.now
	}
	if n.needed && n.rebooted {
		m.lose(n, "it has rebooted")
	}
	if isAwaited(n) {
		m.note(Returned, n, "")
	}
	n.incarnation, n.present = incarnation, true
	n.forgetAbsence()
}

// hasRebooted reports whether two incarnations of a node are known to belong to different boots.
func hasRebooted(before, after uint64) bool {
	return view.Rebooted(view.Identity{Incarnation: before}, view.Identity{Incarnation: after})
}

func (m *Machine) describeAbsence(n *node) string {
	switch {
	case n.excusedUntil > n.absentSince+m.Grace:
		return "it is out of the view and no longer answers"
	case m.Grace == 0:
		return "it was removed from the view"
	}
	return fmt.Sprintf("it was out of the view for %v", m.Grace)
}

// lose marks a node as lost. The first reason is kept.
func (m *Machine) lose(n *node, why string) {
	if n.loss == "" {
		n.loss, m.lostAt = why, m.now
		m.note(Lost, n, why)
	}
}

// applyReport records the findings of an inquiry, unless a view has confirmed the node in the meantime. It ignores a
// late report, because a probe also times out if the wrapper is suspended.
func (m *Machine) applyReport(r *Report) {
	m.inquiring = false
	for i := range m.nodes {
		finding, asked := r.Findings[i]
		n := &m.nodes[i]
		if !asked || n.askedAt != r.AskedAt || m.now > r.AskedAt+m.Term() {
			continue
		}
		if n.finding == Unasked {
			n.beganSilent = finding == Silent
		}
		if finding == Refused && n.beganSilent {
			finding = Silent
		}
		n.finding, n.foundAt, n.announced = finding, r.AskedAt, n.announced || finding == Announced
		if finding != Silent {
			n.excusedUntil = max(n.excusedUntil, r.AskedAt+m.Term())
		}
	}
}

// inquire asks about the needed nodes that a valid view lacks. Without a valid view, it asks only about the local node.
func (m *Machine) inquire() {
	if m.inquiring {
		return
	}
	for i := range m.nodes {
		if n := &m.nodes[i]; n.Watched && n.loss == "" && m.reached(m.nextInquiry(i)) {
			n.askedAt, m.inquiring = m.now, true
			m.out.Inquire = append(m.out.Inquire, Question{Node: i, Last: n.finding})
		}
	}
}

// nextInquiry returns the time of the next inquiry about a node, or never.
func (m *Machine) nextInquiry(i int) time.Duration {
	n := &m.nodes[i]
	switch {
	case !m.valid && (i != m.Self || m.Role == Launcher), m.valid && n.present:
		return never
	case m.valid && !n.needed && m.phase != stopping && m.phase != stopped: // A spare matters only for the next plan.
		return never
	case !m.valid && n.askedAt == never:
		return m.renewalTime()
	case n.askedAt == never:
		return m.now
	case m.valid && n.askedAt < m.lastProbeTime(n):
		return min(n.askedAt+m.Recheck(), m.lastProbeTime(n))
	}
	return n.askedAt + m.Recheck()
}

// anyNeeded reports whether a node that the current plan needs satisfies the condition.
func (m *Machine) anyNeeded(condition func(*node) bool) bool {
	for i := range m.nodes {
		if n := &m.nodes[i]; n.needed && condition(n) {
			return true
		}
	}
	return false
}

// isExcused reports whether a node is out of the view, but was alive at the last inquiry.
func (m *Machine) isExcused(n *node) bool {
	return !n.present && (n.finding > Silent || m.Role == Launcher && n.permitted)
}

// isInDoubt reports whether a valid view lacks a node that is not known to be alive.
func (m *Machine) isInDoubt(n *node) bool {
	return m.valid && n.Watched && !n.present && !m.isExcused(n)
}

func isLost(n *node) bool { return n.loss != "" }

// isWatching reports whether Rollcall knows the wrapper's own node.
func (m *Machine) isWatching() bool { return m.Self >= 0 && m.nodes[m.Self].Watched }
