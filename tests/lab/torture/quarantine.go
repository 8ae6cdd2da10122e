package torture

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"rollcall/control"
	"rollcall/view"
	"rollcall/view/publish"
)

// letBackIn has nodes that are held in quarantine readmitted, as an operator does, until it is stopped or ctx ends:
// those that were crashed in this scenario, since what flaps there is the lab, and the named ones.
func (f *field) letBackIn(ctx context.Context, names ...string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var done sync.WaitGroup
	done.Go(func() {
		for ; ctx.Err() == nil; sleep(ctx, 100*time.Millisecond) {
			for _, asked := range f.spokesmen() {
				for _, name := range f.held(asked) {
					if slices.Contains(names, name) || f.wasCrashed(name) {
						f.readmit(ctx, asked, name)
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

// spokesmen are all nodes with a valid view: only in its group it is known who is in quarantine, and after an outage
// not by everybody there.
func (f *field) spokesmen() []string {
	return slices.DeleteFunc(slices.Clone(f.cluster.Names()), func(name string) bool {
		d := f.watch.Sight(name).View
		return d == nil || !d.Valid
	})
}

// held are the nodes that a node shows in quarantine.
func (f *field) held(by string) (names []string) {
	if d := f.watch.Sight(by).View; d != nil {
		for _, m := range d.Members {
			if m.State == view.Quarantined {
				names = append(names, m.Name)
			}
		}
	}
	return names
}

// readmit asks a node to let another back in, which stays in quarantine until that succeeds: then it is asked again.
func (f *field) readmit(ctx context.Context, asked, name string) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if n, err := f.cluster.Node(asked); err == nil {
		_ = n.Client().Do(ctx, publish.Order{Verb: publish.Readmit, Node: name})
	}
}

// flapped is a node that was put in quarantine.
type flapped struct {
	node     string
	removals int // of a node that could not be reached, in the scenario
}

// describe tells after how many removals that was: as many as the limit says, of which some may have been in
// allScenarios before this one, and more may have followed once it was readmitted.
func (f flapped) describe(limit int) string {
	s := fmt.Sprintf("%s quarantined after %d removals", f.node, limit)
	switch {
	case f.removals < limit:
		s += fmt.Sprintf(", %d of them in this scenario", f.removals)
	case f.removals > limit:
		s += fmt.Sprintf(", removed %d times in all", f.removals)
	}
	return s
}

// sharedWithin is the longest time between a removal and another failure that may keep the removal from counting
// towards quarantine (G13), at intervals of up to 100 ms.
const sharedWithin = 2 * time.Second

// mayBeShared reports whether another node failed, or a leader was elected, at about the time of a removal.
func (a *account) mayBeShared(r *removal, crashes []crash) bool {
	near := func(at control.Time) bool { return r.at().Since(at).Abs() <= sharedWithin }
	return slices.ContainsFunc(slices.Concat(a.live, a.excused), func(o removal) bool { return o.node != r.node && near(o.at()) }) ||
		slices.ContainsFunc(crashes, func(c crash) bool { return c.found != 0 && near(c.found) }) ||
		slices.ContainsFunc(a.elected, func(e publish.EventDocument) bool { return near(control.Time(e.AtNS)) })
}

// quarantines judges who was put in quarantine from a moment on: nobody but those who may be
// removed, and they are let in again by order only.
func quarantines(events map[string][]publish.EventDocument, from control.Time, limit int, a *account, crashes []crash, excused []string) (list []flapped, wrong []string) {
	held, readmitted := map[string]bool{}, map[string]bool{}
	for _, recorded := range events {
		for _, e := range recorded {
			if control.Time(e.AtNS).Before(from) {
				continue
			}
			for _, name := range e.Nodes { // which events of other kinds have, too
				switch e.Kind {
				case control.EventQuarantined.String():
					held[name] = true
				case control.EventReadmitted.String():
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
			wrong = append(wrong, fmt.Sprintf("%s was removed %d times and is not held in quarantine", name, n))
		} else if limit > 0 && n > limit && !readmitted[name] {
			wrong = append(wrong, fmt.Sprintf("%s was removed %d times, though it is held in quarantine from the removal of number %d on", name, n, limit))
		}
		if held[name] {
			list = append(list, flapped{name, removals[name]})
			delete(held, name)
		}
	}
	for _, c := range crashes {
		delete(held, c.victim)
	}
	for i := range a.live { // judged by their removals, which a stall may excuse
		delete(held, a.live[i].node)
	}
	for name := range held {
		wrong = append(wrong, name+" was put in quarantine")
	}
	slices.Sort(wrong)
	return list, wrong
}
