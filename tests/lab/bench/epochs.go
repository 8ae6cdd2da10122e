package bench

import (
	"context"
	"errors"
	"slices"
	"time"

	"rollcall/tests/lab/bench/report"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/cost"
	"rollcall/view"
	"rollcall/view/publish"
)

// epochAftermath is the time in which the daemons finish the deferred work of an epoch.
const epochAftermath = 400 * time.Millisecond

// epochs measures the CPU time for one epoch with each daemon of Rollcall.
func (b *benchmark) epochs(ctx context.Context) {
	for _, c := range b.defaults() {
		if c.Service == report.Rollcall {
			b.step(ctx, "the epochs of "+c.String(), func(ctx context.Context) error { return b.measureEpochs(ctx, c) })
		}
	}
}

// measureEpochs starts two groups. A node in the root's group leaves and joins, and the other group is measured.
func (b *benchmark) measureEpochs(ctx context.Context, c contender) (err error) {
	o := c.options
	o.Groups, o.PerGroup, o.Nodes = 2, b.Size, 2*b.Size
	s, err := startRollcall(ctx, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.stop()) }()
	s.watch.Stop() // Otherwise the daemons would encode each event for the lab.
	if err := cluster.Sleep(ctx, b.Settle); err != nil {
		return err
	}
	visitor, pids, err := epochRoles(ctx, s)
	if err != nil {
		return err
	}
	var leader, member sample
	for trial := range b.Trials {
		used, err := leaveAndJoin[trial%2].measure(ctx, visitor, pids)
		if err != nil {
			return err
		}
		leader, member = append(leader, used[0]), append(member, used[1])
	}
	row := report.EpochCost{Name: c.Name, PerGroup: b.Size, Leader: leader.summary(), Member: member.summary()}
	b.report.EpochCosts = append(b.report.EpochCosts, row)
	return nil
}

// epochRoles returns a member of the root's group, and the process IDs of the other group's leader and of one of its
// members.
func epochRoles(ctx context.Context, s *rollcallService) (visitor *cluster.Node, pids []int, err error) {
	leaders, err := s.groupLeaders(ctx)
	if err != nil {
		return nil, nil, err
	}
	for i, names := range s.cluster.Groups() {
		members := cluster.Without(names, leaders[i], s.root)
		if last := members[len(members)-1]; slices.Contains(names, s.root) {
			visitor, err = s.cluster.Node(last)
		} else {
			pids = []int{s.pid(leaders[i]), s.pid(last)}
		}
	}
	return visitor, pids, err
}

// membershipChange is a command that causes an epoch, with the state that the node has afterwards.
type membershipChange struct {
	order publish.Order
	state view.State
}

var leaveAndJoin = []membershipChange{
	{publish.Order{Verb: publish.Leave, UntilStart: true}, view.Left},
	{publish.Order{Verb: publish.Join}, view.Alive},
}

// apply gives the command to a node, and waits until the node shows its new state.
func (c membershipChange) apply(ctx context.Context, n *cluster.Node) error {
	if err := n.Client().Do(ctx, c.order); err != nil {
		return err
	}
	return awaitView(ctx, n, "the state "+c.state.String(), func(d *publish.Document) bool {
		return slices.ContainsFunc(d.Members, func(m publish.Member) bool { return m.Name == n.Name && m.State == c.state })
	})
}

// measure applies the change to a node, and returns the CPU time that each process has used until its aftermath ended.
func (c membershipChange) measure(ctx context.Context, n *cluster.Node, pids []int) (used []time.Duration, err error) {
	ctx, cancel := withTimeout(ctx, trialTimeout)
	defer cancel()
	before, err := cost.Totals(pids)
	if err := errors.Join(err, c.apply(ctx, n), cluster.Sleep(ctx, epochAftermath)); err != nil {
		return nil, err
	}
	after, err := cost.Totals(pids)
	for i := range after {
		used = append(used, after[i].CPU-before[i].CPU)
	}
	return used, err
}
