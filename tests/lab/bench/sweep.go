package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"

	"rollcall/control"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/cost"
	"rollcall/tests/lab/crashes"
	"rollcall/tests/lab/stalls"
	"rollcall/view/publish"
)

// trialTimeout limits the time for one crash and the victim's return.
const trialTimeout = 30 * time.Second

// sweep measures every combination of Plan.Nodes and Plan.Intervals in detail, and prints a report for each cluster.
func sweep(ctx context.Context, out io.Writer, p Plan) error {
	s := stalls.Record()
	defer s.Stop()
	for i, interval := range p.Intervals {
		peer := p.Peer
		if i > 0 { // Measure the other service only once, because our interval does not affect it.
			peer = ""
		}
		for _, nodes := range p.Nodes {
			o := p.Options
			o.Nodes, o.Interval = nodes, interval
			r, err := measure(ctx, out, o, p.Trials, peer, s)
			if err != nil {
				return fmt.Errorf("%d nodes, interval %v, %d rounds: %w", nodes, interval, o.Rounds, err)
			}
			if err := r.print(out); err != nil {
				return err
			}
		}
		if p.Groups < 3 {
			continue
		}
		o := p.Options
		o.Groups, o.PerGroup, o.Interval = p.Groups, slices.Max(p.Nodes)/p.Groups, interval
		if o.PerGroup < 3 { // Such a group would lose its quorum in a crash.
			continue
		}
		if err := runGroups(ctx, out, o, max(p.Trials/3, 1), s); err != nil {
			return fmt.Errorf("%d groups of %d nodes, interval %v, %d rounds: %w", o.Groups, o.PerGroup, interval, o.Rounds, err)
		}
	}
	return nil
}

// trial is the measurement of one crash of a member.
type trial struct {
	victim  string
	removal *cluster.Removal
	stall   time.Duration // stall is the longest stall of the host during the removal.
	rejoin  time.Duration // rejoin is the time from the victim's boot until all nodes agree.
}

// result holds the measurements for one cluster with a single group.
type result struct {
	options cluster.Options
	trials  []trial
	floor   sample // floor holds the times of probe exchanges that are one interval apart.
	best    sample // best holds the times of back-to-back probe exchanges.
	stalls  sample
	daemons overhead
	peer    *peerResult // peer is nil if no other service was measured.
}

// measure creates a cluster, and crashes and reboots one member after another.
func measure(ctx context.Context, out io.Writer, o cluster.Options, trials int, peer string, s *stalls.Recorder) (r *result, err error) {
	if o.Nodes < 3 {
		return nil, errors.New("the benchmark requires at least 3 nodes")
	}
	s.Reset()
	c, d, err := cluster.Launch(ctx, out, o)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.Down()) }()
	r = &result{options: c.Options()}
	if r.daemons, err = measureOverhead(ctx, cost.DaemonPIDs(c)); err != nil {
		return nil, err
	}
	w, err := c.Watch(c.Names()...)
	if err != nil {
		return nil, err
	}
	defer w.Stop()
	if d, err = viewAfterIdle(ctx, out, c, w, d); err != nil {
		return nil, err
	}
	if r.floor, err = floor(c, d, r.options.Interval); err != nil {
		return nil, err
	}
	if r.best, err = floor(c, d, 0); err != nil {
		return nil, err
	}
	for i := range trials {
		victim := c.Names()[i%o.Nodes]
		if victim == d.Leader {
			victim = c.Names()[(i+1)%o.Nodes]
		}
		t := trial{victim: victim}
		if d, err = t.crashAndBoot(ctx, c, w); err != nil {
			return nil, fmt.Errorf("trial %d, crash of %s: %w", i+1, victim, err)
		}
		t.stall = s.Worst(t.removal.Fault, t.removal.Last().At)
		r.trials = append(r.trials, t)
	}
	r.stalls = s.All()
	if peer != "" {
		r.peer, err = measurePeer(ctx, c, w, peer)
	}
	return r, err
}

// viewAfterIdle returns the cluster's view after an idle period. It prints a warning if the view has changed, because
// no fault was injected.
func viewAfterIdle(ctx context.Context, out io.Writer, c *cluster.Cluster, w *cluster.Watch, before *publish.Document) (*publish.Document, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, trialTimeout, fmt.Errorf("timed out after %v", trialTimeout))
	defer cancel()
	d, err := w.Agreed(ctx, c.Names()...)
	if err == nil && d.Hash != before.Hash {
		_, err = fmt.Fprintf(out, "warning: the view changed from %d.%d to %d.%d while the cluster was idle\n\n",
			before.Instance, before.Epoch, d.Instance, d.Epoch)
	}
	return d, err
}

func (t *trial) crashAndBoot(ctx context.Context, c *cluster.Cluster, w *cluster.Watch) (d *publish.Document, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, trialTimeout, fmt.Errorf("timed out after %v", trialTimeout))
	defer cancel()
	if t.removal, err = crashes.Measure(ctx, c, w, []string{t.victim}, cluster.Without(c.Names(), t.victim)); err != nil {
		return nil, err
	}
	d, t.rejoin, err = crashes.Reboot(ctx, c, w, t.victim)
	return d, err
}

// collect applies f to the removal of every trial.
func (r *result) collect(f func(*cluster.Removal) time.Duration) sample {
	var s sample
	for _, t := range r.trials {
		s = append(s, f(t.removal))
	}
	return s
}

func (r *result) first() sample {
	return r.collect(func(m *cluster.Removal) time.Duration { return m.Since(m.First().At) })
}

func (r *result) last() sample {
	return r.collect(func(m *cluster.Removal) time.Duration { return m.Since(m.Last().At) })
}

func (r *result) commitDelay() sample {
	return r.collect(func(m *cluster.Removal) time.Duration {
		return control.Time(m.Record.CommitNS).Since(control.Time(m.Record.VerdictNS))
	})
}

func (r *result) propagation() sample {
	return r.collect(func(m *cluster.Removal) time.Duration { return m.Last().At.Since(control.Time(m.Record.VerdictNS)) })
}

func (r *result) rejoin() (s sample) {
	for _, t := range r.trials {
		s = append(s, t.rejoin)
	}
	return s
}

// bound returns the time after a crash by which the last survivor should have the new view.
func (r *result) bound() time.Duration {
	return time.Duration(r.options.Rounds+2)*r.options.Interval + 2*time.Millisecond
}

func (r *result) print(out io.Writer) error {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(w, "%d nodes, interval %v, %d rounds, %d crashes\tp50\tp90\tmax\t\n",
		r.options.Nodes, r.options.Interval, r.options.Rounds, len(r.trials))
	for _, row := range []struct {
		what string
		of   sample
	}{
		{"crash to first node updated", r.first()},
		{"crash to last node updated", r.last()},
		{"declared failed to commit", r.commitDelay()},
		{"declared failed to last node updated", r.propagation()},
		{"boot to agreement", r.rejoin()},
		{fmt.Sprintf("floor: %d probes and replies, once per interval", r.options.Nodes-1), r.floor},
		{"floor: the same, back to back", r.best},
		{"timer delays on this host", r.stalls},
	} {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t\n",
			row.what, milliseconds(row.of.quantile(0.5)), milliseconds(row.of.quantile(0.9)), milliseconds(row.of.quantile(1)))
	}
	if err := w.Flush(); err != nil {
		return err
	}
	if err := printOverhead(out, &r.daemons, r.peer); err != nil {
		return err
	}
	fmt.Fprintf(out, "last node updated within %s at p90: %s; commit within twice the floor at p50: %s\n",
		milliseconds(r.bound()), yesOrNo(r.last().quantile(0.9) <= r.bound()), yesOrNo(r.commitDelay().quantile(0.5) <= 2*r.floor.quantile(0.5)))
	for i, t := range r.trials {
		took := t.removal.Since(t.removal.Last().At)
		if took > r.bound() {
			fmt.Fprintf(out, "outlier: crash %d (%s): last node updated after %s; longest host stall %s\n",
				i+1, t.victim, milliseconds(took), milliseconds(t.stall))
		}
	}
	_, err := fmt.Fprintln(out)
	return err
}

func yesOrNo(b bool) string {
	if b {
		return "yes"
	}
	return "NO"
}
