package policy

import (
	"fmt"
	"time"

	"rollcall/view"
)

// never stands for a time that does not come.
const never = time.Duration(1 << 62)

// node holds what one wrapper knows about one node.
//
// It measures an absence in two ways, because a wrapper can skip views. The decision to stop counts from seen, which
// assumes that the node was out whenever the wrapper could not tell. The decision to restart counts from absentSince,
// which assumes the opposite.
type node struct {
	Node
	needed      bool   // needed is true if the current plan cannot run without the node.
	incarnation uint64 // incarnation is from the last valid view that had the node, or 0.
	present     bool   // present is true if the last valid view had the node.
	rebooted    bool
	unfenced    bool // unfenced is true if the node is in Ledger.Unfenced.

	seen        time.Duration // seen is the last time at which the node was known to be alive.
	absentSince time.Duration // absentSince is the start of the absence that was observed without a gap, or never.
	// provenSince is the start of an absence that makes every wrapper stop, or never.
	provenSince time.Duration

	finding Finding       // finding is the last result of an inquiry since a valid view had the node.
	askedAt time.Duration // askedAt is the time of that inquiry, or never.
	loss    string        // loss says why the node is lost. It is empty if the node is not lost.
}

// isExcused reports whether the node has a harmless reason for being out of the view.
func (n *node) isExcused() bool { return n.finding == Reachable || n.finding == Announced }

// observe updates all nodes from the view of the current step.
func (m *Machine) observe(v View) {
	for i := range m.nodes {
		if n := &m.nodes[i]; m.valid && n.present && n.loss == "" {
			n.seen = min(m.now, m.view.LeaseEnd+m.slack())
		}
	}
	if m.valid = m.now < v.LeaseEnd; !m.valid {
		m.disturbedAt = m.now
		m.noteFirstIncarnations(v)
		return
	}
	// A node can return and be removed again within two epochs.
	skipped := v.Instance != m.view.Instance || v.Epoch > m.view.Epoch+1
	m.view = v
	for i := range m.nodes {
		switch n := &m.nodes[i]; {
		case !n.Watched:
		case v.Incarnations[i] == 0:
			m.observeAbsent(n, skipped)
		default:
			m.observePresent(n, v.Incarnations[i], skipped)
		}
	}
}

// noteFirstIncarnations lets a wrapper that starts on a cut-off node notice which nodes have rejoined afterwards.
func (m *Machine) noteFirstIncarnations(invalid View) {
	for i, incarnation := range invalid.Incarnations {
		if n := &m.nodes[i]; n.incarnation == 0 {
			n.incarnation = incarnation
		}
	}
}

func (m *Machine) observeAbsent(n *node, skipped bool) {
	if n.present = false; skipped || n.absentSince == never {
		n.absentSince = m.now
	}
	if !n.needed {
		return
	}
	m.disturbedAt = m.now
	switch out := m.now - n.seen; {
	case out >= m.Grace && n.finding == Removed:
		m.lose(n, m.describeAbsence())
	case out >= m.limit() && n.finding == Silent:
		m.lose(n, "it left the cluster and does not answer")
	case out >= m.limit():
		m.lose(n, m.describeAbsence())
	}
	if n.loss != "" && (m.Grace == 0 || m.now-n.absentSince >= m.certain()) {
		n.provenSince = min(n.provenSince, n.absentSince)
	}
}

func (m *Machine) observePresent(n *node, incarnation uint64, skipped bool) {
	rejoined := n.incarnation != incarnation && (n.incarnation != 0 || n.absentSince != never)
	n.rebooted = n.rebooted || view.Rebooted(view.Identity{Incarnation: n.incarnation}, view.Identity{Incarnation: incarnation})
	if rejoined && n.needed {
		m.disturbedAt = m.now
	}
	if skipped {
		n.absentSince = never
	}
	switch {
	case !n.needed:
	case n.rebooted:
		m.lose(n, "it has rebooted")
		n.provenSince = min(n.provenSince, n.absentSince, m.now)
	case rejoined && !n.isExcused() && m.now-n.seen >= m.Grace:
		m.lose(n, m.describeAbsence())
		if m.Grace == 0 {
			n.provenSince = min(n.provenSince, m.now)
		}
	}
	n.incarnation, n.present, n.absentSince, n.finding, n.askedAt = incarnation, true, never, Unexplained, never
	if n.loss == "" {
		n.seen = m.now
	}
}

func (m *Machine) describeAbsence() string {
	if m.Grace == 0 {
		return "it was removed from the view"
	}
	return fmt.Sprintf("it was out of the view for %v", m.Grace)
}

// lose marks a node as lost. The first reason is kept.
func (m *Machine) lose(n *node, why string) {
	if n.loss != "" {
		return
	}
	// A job can have thousands of followers, so they report only what the outer wrapper may be unable to.
	if n.loss = why; m.Role != Follower || n == &m.nodes[m.Outer] || n == &m.nodes[m.Self] {
		m.newlyLost = append(m.newlyLost, n)
	}
}

// applyReport records the findings of an inquiry, unless a view has confirmed the node in the meantime.
func (m *Machine) applyReport(r *Report) {
	m.inquiring = false
	for i := range m.nodes {
		finding, asked := r.Findings[i]
		n := &m.nodes[i]
		if !asked || n.askedAt != r.AskedAt || n.loss != "" {
			continue
		}
		if finding != Unexplained {
			n.finding = finding
		}
		if finding != Reachable && finding != Announced {
			continue
		}
		n.seen, n.absentSince = max(n.seen, r.AskedAt), never
		if i == m.Self {
			m.excuseOthers(n)
		}
	}
}

// excuseOthers extends the local node's excuse to the nodes that it cannot observe without a valid view. A node that
// was already missing without an excuse gets none.
func (m *Machine) excuseOthers(self *node) {
	for i := range m.nodes {
		if n := &m.nodes[i]; n.present || n.isExcused() || m.view.Incarnations == nil {
			n.seen, n.finding = max(n.seen, self.seen), self.finding
		}
	}
}

// inquire asks why nodes are missing. Without a valid view, only the local node can be asked about. The first inquiry
// waits for half of the grace period, so that a short outage causes no requests.
func (m *Machine) inquire() {
	if m.inquiring {
		return
	}
	for i := range m.nodes {
		n := &m.nodes[i]
		if !n.Watched || n.loss != "" || m.valid && (n.present || !n.needed) || !m.valid && i != m.Self {
			continue
		}
		due := n.seen + m.Grace/2
		if n.askedAt != never {
			due = n.askedAt + m.Recheck()
		} else if m.phase != running {
			due = m.now
		}
		if m.reached(due) {
			n.askedAt, m.inquiring = m.now, true
			m.out.Inquire = append(m.out.Inquire, Question{Node: i, Last: n.finding})
		}
	}
}

// oldestEvidence returns the earliest time since which a needed node has not been known to be alive, or never if a
// valid view has them all and none is lost.
func (m *Machine) oldestEvidence() time.Duration {
	oldest := never
	for i := range m.nodes {
		if n := &m.nodes[i]; n.needed && (!m.valid || !n.present || n.loss != "") {
			oldest = min(oldest, n.seen)
			m.reached(n.seen + m.Grace)
		}
	}
	return oldest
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

// isInDoubt reports whether a node is neither in a valid view nor excused.
func (m *Machine) isInDoubt(n *node) bool { return !(m.valid && n.present) && !n.isExcused() }

func isLost(n *node) bool { return n.loss != "" }

// isWatching reports whether the current plan needs any node that Rollcall knows.
func (m *Machine) isWatching() bool { return m.anyNeeded(func(*node) bool { return true }) }
