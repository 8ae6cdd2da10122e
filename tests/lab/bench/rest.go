package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"rollcall/dataplane/plane"
	"rollcall/tests/lab/bench/report"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/cost"
	"rollcall/tests/lab/noise"
)

// A Rollcall cluster with more than fastNodesMax nodes uses an interval of at least slowInterval, because its nodes
// share one CPU and would not finish starting otherwise.
const (
	fastNodesMax = 64
	slowInterval = 100 * time.Millisecond
)

// restSpan is the length of a short measurement at rest. It is a multiple of the period of Rollcall's probes.
const restSpan = 10 * time.Second

// restSettle is the time before that. It outlasts the release of memory, which follows 10 s after a daemon's start.
const restSettle = 12 * time.Second

// cost measures the cost of each service at its faster settings. Unlike in slowdown, the services run one after
// another, because each may need most of the host.
func (b *benchmark) cost(ctx context.Context) {
	for _, nodes := range b.CostNodes {
		var ours []contender
		for _, interval := range b.intervalsAt(nodes) {
			ours = append(ours, rollcall(b.withoutXDP(), interval))
		}
		for _, c := range append(ours, b.peersAt(nodes)...) {
			b.step(ctx, fmt.Sprintf("%d nodes of %v at rest", nodes, c), func(ctx context.Context) error {
				s, err := c.start(ctx, nodes)
				if err != nil {
					return err
				}
				return errors.Join(b.record(ctx, restSettle, restSpan, &restingLab{service: s, name: c.Name}), s.stop())
			})
		}
	}
}

// intervalsAt returns Rollcall's intervals for a cluster size. Up to Plan.Size, those are all that were compared.
func (b *benchmark) intervalsAt(nodes int) []time.Duration {
	switch longest := slices.Max(b.Intervals); {
	case nodes > fastNodesMax:
		return []time.Duration{max(longest, slowInterval)}
	case nodes > b.Size:
		return []time.Duration{longest}
	}
	all := slices.Clone(b.Intervals)
	for _, t := range b.tuned {
		if t.service == report.Rollcall && t.stable != 0 && !slices.Contains(all, t.stable) {
			all = append(all, t.stable)
		}
	}
	return all
}

// peersAt returns the other services with their lowest stable timers, unless those were found in a smaller cluster.
func (b *benchmark) peersAt(nodes int) (list []contender) {
	for _, t := range b.tuned {
		if t.service != report.Rollcall && t.stable != 0 && nodes <= b.Size {
			list = append(list, t.with(t.stable))
		}
	}
	return list
}

// restingLab is a service in which nothing fails, with its recording.
type restingLab struct {
	service
	name      report.Name
	nodes     map[string]*noise.Node
	groups    [][]*noise.Node // groups starts with the root's group.
	aged      []string        // aged lists the members that have done the work of one day.
	disturbed bool            // disturbed is set if a node was removed or a leader changed during the recording.
}

// record lets the labs settle, records them for the span, and reports their cost.
func (b *benchmark) record(ctx context.Context, settle, span time.Duration, labs ...*restingLab) (err error) {
	owners := noise.Owners{}
	for _, l := range labs {
		defer l.unobserved()()
		l.nodes = map[string]*noise.Node{}
		for _, name := range l.lab().Names() {
			if l.nodes[name], err = owners.Add(l.pid(name)); err != nil {
				return fmt.Errorf("%s of %v: %w", name, l.name, err)
			}
		}
	}
	if err := cluster.Sleep(ctx, settle); err != nil {
		return err
	}
	began := plane.Now()
	if err := noise.Record(ctx, owners, span, b.report.Checks[0].Interrupt); err != nil {
		return err
	}
	for _, l := range labs {
		l.disturbed = checkRest(l, began) != nil
		if err := l.assignRoles(ctx); err != nil {
			return err
		}
		for _, role := range []string{report.Member, report.AgedMember, report.Leader} {
			if err := b.reportCost(l, role, span); err != nil {
				return err
			}
		}
	}
	return nil
}

// assignRoles marks the leaders and sorts the nodes into groups.
func (l *restingLab) assignRoles(ctx context.Context) error {
	leaders, err := l.groupLeaders(ctx)
	for _, names := range l.lab().Groups() {
		var group []*noise.Node
		for _, name := range names {
			l.nodes[name].Leader = slices.Contains(leaders, name)
			group = append(group, l.nodes[name])
		}
		if l.groups = append(l.groups, group); slices.Contains(names, l.leader()) {
			slices.Reverse(l.groups)
		}
	}
	return err
}

func (l *restingLab) roleOf(node string) string {
	switch {
	case l.nodes[node].Leader:
		return report.Leader
	case slices.Contains(l.aged, node):
		return report.AgedMember
	}
	return report.Member
}

// reportCost reports the mean cost of the nodes in a role, if there are any.
func (b *benchmark) reportCost(l *restingLab, role string, span time.Duration) error {
	row := report.Rest{Name: l.name, Nodes: len(l.nodes), Groups: len(l.groups), Role: role, Span: span, Disturbed: l.disturbed}
	var longest sample
	for name, n := range l.nodes {
		if l.roleOf(name) != role {
			continue
		}
		memory, err := cost.ReadFootprint(l.pid(name))
		if err != nil {
			return fmt.Errorf("%s of %v: %w", name, l.name, err)
		}
		u := n.Usage()
		row.Process, row.Kernel, longest = row.Process+u.Process, row.Kernel+u.Kernel, append(longest, u.Longest)
		row.Interruptions += float64(u.Interruptions)
		row.Resident, row.Private = row.Resident+memory.Resident, row.Private+memory.Private
	}
	if count := int64(len(longest)); count > 0 {
		seconds := float64(count) * span.Seconds()
		row.Process, row.Kernel = time.Duration(float64(row.Process)/seconds), time.Duration(float64(row.Kernel)/seconds)
		row.Interruptions, row.Longest = row.Interruptions/seconds, longest.quantile(0.5)
		row.Resident, row.Private = row.Resident/count, row.Private/count
		b.report.Rest = append(b.report.Rest, row)
	}
	return nil
}
