package control

import (
	"hash/fnv"
	"slices"
	"time"
)

// groupReport is what a node of a large cluster says about its group in each request to join. It lets founders count
// waiting nodes by group. The report travels in fields of Message that all releases accept and ignore in a join.
type groupReport struct {
	group    uint16
	rpc      string // the sender's address
	rank     int    // the sender's rank in its group
	waiting  int    // the nodes that the sender speaks for, itself included and founders excluded
	complete uint64 // hashNames of the group if all those nodes wait and none holds a register, otherwise 0
	at       Time   // when a founder received the report
}

// reportFor is how long a founder redirects a group's nodes to the relay that reported last. A relay asks its contacts
// in turn, about one a second.
const reportFor = 10 * time.Second

// addTo writes the report into a request to join.
func (g groupReport) addTo(m *Message) {
	m.Epoch, m.Version, m.Answer = uint64(g.rank), g.complete, &Answer{Status: AnswerRelayed, Waiting: g.waiting}
}

// reportIn returns the report in a request to join, and whether there is one.
func reportIn(m *Message) (groupReport, bool) {
	if m.Level != 0 || m.Answer == nil || m.Answer.Status != AnswerRelayed || m.Epoch >= Slots {
		return groupReport{}, false
	}
	return groupReport{group: m.Group, rpc: m.From.RPC, rank: int(m.Epoch), waiting: min(m.Answer.Waiting, Slots), complete: m.Version}, true
}

// recordGroup stores a report unless a node of lower rank speaks for the group. In that case it returns that node's
// address.
func (w *waiting) recordGroup(n *member, now Time, g groupReport) (relay string) {
	g.at = now
	switch i := slices.IndexFunc(w.groups, func(o groupReport) bool { return o.group == g.group }); {
	case i < 0 && len(w.groups) < len(n.cfg.Inventory):
		w.groups = append(w.groups, g)
	case i < 0:
	case w.groups[i].rank < g.rank && w.groups[i].rpc != g.rpc && now.Since(w.groups[i].at) < reportFor:
		return w.groups[i].rpc
	default:
		w.groups[i] = g
	}
	return ""
}

// inGroups returns how many nodes wait according to recent reports.
func (w *waiting) inGroups(n *member, now Time) (count int) {
	for i := range w.groups {
		if g := &w.groups[i]; now.Since(g.at) < n.cfg.around() {
			count += g.waiting
		}
	}
	return count
}

// wholeGroupWaits reports whether all the named nodes except founders have recently asked to join, either directly or
// through a relay whose configuration lists the same nodes.
func (w *waiting) wholeGroupWaits(n *member, names []string) bool {
	if !slices.ContainsFunc(names, func(name string) bool { return !w.now[name] && !w.before[name] && !n.cfg.isFounder(name) }) {
		return true
	}
	hash := hashNames(names)
	return slices.ContainsFunc(w.groups, func(g groupReport) bool { return g.complete == hash && n.now.Since(g.at) < n.cfg.around() })
}

// hashNames returns a hash of a list of node names. It is never 0.
func hashNames(names []string) uint64 {
	h := fnv.New64a()
	for _, name := range names {
		_, _ = h.Write(append([]byte(name), 0)) // a hash accepts every write
	}
	return h.Sum64() | 1
}

// isFounder reports whether the named node is a founder of the cluster.
func (c *Config) isFounder(name string) bool { return slices.Contains(c.allFounders, name) }

// nonFounders counts the named nodes that are not founders.
func (c *Config) nonFounders(names []string) (count int) {
	for _, name := range names {
		if !c.isFounder(name) {
			count++
		}
	}
	return count
}
