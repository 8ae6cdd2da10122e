package torture

import (
	"slices"
	"time"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

// outage is a period in which a fault makes a node unreachable, so that the cluster may remove it.
type outage struct {
	node        string
	from, until rules.Time // until is 0 while the outage lasts.
}

type outages []outage

// beginOutage records that the named nodes have become unreachable.
func (t *trial) beginOutage(names ...string) {
	t.markAffected(names...)
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, name := range names {
		t.outages = append(t.outages, outage{node: name, from: plane.Now()})
	}
}

// endOutage records that the named nodes are reachable again.
func (t *trial) endOutage(names ...string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range t.outages {
		if o := &t.outages[i]; o.until == 0 && slices.Contains(names, o.node) {
			o.until = plane.Now()
		}
	}
}

// flips returns the outages of a node whose link went down at began and then changed state after each period.
func flips(node string, began, ended rules.Time, period time.Duration) (all outages) {
	for from := began; from.Before(ended); from = from.Add(2 * period) {
		all = append(all, outage{node, from, from.Add(period)})
	}
	return all
}

// explain reports whether the evidence for a removal begins during an outage of the node. The evidence may precede the
// outage by up to silence, the time for which a healthy node may miss heartbeats.
func (out outages) explain(r *removal, silence time.Duration) bool {
	return slices.ContainsFunc(out, func(o outage) bool {
		return o.node == r.node && o.from.Add(-silence).Before(r.since()) && (o.until == 0 || r.since().Before(o.until))
	})
}

// verdictLag allows for a busy host. The timers that could cause a removal after a stall all run for longer.
const verdictLag = 500 * time.Millisecond

// lastUntilVerdict reports whether the node was unreachable at most lag before a leader decided to remove it.
func (out outages) lastUntilVerdict(r *removal, lag time.Duration) bool {
	verdict := rules.Time(r.VerdictNS) // This is zero if another leader completed the removal.
	return verdict == 0 || slices.ContainsFunc(out, func(o outage) bool {
		return o.node == r.node && o.from.Before(verdict) && (o.until == 0 || verdict.Before(o.until.Add(lag)))
	})
}

// has reports whether the node was ever unreachable.
func (out outages) has(node string) bool {
	return slices.ContainsFunc(out, func(o outage) bool { return o.node == node })
}

// nodes returns the sorted names of the nodes that had an outage.
func (out outages) nodes() (names []string) {
	for _, o := range out {
		names = append(names, o.node)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
