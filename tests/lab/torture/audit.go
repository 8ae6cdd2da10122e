package torture

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"rollcall/control/rules"
	"rollcall/tests/lab/peers"
	"rollcall/view/publish"
)

// crash records a deliberate crash of a node.
type crash struct {
	victim   string
	fault    rules.Time
	rebooted rules.Time // rebooted is the time of the next boot, or 0 before that.
	removed  rules.Time // removed is the time at which the removal was committed, or 0 if it never was.

	removedByPeers rules.Time // removedByPeers is the time of the first removal by Plan.Peer, or 0.
}

// removal is a view change that removed a node.
type removal struct {
	node string
	publish.EventDocument
}

// at returns the commit time of the removal, or the installation time if the event lacks it.
func (r *removal) at() rules.Time { return rules.Time(cmp.Or(r.CommitNS, r.InstallNS)) }

// since returns the time at which the evidence for the removal begins, or the closest time that the event contains.
func (r *removal) since() rules.Time {
	return rules.Time(cmp.Or(r.LastEvidenceNS, r.VerdictNS, r.CommitNS, r.InstallNS))
}

// findings summarizes the events of one scenario.
type findings struct {
	live     []removal               // live lists the removals of nodes that were alive and reachable.
	excused  []removal               // excused lists the removals of nodes that the fault made unreachable.
	elected  []publish.EventDocument // elected lists the elections in chronological order.
	views    int
	splits   []string // splits describes the epochs for which two nodes have different views.
	recorded int      // recorded is the number of events.
}

// viewID identifies a view of a group or of the cluster.
type viewID struct {
	instance uint32
	level    uint8
	group    uint16
	epoch    uint64

	generation string // generation is set for a group's view, because numbering restarts in each generation.
}

func viewIDOf(e *publish.EventDocument) viewID {
	n := viewID{instance: e.Instance, level: e.Level, group: e.Group, epoch: e.To}
	if !e.Top {
		n.generation, _, _ = strings.Cut(e.Ballot, ".")
	}
	return n
}

// audit classifies the events since the given time. Each crash explains one removal. Any other removal counts as that
// of a live node unless excused returns true for it.
func audit(events map[string][]publish.EventDocument, from rules.Time, crashes []crash, excused func(*removal) bool) findings {
	var a findings
	hashes := map[viewID]map[string][]string{}
	removals := map[viewID]map[string]publish.EventDocument{}
	// inGroups maps each node to the group leaders' events that removed it.
	inGroups := map[string][]publish.EventDocument{}
	epochs := epochsOf(events)
	for _, node := range slices.Sorted(maps.Keys(events)) {
		for _, e := range events[node] {
			n := viewIDOf(&e)
			// Look for conflicting views in all events, including earlier ones.
			if e.Kind == "installed" && e.Hash != "" {
				if hashes[n] == nil {
					hashes[n] = map[string][]string{}
				}
				hashes[n][e.Hash] = append(hashes[n][e.Hash], node)
			}
			if rules.Time(e.AtNS).Before(from) {
				continue
			}
			a.recorded++
			switch {
			case e.Kind == "elected":
				a.elected = append(a.elected, e)
			case e.Kind != "installed":
			case !e.Top: // A cluster epoch will follow this group view.
				for _, gone := range e.Removed {
					if e.CommitNS != 0 {
						inGroups[gone] = append(inGroups[gone], e)
					}
				}
			default:
				if removals[n] == nil {
					removals[n] = map[string]publish.EventDocument{}
					a.views++
				}
				if epochs.skipped(&e) {
					break // This node caught up over several epochs. Other nodes report each of them.
				}
				for _, gone := range e.Removed {
					if known, ok := removals[n][gone]; !ok || known.VerdictNS == 0 {
						removals[n][gone] = e
					}
				}
			}
		}
	}
	slices.SortFunc(a.elected, func(x, y publish.EventDocument) int { return cmp.Compare(x.AtNS, y.AtNS) })
	a.elected = slices.CompactFunc(a.elected, func(x, y publish.EventDocument) bool { return x.Instance == y.Instance && x.Ballot == y.Ballot })
	for n, list := range hashes {
		if len(list) > 1 {
			a.splits = append(a.splits, fmt.Sprintf("view %d.%d: %v", n.instance, n.epoch, list))
		}
	}
	slices.Sort(a.splits)
	var all []removal
	for _, list := range removals {
		for node, e := range list {
			all = append(all, removal{node, withEvidence(e, inGroups[node])})
		}
	}
	slices.SortFunc(all, func(x, y removal) int { return cmp.Compare(x.at(), y.at()) })
	unexplained := slices.Clone(crashes)
	for i := range all {
		r := &all[i]
		switch c := slices.IndexFunc(unexplained, func(c crash) bool { return c.explains(r) }); {
		case c >= 0:
			unexplained = slices.Delete(unexplained, c, c+1)
		case excused(r):
			a.excused = append(a.excused, *r)
		default:
			a.live = append(a.live, *r)
		}
	}
	return a
}

// epochs lists the installed cluster epochs of each instance in ascending order. The numbers can have gaps.
type epochs map[uint32][]uint64

func epochsOf(events map[string][]publish.EventDocument) epochs {
	all := epochs{}
	for _, list := range events {
		for i := range list {
			if e := &list[i]; e.Kind == "installed" && e.Top {
				all[e.Instance] = append(all[e.Instance], e.To)
			}
		}
	}
	for _, l := range all {
		slices.Sort(l)
	}
	return all
}

// skipped reports whether other epochs exist between the node's previous epoch and the one that it installed.
func (all epochs) skipped(e *publish.EventDocument) bool {
	l := all[e.Instance]
	next, _ := slices.BinarySearch(l, e.From+1)
	return next < len(l) && l[next] < e.To
}

// withEvidence adds the evidence to a removal from the cluster view. If only some members of a group were removed, the
// evidence is in the event of that group's leader.
func withEvidence(e publish.EventDocument, inGroup []publish.EventDocument) publish.EventDocument {
	if e.LastEvidenceNS != 0 {
		return e
	}
	for _, g := range inGroup {
		if at := cmp.Or(e.CommitNS, e.InstallNS); g.CommitNS <= at && g.LastEvidenceNS > e.LastEvidenceNS {
			e.LastEvidenceNS, e.VerdictNS, e.Why = g.LastEvidenceNS, g.VerdictNS, g.Why
		}
	}
	return e
}

// electedWithin counts the elections in a time range.
func (f *findings) electedWithin(from, to rules.Time) (n int) {
	for i := range f.elected {
		if at := rules.Time(f.elected[i].AtNS); !at.Before(from) && at.Before(to) {
			n++
		}
	}
	return n
}

// explains reports whether the crash is the cause of the removal. If a node reboots before it is removed, the old
// incarnation is removed when the new one contacts the leader, so the removal may come shortly after the reboot.
func (c *crash) explains(r *removal) bool {
	const reboot = 5 * time.Second
	return c.victim == r.node && c.fault.Before(r.at()) && (c.rebooted == 0 || r.since().Before(c.rebooted.Add(reboot)))
}

// intervals returns the time from the crash to the commit of the removal, in heartbeat intervals.
func (c *crash) intervals(interval time.Duration) float64 {
	return float64(c.removed.Since(c.fault)) / float64(interval)
}

// auditPeers returns the live, reachable nodes that the comparison service (Plan.Peer) removed. It ignores removals by
// agents that the fault affects.
func auditPeers(removals []peers.Removal, crashes []crash, affected, excused func(node string) bool) []string {
	var live []string
	for _, r := range removals {
		crashed := slices.ContainsFunc(crashes, func(c crash) bool {
			const gossipDelay = 2 * time.Second // This allows gossip to spread the news of the node's return.
			involved := c.victim == r.Node || c.victim == r.By
			return involved && c.fault.Before(r.At) && (c.rebooted == 0 || r.At.Before(c.rebooted.Add(gossipDelay)))
		})
		if !crashed && !excused(r.Node) && !affected(r.By) && !slices.Contains(live, r.Node) {
			live = append(live, r.Node)
		}
	}
	slices.Sort(live)
	return live
}
