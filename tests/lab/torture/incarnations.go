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
}

// newIncarnations returns the nodes that have a new incarnation after a step, except for those that the step lost.
func newIncarnations(step string, before, after *publish.Document, lost []string) (changed []newIncarnation) {
	now := map[string]string{}
	for _, m := range after.Members {
		now[m.Name] = m.Incarnation
	}
	for _, m := range before.Members {
		if now[m.Name] != m.Incarnation && !slices.Contains(lost, m.Name) {
			changed = append(changed, newIncarnation{step, m.Name, m.Incarnation, now[m.Name]})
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

// checkIncarnations reports each new incarnation as a violation, unless a stall of the host removed that node. A
// removed node always returns with a new incarnation, so each such removal explains one.
func (r *result) checkIncarnations(removedByStall []string) {
	unused := slices.Clone(removedByStall)
	for _, n := range r.incarnations {
		if i := slices.Index(unused, n.node); i >= 0 {
			unused = slices.Delete(unused, i, i+1)
			continue
		}
		r.violations = append(r.violations,
			fmt.Sprintf("%s: %s never went down, but has incarnation %s instead of %s", n.step, n.node, n.after, n.before))
	}
}
