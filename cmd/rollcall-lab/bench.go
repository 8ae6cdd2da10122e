package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"rollcall/control"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/peers"
	"rollcall/tests/lab/stalls"
	"rollcall/view/publish"
)

// Plan describes a benchmark, which measures every combination of Nodes and Intervals.
type Plan struct {
	Nodes     []int
	Intervals []time.Duration
	// Groups is the number of groups into which the largest cluster is also divided. Values below 3 skip that.
	Groups  int
	Trials  int
	Options cluster.Options
	Peer    string // Peer is the command line of a membership service to compare with, or empty.
}

// trialTimeout limits the time for one crash and the victim's return.
const trialTimeout = 30 * time.Second

func benchCommand() *cobra.Command {
	// Quarantine is off because every trial crashes one of the same few nodes.
	p := Plan{Options: cluster.Options{Tied: true, NoQuarantine: true}}
	c := &cobra.Command{
		Use:   "bench",
		Short: "Measure failure detection time and the daemons' CPU usage",
		Args:  cobra.NoArgs,
		RunE:  func(c *cobra.Command, _ []string) error { return bench(c.Context(), c.OutOrStdout(), p) },
	}
	f := c.Flags()
	f.IntSliceVar(&p.Nodes, "nodes", []int{8, 16, 32}, "numbers of nodes to measure, separated by commas")
	f.DurationSliceVar(&p.Intervals, "interval", []time.Duration{10 * time.Millisecond, time.Millisecond}, "`time` between heartbeat rounds; separate several values with commas")
	f.IntVar(&p.Groups, "groups", 4, "also measure the largest cluster divided into this many groups; 0 skips that")
	f.IntVar(&p.Trials, "trials", 30, "number of crashes of each kind; clusters with groups use a third as many")
	f.IntVar(&p.Options.Rounds, "rounds", 5, "number of missed heartbeat rounds after which a node is removed")
	f.StringVar(&p.Options.Attach, "attach", "native", "how the data plane is attached: native, tc, generic or socket")
	f.StringVar(&p.Peer, "peer", "", "path and arguments of another membership service to measure on the same nodes, such as tests/memberlist")
	f.StringVar(&p.Options.Daemon, "daemon", "", "path of rollcalld (default: next to this program, or in PATH)")
	nameFlag(f, &p.Options.Lab, "bench")
	return c
}

// Run runs the benchmark and prints a report for each cluster.
func bench(ctx context.Context, out io.Writer, p Plan) error {
	if p.Trials < 1 {
		return fmt.Errorf("invalid --trials %d: must be at least 1", p.Trials)
	}
	s := stalls.Record()
	defer s.Stop()
	if _, err := peers.Program(p.Peer); err != nil {
		return err
	}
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
				return fmt.Errorf("%d nodes, %v x %d: %w", nodes, interval, o.Rounds, err)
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
		if err := benchGroups(ctx, out, o, max(p.Trials/3, 1), s); err != nil {
			return fmt.Errorf("%d groups of %d nodes, %v x %d: %w", o.Groups, o.PerGroup, interval, o.Rounds, err)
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
	c, d, err := Launch(ctx, out, o)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.Down()) }()
	r = &result{options: c.Options()}
	if r.daemons, err = measureOverhead(ctx, DaemonPIDs(c)); err != nil {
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
		_, err = fmt.Fprintf(out, "warning: the view changed from %d.%d to %d.%d while the cluster was idle\n\n", before.Instance, before.Epoch, d.Instance, d.Epoch)
	}
	return d, err
}

func (t *trial) crashAndBoot(ctx context.Context, c *cluster.Cluster, w *cluster.Watch) (d *publish.Document, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, trialTimeout, fmt.Errorf("timed out after %v", trialTimeout))
	defer cancel()
	if t.removal, err = Measure(ctx, c, w, []string{t.victim}, Without(c.Names(), t.victim)); err != nil {
		return nil, err
	}
	d, t.rejoin, err = Reboot(ctx, c, w, t.victim)
	return d, err
}

// Measure waits until the daemons are idle, halts the victims, and waits until the survivors have removed them.
func Measure(ctx context.Context, c *cluster.Cluster, w *cluster.Watch, victims, survivors []string) (*cluster.Removal, error) {
	defer w.EventsOnly()()
	if err := WaitIdle(ctx, c); err != nil {
		return nil, err
	}
	fault, err := c.Halt(victims...)
	if err != nil {
		return nil, err
	}
	return w.Removed(ctx, fault, victims, survivors)
}

// Reboot boots crashed nodes. It returns the view on which all nodes then agree, and the time from the boot until they
// do.
func Reboot(ctx context.Context, c *cluster.Cluster, w *cluster.Watch, victims ...string) (*publish.Document, time.Duration, error) {
	if err := c.Kill(victims...); err != nil {
		return nil, 0, err
	}
	began := time.Now()
	if err := c.Boot(victims...); err != nil {
		return nil, 0, err
	}
	d, err := w.Agreed(ctx, c.Names()...)
	return d, time.Since(began), err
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
	fmt.Fprintf(w, "%d nodes, interval %v, %d rounds, %d crashes\tp50\tp90\tmax\t\n", r.options.Nodes, r.options.Interval, r.options.Rounds, len(r.trials))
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
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t\n", row.what, milliseconds(row.of.quantile(0.5)), milliseconds(row.of.quantile(0.9)), milliseconds(row.of.quantile(1)))
	}
	if err := w.Flush(); err != nil {
		return err
	}
	if err := printOverhead(out, &r.daemons, r.peer); err != nil {
		return err
	}
	fmt.Fprintf(out, "last node updated within %s at p90: %s; commit within twice the floor at p50: %s\n",
		milliseconds(r.bound()), yes(r.last().quantile(0.9) <= r.bound()), yes(r.commitDelay().quantile(0.5) <= 2*r.floor.quantile(0.5)))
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

func yes(b bool) string {
	if b {
		return "yes"
	}
	return "NO"
}

// groupResult holds the measurements for one kind of crash in a cluster with several groups.
type groupResult struct {
	GroupFault
	committed sample // committed holds the times from the crash to the commit of the epoch without the victims.
	last      sample // last holds the times from the crash until the last survivor installed that epoch.
	rejoin    sample // rejoin holds the times from the victims' boot until all nodes agreed.
	stalls    sample // stalls holds the longest stall of the host during each removal.
	others    int    // others counts the live nodes that were removed together with the victims.
}

// runGroups creates a cluster with several groups, crashes members, leaders and whole groups, and prints how long each
// removal took to reach all nodes.
func benchGroups(ctx context.Context, out io.Writer, o cluster.Options, trials int, s *stalls.Recorder) (err error) {
	s.Reset()
	c, d, err := Launch(ctx, out, o)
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
	tale := &session{cluster: c, watch: w, out: io.Discard, first: d, alive: c.Names()}
	var results []*groupResult
	for _, f := range tale.Faults() {
		h := &groupResult{GroupFault: f}
		for i := range trials {
			if err := tale.measure(ctx, h, s); err != nil {
				return fmt.Errorf("crash %d of %s: %w", i+1, f.Name, err)
			}
		}
		results = append(results, h)
	}
	return printGroupResults(out, c.Options(), results, floorTimes)
}

// measure crashes the victims once, reboots them, and records the times.
func (s *session) measure(ctx context.Context, h *groupResult, stalls *stalls.Recorder) error {
	ctx, cancel := context.WithTimeoutCause(ctx, GroupTimeout, fmt.Errorf("timed out after %v", GroupTimeout))
	defer cancel()
	r, victims, before, err := s.Crash(ctx, h.GroupFault)
	if err != nil {
		return err
	}
	h.committed = append(h.committed, r.Decided())
	h.last = append(h.last, r.Since(r.Last().At))
	h.stalls = append(h.stalls, stalls.Worst(r.Fault, r.Last().At))
	h.others += len(Without(r.Epoch.Removed, victims...))
	took, err := s.Rejoin(ctx, before, victims)
	h.rejoin = append(h.rejoin, took)
	return err
}

func printGroupResults(out io.Writer, o cluster.Options, results []*groupResult, floorTimes sample) error {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(w, "%d groups of %d nodes, interval %v, %d rounds\tcrashes\tto commit, p50 / p90 / max\tto last node updated\trejoin, p50\tlongest stall\tfalse removals\t\n", o.Groups, o.PerGroup, o.Interval, o.Rounds)
	three := func(s sample) string {
		return fmt.Sprintf("%s / %s / %s", milliseconds(s.quantile(0.5)), milliseconds(s.quantile(0.9)), milliseconds(s.quantile(1)))
	}
	for _, h := range results {
		fmt.Fprintf(w, "%s\t%d\t%s\t%s\t%s\t%s\t%d\t\n", h.Name, len(h.last), three(h.committed), three(h.last), milliseconds(h.rejoin.quantile(0.5)), milliseconds(h.stalls.quantile(1)), h.others)
	}
	fmt.Fprintf(w, "floor: %d probes and replies\t\t%s\t\t\t\t\t\n", o.Groups*o.PerGroup-1, three(floorTimes))
	if err := w.Flush(); err != nil {
		return err
	}
	_, err := fmt.Fprintln(out)
	return err
}

// peerTrials is the number of crashes with which the other service is measured.
const peerTrials = 5

// peerTimeout is how long the other service may take to converge. If gossip misses an update, memberlist's agents only
// learn it from their full state exchange, which runs every 15 s.
const peerTimeout = time.Minute

// peerResult holds the measurements of another membership service, which runs next to idle Rollcall daemons.
type peerResult struct {
	program  string
	agreed   time.Duration // agreed is the time from the start until every agent listed every node.
	overhead overhead
	detected sample // detected holds the times from a crash to the first removal by any agent.
}

func measurePeer(ctx context.Context, c *cluster.Cluster, w *cluster.Watch, program string) (r *peerResult, err error) {
	r = &peerResult{program: filepath.Base(strings.Fields(program)[0])}
	began := time.Now()
	p, err := peers.Run(c, program)
	if err != nil {
		return nil, err
	}
	defer p.Terminate(syscall.SIGKILL, c.Names()...)
	for !p.Converged(ctx) {
		if err := cmp.Or(p.CheckRunning(), ctx.Err()); err != nil || time.Since(began) > peerTimeout {
			return nil, errors.Join(fmt.Errorf("%s did not converge within %v", r.program, time.Since(began)), err)
		}
	}
	r.agreed = time.Since(began)
	if r.overhead, err = measureOverhead(ctx, p.PIDs()); err != nil {
		return nil, err
	}
	for i := range peerTrials {
		victim := c.Names()[len(c.Names())-1-i%2] // Avoid the first nodes, which are the agents' contacts.
		if err := r.crash(ctx, c, w, p, victim); err != nil {
			return nil, fmt.Errorf("%s, crash of %s: %w", r.program, victim, err)
		}
	}
	return r, nil
}

func (r *peerResult) crash(ctx context.Context, c *cluster.Cluster, w *cluster.Watch, p *peers.Peers, victim string) error {
	ctx, cancel := context.WithTimeoutCause(ctx, trialTimeout, fmt.Errorf("timed out after %v", trialTimeout))
	defer cancel()
	fault, err := c.Crash(victim)
	if err != nil {
		return err
	}
	p.Terminate(syscall.SIGKILL, victim)
	at := p.WaitForRemoval(ctx, victim, fault)
	if at == 0 {
		return errors.New("no agent detected the crash")
	}
	r.detected = append(r.detected, at.Since(fault))
	if _, _, err := Reboot(ctx, c, w, victim); err != nil {
		return err
	}
	if err := p.Start(victim); err != nil {
		return err
	}
	p.Converged(ctx)
	return nil
}

// sample is a set of measured durations.
type sample []time.Duration

// quantile returns the smallest value that is at least as large as the fraction q of the sample, or 0 if the sample is
// empty.
func (s sample) quantile(q float64) time.Duration {
	if len(s) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(s))
	i := int(q * float64(len(sorted)))
	if float64(i) < q*float64(len(sorted)) {
		i++
	}
	return sorted[min(max(i-1, 0), len(sorted)-1)]
}
