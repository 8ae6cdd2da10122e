package torture

import (
	"fmt"
	"slices"

	"rollcall/view/publish"
)

// newIncarnation records that a node changed its incarnation during a step of a fault, although it never went down.
type newIncarnation struct {
	step, node    string
	before, after string
	from, to      viewID // from and to identify the cluster views before and after the step.
}

// includes reports whether a removal was committed between the views before and after the step.
func (n *newIncarnation) includes(m *removal) bool {
	switch {
	case m.Instance == n.from.instance && m.To <= n.from.epoch:
		return false
	case m.Instance == n.to.instance && m.To > n.to.epoch:
		return false
	}
	return m.Instance == n.from.instance || m.Instance == n.to.instance
}

// newIncarnations returns the nodes that have a new incarnation after a step, except for those that the step lost.
func newIncarnations(step string, before, after *publish.Document, lost []string) (changed []newIncarnation) {
	from := viewID{instance: before.Instance, epoch: before.Epoch}
	to := viewID{instance: after.Instance, epoch: after.Epoch}
	now := map[string]string{}
	for _, m := range after.Members {
		now[m.Name] = m.Incarnation
	}
	for _, m := range before.Members {
		if now[m.Name] != m.Incarnation && !slices.Contains(lost, m.Name) {
			changed = append(changed, newIncarnation{step, m.Name, m.Incarnation, now[m.Name], from, to})
		}
	}
	return changed
}

// compareIncarnations records the new incarnations after a step. They are judged when the scenario ends, because only
// then is the cause of each removal known.
func (t *trial) compareIncarnations(step string, before, after *publish.Document, lost []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.incarnations = append(t.incarnations, newIncarnations(step, before, after, lost)...)
}

// checkIncarnations reports each new incarnation as a violation, unless a stall of the host removed that node during
// the same step. It includes the removals that an outage explains, because the last heartbeat reply before a stall can
// precede the end of the previous step's outage.
func (r *result) checkIncarnations() {
	removals := slices.Concat(r.findings.live, r.findings.excused)
	for _, n := range r.incarnations {
		line := fmt.Sprintf("%s: %s never went down, but has incarnation %s instead of %s", n.step, n.node, n.after, n.before)
		explains := func(m removal) bool {
			return m.node == n.node && n.includes(&m) && r.stallBefore(&m) >= r.excusingStall()
		}
		if slices.ContainsFunc(removals, explains) {
			r.excuse(line, "new incarnation of %s excused by a stall", n.node)
			r.hasStalled = true
		} else {
			r.violations = append(r.violations, line)
		}
	}
}
