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

// benchPlan is what to measure: every number of nodes with every interval.
type benchPlan struct {
	nodes     []int
	intervals []time.Duration
	groups    int // into which the most of them are divided as well; fewer than 3: they are not
	trials    int
	options   cluster.Options
	peer      string // program to compare with; empty: none
}

// trialWithin bounds a crash and the victim's return.
const trialWithin = 30 * time.Second

func benchCommand() *cobra.Command {
	// Quarantine is off because every trial crashes one of the same few nodes.
	p := benchPlan{options: cluster.Options{Tied: true, NoQuarantine: true}}
	c := &cobra.Command{
		Use:   "bench",
		Short: "Measure crashes, and what daemons cost, beside this machine's floor and stalls",
		Args:  cobra.NoArgs,
		RunE:  func(c *cobra.Command, _ []string) error { return bench(c.Context(), c.OutOrStdout(), p) },
	}
	f := c.Flags()
	f.IntSliceVar(&p.nodes, "nodes", []int{8, 16, 32}, "how many nodes; several are measured in turn")
	f.DurationSliceVar(&p.intervals, "interval", []time.Duration{10 * time.Millisecond, time.Millisecond}, "`time` between rounds; several are measured in turn")
	f.IntVar(&p.groups, "groups", 4, "measure the largest cluster in so many groups as well, 0: not")
	f.IntVar(&p.trials, "trials", 30, "crashes of each kind; a third of them where there are groups")
	f.IntVar(&p.options.Rounds, "rounds", 5, "unanswered rounds before a removal")
	f.StringVar(&p.options.Attach, "attach", "native", "how frames are served: native, tc, generic or socket")
	f.StringVar(&p.peer, "peer", "", "path, and arguments, of another membership service to measure on the same nodes, as tests/memberlist is")
	f.StringVar(&p.options.Daemon, "daemon", "", "path of rollcalld (default: beside this program, or in the PATH)")
	nameFlag(f, &p.options.Lab, "bench")
	return c
}

func bench(ctx context.Context, out io.Writer, p benchPlan) error {
	if p.trials < 1 {
		return fmt.Errorf("--trials %d: at least 1", p.trials)
	}
	s := stalls.Record()
	defer s.Stop()
	if _, err := peers.Program(p.peer); err != nil {
		return err
	}
	for i, interval := range p.intervals {
		peer := p.peer
		if i > 0 { // our interval is nothing to it
			peer = ""
		}
		for _, nodes := range p.nodes {
			o := p.options
			o.Nodes, o.Interval = nodes, interval
			r, err := measure(ctx, out, o, p.trials, peer, s)
			if err != nil {
				return fmt.Errorf("%d nodes, %v x %d: %w", nodes, interval, o.Rounds, err)
			}
			if err := r.print(out); err != nil {
				return err
			}
		}
		if p.groups < 3 {
			continue
		}
		o := p.options
		o.Groups, o.PerGroup, o.Interval = p.groups, slices.Max(p.nodes)/p.groups, interval
		if o.PerGroup < 3 { // too few to crash
			continue
		}
		if err := benchGroups(ctx, out, o, max(p.trials/3, 1), s); err != nil {
			return fmt.Errorf("%d groups of %d nodes, %v x %d: %w", o.Groups, o.PerGroup, interval, o.Rounds, err)
		}
	}
	return nil
}

// trial is one crash of a member.
type trial struct {
	victim  string
	removal *cluster.Removal
	stall   time.Duration // the machine's worst meanwhile
	back    time.Duration // from the victim's boot until all agree
}

// result is what was measured of one kind of cluster.
type result struct {
	options cluster.Options
	trials  []trial
	floor   sample // of exchanges an interval apart
	best    sample // of exchanges back to back
	stalls  sample
	daemons burden
	peer    *peerResult // nil: none was asked for
}

// measure makes a cluster, crashes one member after the other, and brings each back.
func measure(ctx context.Context, out io.Writer, o cluster.Options, trials int, peer string, s *stalls.Recorder) (r *result, err error) {
	if o.Nodes < 3 {
		return nil, errors.New("at least 3 nodes")
	}
	s.Reset()
	c, d, err := stand(ctx, out, o)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.Down()) }()
	r = &result{options: c.Options()}
	if r.daemons, err = weigh(ctx, pidsOf(c)); err != nil {
		return nil, err
	}
	w, err := c.Watch(c.Names()...)
	if err != nil {
		return nil, err
	}
	defer w.Stop()
	if d, err = afterRest(ctx, out, c, w, d); err != nil {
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

// afterRest is the view that a cluster has when it was left alone for a while. It says so where that is another than
// before: nothing befell anybody.
func afterRest(ctx context.Context, out io.Writer, c *cluster.Cluster, w *cluster.Watch, before *publish.Document) (*publish.Document, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, trialWithin, fmt.Errorf("not within %v", trialWithin))
	defer cancel()
	d, err := w.Agreed(ctx, c.Names()...)
	if err == nil && d.Hash != before.Hash {
		_, err = fmt.Fprintf(out, "the view changed at rest: from %d.%d to %d.%d\n\n", before.Instance, before.Epoch, d.Instance, d.Epoch)
	}
	return d, err
}

func (t *trial) crashAndBoot(ctx context.Context, c *cluster.Cluster, w *cluster.Watch) (d *publish.Document, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, trialWithin, fmt.Errorf("not within %v", trialWithin))
	defer cancel()
	if t.removal, err = timeCrash(ctx, c, w, []string{t.victim}, without(c.Names(), t.victim)); err != nil {
		return nil, err
	}
	d, t.back, err = back(ctx, c, w, t.victim)
	return d, err
}

// timeCrash has the victims crash when nothing else goes on, and waits until the survivors have removed them.
func timeCrash(ctx context.Context, c *cluster.Cluster, w *cluster.Watch, victims, survivors []string) (*cluster.Removal, error) {
	defer w.EventsOnly()()
	if err := atRest(ctx, c); err != nil {
		return nil, err
	}
	fault, err := c.Halt(victims...)
	if err != nil {
		return nil, err
	}
	return w.Removed(ctx, fault, victims, survivors)
}

// back boots nodes that crashed, and tells how long it took from then until all agree.
func back(ctx context.Context, c *cluster.Cluster, w *cluster.Watch, victims ...string) (*publish.Document, time.Duration, error) {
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

// of measures something in every trial.
func (r *result) of(f func(*cluster.Removal) time.Duration) sample {
	var s sample
	for _, t := range r.trials {
		s = append(s, f(t.removal))
	}
	return s
}

func (r *result) first() sample {
	return r.of(func(m *cluster.Removal) time.Duration { return m.Since(m.First().At) })
}

func (r *result) last() sample {
	return r.of(func(m *cluster.Removal) time.Duration { return m.Since(m.Last().At) })
}

func (r *result) decision() sample {
	return r.of(func(m *cluster.Removal) time.Duration {
		return control.Time(m.Record.CommitNS).Since(control.Time(m.Record.VerdictNS))
	})
}

func (r *result) spread() sample {
	return r.of(func(m *cluster.Removal) time.Duration { return m.Last().At.Since(control.Time(m.Record.VerdictNS)) })
}

func (r *result) back() (s sample) {
	for _, t := range r.trials {
		s = append(s, t.back)
	}
	return s
}

// bound is within what time the last survivor should have the view.
func (r *result) bound() time.Duration {
	return time.Duration(r.options.Rounds+2)*r.options.Interval + 2*time.Millisecond
}

func (r *result) print(out io.Writer) error {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(w, "%d nodes, %v x %d, %d crashes\tp50\tp90\tmax\t\n", r.options.Nodes, r.options.Interval, r.options.Rounds, len(r.trials))
	for _, row := range []struct {
		what string
		of   sample
	}{
		{"crash to first survivor", r.first()},
		{"crash to last survivor", r.last()},
		{"verdict to commit", r.decision()},
		{"verdict to last survivor", r.spread()},
		{"boot to everybody's view", r.back()},
		{fmt.Sprintf("floor: %d probes and answers, once an interval", r.options.Nodes-1), r.floor},
		{"the same, back to back", r.best},
		{"this machine's timer stalls", r.stalls},
	} {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t\n", row.what, milliseconds(row.of.at(0.5)), milliseconds(row.of.at(0.9)), milliseconds(row.of.at(1)))
	}
	if err := w.Flush(); err != nil {
		return err
	}
	if err := burdens(out, &r.daemons, r.peer); err != nil {
		return err
	}
	fmt.Fprintf(out, "last survivor within %s at p90: %s; verdict to commit within twice the floor at p50: %s\n",
		milliseconds(r.bound()), yes(r.last().at(0.9) <= r.bound()), yes(r.decision().at(0.5) <= 2*r.floor.at(0.5)))
	for i, t := range r.trials {
		took := t.removal.Since(t.removal.Last().At)
		if took > r.bound() {
			fmt.Fprintf(out, "outlier: crash %d, of %s: last survivor after %s; longest stall meanwhile %s\n",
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

// hit is what was measured of one kind of crash in a cluster of groups.
type hit struct {
	fault
	decided sample // from the crash to the epoch without the victims
	last    sample // … to the last survivor
	back    sample // from their boot until all agree
	stalls  sample // the machine's worst meanwhile
	others  int    // live nodes that an epoch was without
}

// benchGroups makes a cluster of several groups, has members, leaders and groups crash by turns, and prints how long
// that was news to somebody.
func benchGroups(ctx context.Context, out io.Writer, o cluster.Options, trials int, s *stalls.Recorder) (err error) {
	s.Reset()
	c, d, err := stand(ctx, out, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Down()) }()
	w, err := c.Watch(c.Names()...)
	if err != nil {
		return err
	}
	defer w.Stop()
	least, err := floor(c, d, c.Options().Interval)
	if err != nil {
		return err
	}
	tale := &story{cluster: c, watch: w, out: io.Discard, first: d, alive: c.Names()}
	var hits []*hit
	for _, f := range tale.faults() {
		h := &hit{fault: f}
		for i := range trials {
			if err := tale.measure(ctx, h, s); err != nil {
				return fmt.Errorf("crash %d of %s: %w", i+1, f.what, err)
			}
		}
		hits = append(hits, h)
	}
	return printHits(out, c.Options(), hits, least)
}

// measure has the victims crash once, and brings them back.
func (s *story) measure(ctx context.Context, h *hit, stalls *stalls.Recorder) error {
	ctx, cancel := context.WithTimeoutCause(ctx, groupsWithin, fmt.Errorf("not within %v", groupsWithin))
	defer cancel()
	r, victims, before, err := s.crash(ctx, h.fault)
	if err != nil {
		return err
	}
	h.decided = append(h.decided, r.Decided())
	h.last = append(h.last, r.Since(r.Last().At))
	h.stalls = append(h.stalls, stalls.Worst(r.Fault, r.Last().At))
	h.others += len(without(r.Epoch.Removed, victims...))
	took, err := s.comeBack(ctx, before, victims)
	h.back = append(h.back, took)
	return err
}

func printHits(out io.Writer, o cluster.Options, hits []*hit, least sample) error {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(w, "%d groups of %d nodes, %v x %d\tcrashes\tto the epoch, p50 / p90 / max\tto the last survivor\tback after, p50\tlongest stall\tothers removed\t\n", o.Groups, o.PerGroup, o.Interval, o.Rounds)
	three := func(s sample) string {
		return fmt.Sprintf("%s / %s / %s", milliseconds(s.at(0.5)), milliseconds(s.at(0.9)), milliseconds(s.at(1)))
	}
	for _, h := range hits {
		fmt.Fprintf(w, "%s\t%d\t%s\t%s\t%s\t%s\t%d\t\n", h.what, len(h.last), three(h.decided), three(h.last), milliseconds(h.back.at(0.5)), milliseconds(h.stalls.at(1)), h.others)
	}
	fmt.Fprintf(w, "floor: %d probes and answers\t\t%s\t\t\t\t\t\n", o.Groups*o.PerGroup-1, three(least))
	if err := w.Flush(); err != nil {
		return err
	}
	_, err := fmt.Fprintln(out)
	return err
}

// peerTrials is how many nodes crash to see how soon another service notices.
const peerTrials = 5

// peerWithin is how long another service may take to agree. What gossip has missed, memberlist's agents learn when they
// exchange their lists, every 15 s.
const peerWithin = time.Minute

// peerResult is what was measured of another membership service on the nodes of a cluster, whose daemons are at rest.
type peerResult struct {
	program string
	agreed  time.Duration // from nothing until each had all in its list
	burden  burden
	found   sample // from a crash until the first removed the node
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
		if err := cmp.Or(p.CheckRunning(), ctx.Err()); err != nil || time.Since(began) > peerWithin {
			return nil, errors.Join(fmt.Errorf("%s: not all know of each other after %v", r.program, time.Since(began)), err)
		}
	}
	r.agreed = time.Since(began)
	if r.burden, err = weigh(ctx, p.PIDs()); err != nil {
		return nil, err
	}
	for i := range peerTrials {
		victim := c.Names()[len(c.Names())-1-i%2] // they join by the first ones
		if err := r.crash(ctx, c, w, p, victim); err != nil {
			return nil, fmt.Errorf("%s, crash of %s: %w", r.program, victim, err)
		}
	}
	return r, nil
}

func (r *peerResult) crash(ctx context.Context, c *cluster.Cluster, w *cluster.Watch, p *peers.Peers, victim string) error {
	ctx, cancel := context.WithTimeoutCause(ctx, trialWithin, fmt.Errorf("not within %v", trialWithin))
	defer cancel()
	fault, err := c.Crash(victim)
	if err != nil {
		return err
	}
	p.Terminate(syscall.SIGKILL, victim)
	at := p.WaitForRemoval(ctx, victim, fault)
	if at == 0 {
		return errors.New("nobody noticed")
	}
	r.found = append(r.found, at.Since(fault))
	if _, _, err := back(ctx, c, w, victim); err != nil {
		return err
	}
	if err := p.Start(victim); err != nil {
		return err
	}
	p.Converged(ctx)
	return nil
}

// sample is a set of measured times.
type sample []time.Duration

// at gives the value that the fraction q of the sample does not exceed; 1 gives the largest.
func (s sample) at(q float64) time.Duration {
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
