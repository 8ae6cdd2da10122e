package torture

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/tests/lab/cluster"
	"rollcall/view"
	"rollcall/view/publish"
)

// autoReadmit acts as an operator who readmits quarantined nodes, until stop is called or ctx is done. It readmits the
// named nodes and the nodes that this scenario crashed, because the lab caused their failures.
func (t *trial) autoReadmit(ctx context.Context, names ...string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var done sync.WaitGroup
	done.Go(func() {
		for ; ctx.Err() == nil; cluster.Sleep(ctx, 100*time.Millisecond) {
			for _, asked := range t.nodesWithValidView() {
				for _, name := range t.quarantinedBy(asked) {
					if slices.Contains(names, name) || t.wasCrashed(name) {
						t.readmit(ctx, asked, name)
					}
				}
			}
		}
	})
	return func() {
		cancel()
		done.Wait()
	}
}

// nodesWithValidView returns the nodes that have a valid view. All of them must be asked about quarantine, because only
// a node's own group knows about it, and after an outage not even every member does.
func (t *trial) nodesWithValidView() []string {
	return slices.DeleteFunc(slices.Clone(t.cluster.Names()), func(name string) bool {
		d := t.watch.State(name).View
		return d == nil || !d.Valid
	})
}

// quarantinedBy returns the nodes that the given node reports as quarantined.
func (t *trial) quarantinedBy(by string) (names []string) {
	if d := t.watch.State(by).View; d != nil {
		for _, m := range d.Members {
			if m.State == view.Quarantined {
				names = append(names, m.Name)
			}
		}
	}
	return names
}

// readmit asks one node to readmit another. It ignores errors, because the caller retries while the node is in
// quarantine.
func (t *trial) readmit(ctx context.Context, asked, name string) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if n, err := t.cluster.Node(asked); err == nil {
		_ = n.Client().Do(ctx, publish.Order{Verb: publish.Readmit, Node: name})
	}
}

// quarantinedNode is a node that was quarantined during a scenario.
type quarantinedNode struct {
	node     string
	removals int // removals counts the node's removals during outages in this scenario.
}

// describe reports that the node was quarantined after limit removals. Some of those may have happened in earlier
// scenarios, and more may have followed after the node was readmitted.
func (n quarantinedNode) describe(limit int) string {
	s := fmt.Sprintf("%s quarantined after %d removals", n.node, limit)
	switch {
	case n.removals < limit:
		s += fmt.Sprintf(", %d of them in this scenario", n.removals)
	case n.removals > limit:
		s += fmt.Sprintf(", removed %d times in all", n.removals)
	}
	return s
}

// sharedWithin is the longest time between a removal and another failure that may keep the removal from counting
// towards quarantine (G13), at intervals of up to 100 ms.
const sharedWithin = 2 * time.Second

// mayBeShared reports whether another node failed, or a leader was elected, at about the time of a removal.
func (f *findings) mayBeShared(r *removal, crashes []crash) bool {
	near := func(at rules.Time) bool { return r.at().Since(at).Abs() <= sharedWithin }
	return slices.ContainsFunc(slices.Concat(f.live, f.excused), func(o removal) bool { return o.node != r.node && near(o.at()) }) ||
		slices.ContainsFunc(crashes, func(c crash) bool { return c.removed != 0 && near(c.removed) }) ||
		slices.ContainsFunc(f.elected, func(e publish.EventDocument) bool { return near(rules.Time(e.AtNS)) })
}

// checkQuarantines checks the quarantine events since the given time. Only nodes whose removal is justified may be
// quarantined, and they may return only when an operator readmits them.
func checkQuarantines(
	events map[string][]publish.EventDocument, from rules.Time, limit int, a *findings, crashes []crash, excused []string,
) (list []quarantinedNode, violations []string) {
	held, readmitted := map[string]bool{}, map[string]bool{}
	for _, recorded := range events {
		for _, e := range recorded {
			if rules.Time(e.AtNS).Before(from) {
				continue
			}
			for _, name := range e.Nodes { // Other kinds of event also list nodes.
				switch e.Kind {
				case protocol.EventQuarantined.String():
					held[name] = true
				case protocol.EventReadmitted.String():
					readmitted[name] = true
				}
			}
		}
	}
	removals, own := map[string]int{}, map[string]int{}
	for i := range a.excused {
		r := &a.excused[i]
		removals[r.node]++
		if !a.mayBeShared(r, crashes) {
			own[r.node]++
		}
	}
	for _, name := range excused {
		if n := own[name]; limit > 0 && n >= limit && !held[name] {
			violations = append(violations, fmt.Sprintf("%s was removed %d times but was not quarantined", name, n))
		} else if limit > 0 && n > limit && !readmitted[name] {
			violations = append(violations, fmt.Sprintf("%s was removed %d times, although it should have been quarantined after %d removals",
				name, n, limit))
		}
		if held[name] {
			list = append(list, quarantinedNode{name, removals[name]})
			delete(held, name)
		}
	}
	for _, c := range crashes {
		delete(held, c.victim)
	}
	for i := range a.live { // These removals are checked separately, and a stall may excuse them.
		delete(held, a.live[i].node)
	}
	for name := range held {
		violations = append(violations, name+" was quarantined for no reason")
	}
	slices.Sort(violations)
	return list, violations
}
