package torture

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"rollcall/control"
	"rollcall/tests/lab/peers"
	"rollcall/view/publish"
)

// crash is a node that was crashed on purpose.
type crash struct {
	victim string
	fault  control.Time
	back   control.Time // when it was booted; 0: not yet
	found  control.Time // when the view without it was decided; 0: it never was

	foundByPeers control.Time // when the first of the peers removed it; 0: none did
}

// removal is a view change that took a node out.
type removal struct {
	node string
	publish.EventDocument
}

// at is when the removal was decided, as far as the record tells.
func (r *removal) at() control.Time { return control.Time(cmp.Or(r.CommitNS, r.InstallNS)) }

// since is when the evidence for the removal began, as far as the record tells.
func (r *removal) since() control.Time {
	return control.Time(cmp.Or(r.LastEvidenceNS, r.VerdictNS, r.CommitNS, r.InstallNS))
}

// account is what the nodes recorded during one scenario.
type account struct {
	live     []removal               // of nodes that lived and could be reached
	excused  []removal               // of nodes that the fault made unreachable
	elected  []publish.EventDocument // leaders, in order
	views    int
	splits   []string // epochs of which two nodes have different views
	recorded int      // events
}

// number names a view, of a group or of the cluster.
type number struct {
	instance uint32
	level    uint8
	group    uint16
	epoch    uint64

	generation string // of a group, which numbers its views anew in each
}

func numberOf(e *publish.EventDocument) number {
	n := number{instance: e.Instance, level: e.Level, group: e.Group, epoch: e.To}
	if !e.Top {
		n.generation, _, _ = strings.Cut(e.Ballot, ".")
	}
	return n
}

// audit judges what the nodes recorded from a moment on. Only crashed nodes may have been removed, once for each crash,
// and by removals for which excused holds.
func audit(events map[string][]publish.EventDocument, from control.Time, crashes []crash, excused func(*removal) bool) account {
	var a account
	hashes := map[number]map[string][]string{}
	removals := map[number]map[string]publish.EventDocument{}
	inGroups := map[string][]publish.EventDocument{} // by who was removed there, what the deciding leaders told
	epochs := epochsOf(events)
	for _, node := range slices.Sorted(maps.Keys(events)) {
		for _, e := range events[node] {
			n := numberOf(&e)
			if e.Kind == "installed" && e.Hash != "" { // splits are looked for in all that is known
				if hashes[n] == nil {
					hashes[n] = map[string][]string{}
				}
				hashes[n][e.Hash] = append(hashes[n][e.Hash], node)
			}
			if control.Time(e.AtNS).Before(from) {
				continue
			}
			a.recorded++
			switch {
			case e.Kind == "elected":
				a.elected = append(a.elected, e)
			case e.Kind != "installed":
			case !e.Top: // the next epoch follows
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
					break // it caught up; who installed each view tells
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

// epochs are those of the cluster that somebody installed, ascending, by instance. Not every number is used.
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

// skipped reports whether there were epochs between the one that a node had and the one that it installed.
func (all epochs) skipped(e *publish.EventDocument) bool {
	l := all[e.Instance]
	next, _ := slices.BinarySearch(l, e.From+1)
	return next < len(l) && l[next] < e.To
}

// withEvidence is a removal from the cluster's view with what it rests on: where only members of a group were removed,
// that group's leader knows.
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

// electedWithin counts the leaders elected within a span of time.
func (a *account) electedWithin(from, to control.Time) (n int) {
	for i := range a.elected {
		if at := control.Time(a.elected[i].AtNS); !at.Before(from) && at.Before(to) {
			n++
		}
	}
	return n
}

// explains reports whether the removal is that of the crashed node. The old self of a node
// that boots before it was removed is removed when the new one says so.
func (c *crash) explains(r *removal) bool {
	const reboot = 5 * time.Second
	return c.victim == r.node && c.fault.Before(r.at()) && (c.back == 0 || r.since().Before(c.back.Add(reboot)))
}

// intervals is how long it took to decide on the view without the node.
func (c *crash) intervals(interval time.Duration) float64 {
	return float64(c.found.Since(c.fault)) / float64(interval)
}

// auditPeers lists the nodes that agents removed though they lived and could be reached, as
// audit does. What agents say that the fault concerns does not count.
func auditPeers(removals []peers.Removal, crashes []crash, touched, excused func(node string) bool) []string {
	var live []string
	for _, r := range removals {
		crashed := slices.ContainsFunc(crashes, func(c crash) bool {
			const rumour = 2 * time.Second // until everybody has heard of its return
			mine := c.victim == r.Node || c.victim == r.By
			return mine && c.fault.Before(r.At) && (c.back == 0 || r.At.Before(c.back.Add(rumour)))
		})
		if !crashed && !excused(r.Node) && !touched(r.By) && !slices.Contains(live, r.Node) {
			live = append(live, r.Node)
		}
	}
	slices.Sort(live)
	return live
}
