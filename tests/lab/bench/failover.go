package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/tests/lab/bench/report"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/crashes"
	"rollcall/tests/lab/stalls"
	"rollcall/view/publish"
)

// trialsPerTurn is the number of crashes of each kind after which the next daemon has its turn.
const trialsPerTurn = 4

// failovers runs failover at each interval, unless there are too few groups.
func (b *benchmark) failovers(ctx context.Context) {
	if b.Groups < groupMin {
		return
	}
	for _, interval := range b.Intervals {
		c := rollcall(b.Options, interval)
		b.step(ctx, "crashes in groups at "+c.Setting, func(ctx context.Context) error { return b.failover(ctx, b.withOtherDaemon(c)) })
	}
}

// failover measures crashes of a member, of a group's leader and of the root. The daemons take turns, because a shared
// host's speed can change within a minute by more than they differ.
func (b *benchmark) failover(ctx context.Context, daemons []contender) error {
	for left := b.Trials; left > 0; left -= trialsPerTurn {
		for _, c := range daemons {
			if err := b.failoverTurn(ctx, c, min(left, trialsPerTurn)); err != nil {
				return fmt.Errorf("%v: %w", c, err)
			}
		}
	}
	return nil
}

// failoverTurn starts a cluster, and applies each kind of crash for the given number of trials.
func (b *benchmark) failoverTurn(ctx context.Context, c contender, trials int) (err error) {
	o := c.options
	o.Groups, o.PerGroup = b.Groups, b.Size/b.Groups
	if o.PerGroup < groupMin {
		return fmt.Errorf("groups of %d nodes would lose their quorum in a crash; raise --size or lower --groups", o.PerGroup)
	}
	recorder := stalls.Record()
	defer recorder.Stop()
	s, err := startRollcall(ctx, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.stop()) }()
	groups := &crashes.Groups{Cluster: s.cluster, Watch: s.watch}
	for _, f := range []crashes.GroupFault{crashes.Member, crashes.Leader, crashes.Root} {
		row := report.Failover{Victim: f.Name, Setting: c.Setting, Groups: o.Groups, PerGroup: o.PerGroup}
		for range trials {
			crash, err := crashInGroups(ctx, s, groups, f, recorder)
			if err != nil {
				return fmt.Errorf("crash %s: %w", f.Name, err)
			}
			b.addCrash(row, crash)
		}
	}
	return nil
}

// addCrash adds a crash to the report's row that has the same victim and setting as blank. If the report has no such
// row, addCrash appends blank first.
func (b *benchmark) addCrash(blank report.Failover, crash report.LeaderCrash) {
	i := slices.IndexFunc(b.report.Failover, func(f report.Failover) bool { return f.Victim == blank.Victim && f.Setting == blank.Setting })
	if i < 0 {
		i, b.report.Failover = len(b.report.Failover), append(b.report.Failover, blank)
	}
	row := &b.report.Failover[i]
	row.Crashes = append(row.Crashes, crash)
	var decided, last, spread sample
	for _, c := range row.Crashes {
		decided, last, spread = append(decided, c.Decided), append(last, c.Last), append(spread, c.Last-c.Decided)
	}
	row.Decided, row.Last, row.Spread = decided.summary(), last.summary(), spread.summary()
}

// crashInGroups crashes a node once and reboots it.
func crashInGroups(
	ctx context.Context, s *rollcallService, groups *crashes.Groups, f crashes.GroupFault, recorder *stalls.Recorder,
) (report.LeaderCrash, error) {
	ctx, cancel := withTimeout(ctx, trialTimeout)
	defer cancel()
	r, victims, before, err := groups.Crash(ctx, f)
	if err != nil {
		return report.LeaderCrash{}, err
	}
	// Leadership that keeps moving after the removal counts too, but the victim's return must not.
	if err := cluster.Sleep(ctx, 50*s.cluster.Options().Interval); err != nil {
		return report.LeaderCrash{}, err
	}
	end := plane.Now()
	if _, _, err := groups.Rejoin(ctx, before, victims); err != nil {
		return report.LeaderCrash{}, err
	}
	crash := report.LeaderCrash{Decided: r.Decided(), Last: r.Since(r.Last().At), Stall: recorder.Worst(r.Fault, rules.Time(r.Epoch.CommitNS))}
	for _, name := range cluster.Without(s.cluster.Names(), victims...) {
		crash.Elections += countElections(s.watch.State(name).Events, r.Fault, end)
	}
	crash.FalseRemovals = len(falselyRemoved(s.removals(r.Fault), len(s.cluster.Names()), victims[0]))
	return crash, nil
}

// countElections returns how often a node became a leader, at any level, in the given time range.
func countElections(events []publish.EventDocument, from, to rules.Time) (n int) {
	for _, e := range events {
		if at := rules.Time(e.AtNS); e.Kind == protocol.EventElected.String() && from <= at && at <= to {
			n++
		}
	}
	return n
}
