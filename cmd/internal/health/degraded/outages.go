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
	brief   time.Duration // brief is the total length of the short shared outages that count does not include yet.
	shared  bool          // shared is true if the last outage began together with that of another node.
	out     bool          // out is true from an unannounced removal until the node's return.
	changed time.Time     // changed is the time of the last removal or return.
	counted time.Time     // counted is the end of the last outage that added to count or brief.
}

// noteRemovals starts an outage for each removed member of this group. It must be called before the roster changes.
func (m *Machine) noteRemovals(names []string) {
	for _, name := range names {
		if _, ok := m.roster.member(m.roster.self.Group, name); !ok || m.roster.own == nil {
			continue
		}
		if i := slices.IndexFunc(m.outages, func(o outageCount) bool { return o.node == name }); i >= 0 {
			m.outages[i].out, m.outages[i].shared, m.outages[i].changed = true, false, m.now
		} else if len(m.outages) < outagesMax {
			m.outages = append(m.outages, outageCount{node: name, out: true, changed: m.now})
		}
	}
	m.markSharedOutages()
}

// markSharedOutages marks the outages in progress that began within the grace period, if there are several.
func (m *Machine) markSharedOutages() {
	var recent []*outageCount
	for i := range m.outages {
		if o := &m.outages[i]; o.out && m.now.Sub(o.changed) <= m.grace() {
			recent = append(recent, o)
		}
	}
	for _, o := range recent {
		o.shared = o.shared || len(recent) > 1
	}
}

// end ends the outage in progress, which counts if it lasted longer than the grace period. Quarantine stops a node that
// has shorter outages on its own, but it excuses shared ones. Those therefore add up, and count once whenever their sum
// exceeds the grace period.
func (o *outageCount) end(now time.Time, grace time.Duration) {
	if length := now.Sub(o.changed); length > grace {
		o.count, o.counted = o.count+1, now
	} else if o.shared {
		if o.brief, o.counted = o.brief+length, now; o.brief > grace {
			o.count, o.brief = o.count+1, 0
		}
	}
	o.out, o.changed = false, now
}

// noteReturns ends the outages of the nodes that are back. A node without a view cannot measure outages, so it discards
// those in progress.
func (m *Machine) noteReturns() {
	for i := range m.outages {
		o := &m.outages[i]
		if m.roster.own == nil {
			o.out = false
		} else if _, back := m.roster.member(m.roster.self.Group, o.node); back && o.out {
			o.end(m.now, m.grace())
		}
	}
}

// forgetOutages drops the counts of the nodes that have had no outage for outageMemory, or are gone for that long.
func (m *Machine) forgetOutages() {
	m.outages = slices.DeleteFunc(m.outages, func(o outageCount) bool {
		if o.out {
			return m.now.Sub(o.changed) > outageMemory+m.grace()
		}
		return m.now.Sub(o.counted) > outageMemory
	})
}

// unstableClaims returns a claim for each unstable node of this group.
func (m *Machine) unstableClaims() (claims []claim) {
	for _, o := range m.outages {
		if o.count >= unstableAfter {
			detail := fmt.Sprintf("removed repeatedly without notice, for more than %s in total", time.Duration(o.count)*m.grace())
			claims = append(claims, claim{
				Symptom: Symptom{Code: CodeUnstable, Rail: NoRail, Detail: detail}, Extent: extentHost, Node: o.node, Count: 1,
			})
		}
	}
	return claims
}
