package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"text/tabwriter"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/crashes"
	"rollcall/tests/lab/stalls"
)

// groupResult holds the measurements for one kind of crash in a cluster with several groups.
type groupResult struct {
	crashes.GroupFault
	committed sample // committed holds the times from the crash to the commit of the epoch without the victims.
	last      sample // last holds the times from the crash until the last survivor installed that epoch.
	rejoin    sample // rejoin holds the times from the victims' boot until all nodes agreed.
	stalls    sample // stalls holds the longest stall of the host during each removal.
	others    int    // others counts the live nodes that were removed together with the victims.
}

// runGroups creates a cluster with several groups, crashes members, leaders and whole groups, and prints how long each
// removal took to reach all nodes.
func runGroups(ctx context.Context, out io.Writer, o cluster.Options, trials int, s *stalls.Recorder) (err error) {
	s.Reset()
	c, d, err := cluster.Launch(ctx, out, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Down()) }()
	w, err := c.Watch(c.Names()...)
	if err != nil {
		return err
	}
	defer w.Stop()
	floorTimes, err := floor(c, d, c.Options().Interval)
	if err != nil {
		return err
	}
	groups := &crashes.Groups{Cluster: c, Watch: w}
	var results []*groupResult
	for _, f := range groups.Faults() {
		h := &groupResult{GroupFault: f}
		for i := range trials {
			if err := h.measure(ctx, groups, s); err != nil {
				return fmt.Errorf("crash %d of %s: %w", i+1, f.Name, err)
			}
		}
		results = append(results, h)
	}
	return printGroupResults(out, c.Options(), results, floorTimes)
}

// measure crashes the victims once, reboots them, and records the times.
func (g *groupResult) measure(ctx context.Context, groups *crashes.Groups, stalls *stalls.Recorder) error {
	ctx, cancel := context.WithTimeoutCause(ctx, crashes.GroupTimeout, fmt.Errorf("timed out after %v", crashes.GroupTimeout))
	defer cancel()
	r, victims, before, err := groups.Crash(ctx, g.GroupFault)
	if err != nil {
		return err
	}
	g.committed = append(g.committed, r.Decided())
	g.last = append(g.last, r.Since(r.Last().At))
	g.stalls = append(g.stalls, stalls.Worst(r.Fault, r.Last().At))
	g.others += len(cluster.Without(r.Epoch.Removed, victims...))
	_, took, err := groups.Rejoin(ctx, before, victims)
	g.rejoin = append(g.rejoin, took)
	return err
}

func printGroupResults(out io.Writer, o cluster.Options, results []*groupResult, floorTimes sample) error {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(w,
		"%d groups of %d nodes, interval %v, %d rounds\tcrashes\tto commit, p50 / p90 / max\tto last node updated\trejoin, p50\tlongest stall\tfalse removals\t\n",
		o.Groups, o.PerGroup, o.Interval, o.Rounds)
	three := func(s sample) string {
		return fmt.Sprintf("%s / %s / %s", milliseconds(s.quantile(0.5)), milliseconds(s.quantile(0.9)), milliseconds(s.quantile(1)))
	}
	for _, h := range results {
		fmt.Fprintf(w, "%s\t%d\t%s\t%s\t%s\t%s\t%d\t\n",
			h.Name, len(h.last), three(h.committed), three(h.last),
			milliseconds(h.rejoin.quantile(0.5)), milliseconds(h.stalls.quantile(1)), h.others)
	}
	fmt.Fprintf(w, "floor: %d probes and replies\t\t%s\t\t\t\t\t\n", o.Groups*o.PerGroup-1, three(floorTimes))
	if err := w.Flush(); err != nil {
		return err
	}
	_, err := fmt.Fprintln(out)
	return err
}
