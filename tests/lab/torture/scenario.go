package torture

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"time"

	"rollcall/dataplane/plane"
	"rollcall/tests/lab/cluster"
)

// scenario describes one kind of fault.
type scenario struct {
	name string
	// run applies the fault until ctx is done. It does not need to heal links or to resume or restart daemons, because
	// the caller does that afterwards.
	run func(ctx context.Context, f *trial) error
	// changesLeader is set if the fault can depose the leader, so that a removal may have to wait for an election.
	changesLeader bool
	// runsAlone is set if the fault can hit any node or all nodes, so that no other node is crashed meanwhile.
	runsAlone bool
	// stallsNetwork is set if no leader may decide on a removal once the nodes are reachable again (G12).
	stallsNetwork bool
	needsHeads    bool // needsHeads is set if the scenario applies only to a cluster with head nodes.
}

// allScenarios returns all scenarios. Do not change their names, because users select them with --scenario.
func allScenarios() []scenario {
	all := []scenario{{name: "nothing", run: func(ctx context.Context, _ *trial) error { <-ctx.Done(); return nil }}}
	cpus := runtime.NumCPU()
	for _, load := range []struct{ kind, name string }{
		{"busy", "busy threads"}, {"nice", "nice -20 threads"}, {"fifo", "SCHED_FIFO threads"},
	} {
		all = append(all,
			scenario{name: load.name + " on half the CPUs", run: loaded(load.kind, max(cpus/2, 1))},
			scenario{name: load.name + " on all CPUs", run: loaded(load.kind, cpus)})
	}
	return append(all,
		scenario{name: "timer storm on all CPUs", run: loaded("timers", cpus)},
		scenario{name: "a third of the daemons stopped", run: stopped},
		scenario{name: "the leader's daemon stopped", run: leaderStopped},
		scenario{name: "5 % loss at one node", run: lossy((*trial).member, 50, 50)},
		scenario{name: "20 % loss at one node", run: lossy((*trial).member, 200, 200)},
		scenario{name: "80 % loss to one node", run: lossy((*trial).member, 800, 0)},
		scenario{name: "80 % loss from one node", run: lossy((*trial).member, 0, 800)},
		scenario{name: "80 % loss to the leader", run: lossy((*trial).leader, 800, 0), changesLeader: true},
		scenario{name: "80 % loss from the leader", run: lossy((*trial).leader, 0, 800), changesLeader: true},
		scenario{name: "bursts of congestion", run: congested},
		scenario{name: "a link down 1 s, up 1 s", run: flipping},
		scenario{name: "partition 11/5, and heal", run: partitioned, changesLeader: true},
		scenario{name: "daemons restarted in a row", run: restarted},
		scenario{name: "a member flooded", run: flooded((*trial).member)},
		scenario{name: "the leader flooded", run: flooded((*trial).leader)},
		scenario{name: "network stalls", run: networkStalls, runsAlone: true, stallsNetwork: true},
		scenario{name: "outages of any hosts", run: randomOutages, runsAlone: true},
		scenario{name: "work on the head nodes", run: workOnHeads, runsAlone: true, needsHeads: true},
	)
}

// loaded returns a fault that runs a CPU load on the given number of CPUs.
func loaded(kind string, cpus int) func(context.Context, *trial) error {
	return func(ctx context.Context, f *trial) error {
		_, err := f.runLabCommand(ctx, "hog", kind, "--cpus", fmt.Sprint(cpus), "--for", hogDuration.String())
		return err
	}
}

// hogDuration is longer than any scenario. The load is killed when its scenario ends.
const hogDuration = time.Hour

// stopped suspends the daemons of a third of the nodes, excluding the leader.
func stopped(ctx context.Context, f *trial) error {
	names, err := f.members(ctx, len(f.cluster.Names())/3)
	if err != nil {
		return err
	}
	return f.stop(ctx, names...)
}

func leaderStopped(ctx context.Context, f *trial) error {
	leader, err := f.leader(ctx)
	if err != nil {
		return err
	}
	return f.stop(ctx, leader)
}

// lossy returns a fault that drops frames to and from one node, at rates given in thousandths. The node may be removed
// if it loses more than half of its frames.
func lossy(target func(*trial, context.Context) (string, error), to, from uint32) func(context.Context, *trial) error {
	return func(ctx context.Context, f *trial) error {
		name, err := target(f, ctx)
		if err != nil {
			return err
		}
		f.markAffected(name)
		unreachable := max(to, from) > 500
		since := plane.Now()
		if unreachable {
			f.beginOutage(name)
		}
		if err := f.cluster.SetLoss(to, from, name); err != nil {
			return err
		}
		<-ctx.Done()
		f.markDamaged(name)
		if unreachable {
			return f.checkLossyNode(name, since)
		}
		return f.checkNamed(name, since)
	}
}

func flipping(ctx context.Context, f *trial) error {
	name, err := f.member(ctx)
	if err != nil {
		return err
	}
	began := plane.Now()
	if err := f.cluster.Flip(time.Second, name); err != nil {
		return err
	}
	<-ctx.Done()
	// Heal now, because flapping that continued after this point would not be recorded as an outage.
	err = f.cluster.Heal(name)
	f.markDamaged(name)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.outages = append(f.outages, flips(name, began, plane.Now(), time.Second)...)
	return err
}

// minority returns a set of nodes without a quorum that includes the leader. In a cluster with several groups it
// returns a whole group, because the rest of a partly isolated group might lose its quorum too. That is the leader's
// group, or the first group if the leader is in the group of the crash victims. The head nodes are a quorum, so if
// the leader is one of them, it returns the leader and the first rack.
func (t *trial) minority(ctx context.Context) ([]string, error) {
	leader, err := t.leader(ctx)
	if err != nil {
		return nil, err
	}
	groups := t.cluster.Groups()
	if len(groups) == 1 {
		others, err := t.members(ctx, len(t.cluster.Names())*5/16-1)
		return append(others, leader), err
	}
	if len(t.cluster.Heads()) > 0 {
		return append(groups[1], leader), nil
	}
	groups = groups[:len(groups)-1]
	return groups[max(0, slices.IndexFunc(groups, func(g []string) bool { return slices.Contains(g, leader) }))], nil
}

// partitioned repeatedly isolates a minority and heals the partition.
func partitioned(ctx context.Context, f *trial) error {
	minority, err := f.minority(ctx)
	if err != nil {
		return err
	}
	// Otherwise the minority would be in quarantine after the third partition.
	defer f.autoReadmit(ctx, minority...)()
	for ctx.Err() == nil {
		f.beginOutage(minority...)
		if err := f.cluster.Partition(minority); err != nil {
			return err
		}
		cluster.Sleep(ctx, 2*time.Second)
		if err := f.cluster.Heal(minority...); err != nil {
			return err
		}
		f.endOutage(minority...)
		cluster.Sleep(ctx, 3*time.Second)
	}
	return nil
}
