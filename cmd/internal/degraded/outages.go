package degraded

import (
	"fmt"
	"slices"
	"time"
)

const (
	unstableAfter = 3                // unstableAfter is the number of outages that make a node unstable.
	outageMemory  = 10 * time.Minute // outageMemory is the time without an outage after which the count starts again.
	outagesMax    = 256              // outagesMax is the number of nodes whose outages are remembered.
)

// outageCount is the recent history of one node of this group. Every member keeps it, so that it survives a change of
// leader. Unlike quarantine, it also counts the failures that the node shared with other nodes.
type outageCount struct {
	node    string
	count   int
	out     bool      // out is true from an unannounced removal until the node's return.
	changed time.Time // changed is the time of the last removal or return.
	counted time.Time // counted is the end of the last outage that was counted.
}

// noteRemovals starts an outage for each removed member of this group. It must be called before the roster changes.
func (m *Machine) noteRemovals(names []string) {
	for _, name := range names {
		if _, ok := m.roster.member(m.roster.self.Group, name); !ok || m.roster.own == nil {
			continue
		}
		if i := slices.IndexFunc(m.outages, func(o outageCount) bool { return o.node == name }); i >= 0 {
			m.outages[i].out, m.outages[i].changed = true, m.now
		} else if len(m.outages) < outagesMax {
			m.outages = append(m.outages, outageCount{node: name, out: true, changed: m.now})
		}
	}
}

// noteReturns ends the outages of the nodes that are back. An outage counts only if it lasted longer than the grace
// period. A node without a view cannot measure outages, so it discards those in progress.
func (m *Machine) noteReturns() {
	for i := range m.outages {
		o := &m.outages[i]
		if m.roster.own == nil {
			o.out = false
		} else if _, back := m.roster.member(m.roster.self.Group, o.node); back && o.out {
			if m.now.Sub(o.changed) > m.grace() {
				o.count, o.counted = o.count+1, m.now
			}
			o.out, o.changed = false, m.now
		}
	}
}

// forgetOutages drops the counts of the nodes that have had no outage for outageMemory, or are gone for that long.
func (m *Machine) forgetOutages() {
	m.outages = slices.DeleteFunc(m.outages, func(o outageCount) bool {
		if o.out {
			return m.now.Sub(o.changed) > outageMemory+m.grace()
		}
		return o.count == 0 || m.now.Sub(o.counted) > outageMemory
	})
}

// unstableClaims returns a claim for each unstable node of this group.
func (m *Machine) unstableClaims() (claims []claim) {
	for _, o := range m.outages {
		if o.count >= unstableAfter {
			detail := fmt.Sprintf("removed %d times without notice, each time for more than %s", o.count, m.grace())
			claims = append(claims, claim{Symptom: Symptom{Code: CodeUnstable, Rail: NoRail, Detail: detail}, Extent: extentHost, Node: o.node, Count: 1})
		}
	}
	return claims
}
