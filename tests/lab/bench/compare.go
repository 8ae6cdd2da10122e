package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"rollcall/dataplane/plane"
	"rollcall/tests/lab/bench/report"
	"rollcall/tests/lab/cluster"
	"rollcall/view/hostlist"
)

// compare measures the detection time and the false removals of each service, one service after another.
func (b *benchmark) compare(ctx context.Context) {
	b.compareIntervals(ctx)
	for _, t := range b.tuned {
		b.step(ctx, "the fastest stable setting of "+t.service, func(ctx context.Context) error {
			return b.tune(t, func(timer time.Duration, applied []load) (report.Comparison, error) {
				return b.compareOne(ctx, t.with(timer), (b.Trials+2)/3, timer != 0, applied) // A timer of 0 leaves nothing to tune.
			})
		})
	}
}

// compareIntervals measures Rollcall at each of Plan.Intervals.
func (b *benchmark) compareIntervals(ctx context.Context) {
	for _, interval := range b.Intervals {
		for _, c := range b.withOtherDaemon(rollcall(b.Options, interval)) {
			b.compareFixed(ctx, c)
		}
	}
}

// compareFixed measures a service at a given setting, whether or not that is stable.
func (b *benchmark) compareFixed(ctx context.Context, c contender) {
	trials := b.Trials
	if c.Service != report.Rollcall {
		trials = (trials + 3) / 4 // A crash can take most of a minute.
	}
	b.step(ctx, c.String(), func(ctx context.Context) error {
		row, err := b.compareOne(ctx, c, trials, false, loads)
		if err == nil {
			b.addComparison(row)
		}
		return err
	})
}

// addComparison reports a row, unless its setting has already been measured.
func (b *benchmark) addComparison(row report.Comparison) {
	if !slices.ContainsFunc(b.report.Comparison, func(other report.Comparison) bool { return other.Name == row.Name }) {
		b.report.Comparison = append(b.report.Comparison, row)
	}
}

// tune finds the lowest timer at which a service is stable without load in Plan.Runs consecutive runs. Only the last of
// those runs applies the loads and enters the comparison.
func (b *benchmark) tune(t *tunable, measure func(timer time.Duration, applied []load) (report.Comparison, error)) error {
	for _, timer := range slices.Sorted(slices.Values(t.timers)) {
		rows, err := b.repeat(func(applied []load) (report.Comparison, error) { return measure(timer, applied) })
		if errors.Is(err, errUnstable) {
			b.report.Rejected = append(b.report.Rejected, fmt.Sprintf("In run %d, %v was %v", len(rows)+1, t.with(timer), err))
			continue
		}
		if err != nil {
			return err
		}
		for _, row := range rows {
			b.report.Searches = append(b.report.Searches, report.Search{Name: row.Name, Timer: timer, Detection: row.Detection})
		}
		t.stable = timer
		b.addComparison(rows[len(rows)-1])
		return nil
	}
	return errors.New("no setting was stable; add a slower one")
}

// repeat calls measure Plan.Runs times or until it fails, and returns the rows of the runs that passed.
func (b *benchmark) repeat(measure func(applied []load) (report.Comparison, error)) (rows []report.Comparison, err error) {
	for run := 1; run <= b.Runs; run++ {
		var applied []load
		if run == b.Runs {
			applied = loads
		}
		row, err := measure(applied)
		if err != nil {
			return rows, err
		}
		rows = append(rows, row)
	}
	return rows, nil
}

// compareOne measures one service. If mustBeStable is set, it returns errUnstable as soon as the service removes a live
// node without load, or changes its leader at rest.
func (b *benchmark) compareOne(ctx context.Context, c contender, trials int, mustBeStable bool, loads []load) (row report.Comparison, err error) {
	limit := time.Duration(math.MaxInt64)
	if mustBeStable {
		limit = tuningTimeout
	}
	var s service
	err = within(ctx, limit, func(ctx context.Context) (err error) {
		s, err = c.start(ctx, b.Size)
		return err
	})
	if err != nil {
		return row, err
	}
	defer func() { err = errors.Join(err, s.stop()) }()
	row = report.Comparison{Name: c.Name, Nodes: b.Size}
	var detections, boots sample
	calm := report.FalseRemovals{Load: "No load"}
	for i := range trials {
		var detection, boot time.Duration
		var removed []string
		err := within(ctx, limit, func(ctx context.Context) (err error) {
			detection, boot, removed, err = crashMember(ctx, s, i)
			return err
		})
		if err != nil {
			return row, err
		}
		if mustBeStable && len(removed) > 0 {
			return row, fmt.Errorf("%w: it removed %s without load", errUnstable, hostlist.Fold(removed))
		}
		detections, calm.Nodes = append(detections, detection), calm.Nodes+len(removed)
		if boot != 0 {
			boots = append(boots, boot)
		}
	}
	if mustBeStable {
		if err := staysAtRest(ctx, s, b.Record); err != nil {
			return row, err
		}
	}
	row.Detection, row.Boot, row.FalseRemovals = detections.summary(), boots.summary(), []report.FalseRemovals{calm}
	for _, l := range loads {
		removed, err := l.measure(ctx, s, b.Span)
		if err != nil {
			return row, fmt.Errorf("%s: %v", l.name, err) // Instability under load must not reject a setting.
		}
		row.FalseRemovals = append(row.FalseRemovals, report.FalseRemovals{Load: l.name, Nodes: removed})
	}
	return row, nil
}

// staysAtRest leaves a service alone for the span, and returns errUnstable as soon as its leaders or members change.
func staysAtRest(ctx context.Context, s service, span time.Duration) error {
	defer s.unobserved()()
	began := plane.Now()
	for ; span > 0; span -= time.Second {
		if err := cmp.Or(cluster.Sleep(ctx, min(span, time.Second)), checkRest(s, began)); err != nil {
			return err
		}
	}
	return nil
}

// tuningTimeout is how long a service may take to start, or to replace a node, before its setting is rejected.
const tuningTimeout = 6 * time.Second

// within runs f, and returns errUnstable if it fails because it exceeded the limit.
func within(ctx context.Context, limit time.Duration, f func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := f(limited)
	if err != nil && limited.Err() != nil && ctx.Err() == nil {
		return fmt.Errorf("%w: the agents did not converge within %v", errUnstable, limit)
	}
	return err
}

// crashMember runs one trial. It also returns the live nodes that were removed meanwhile.
func crashMember(ctx context.Context, s service, trial int) (detection, boot time.Duration, removed []string, err error) {
	began := plane.Now()
	// The random delay keeps the crash from always falling into the same phase of the service's timers.
	if err := cluster.Sleep(ctx, 50*time.Millisecond+rand.N(150*time.Millisecond)); err != nil {
		return 0, 0, nil, err
	}
	candidates := members(s)
	victim := candidates[trial%len(candidates)]
	if detection, boot, err = s.crash(ctx, victim); err != nil {
		return 0, 0, nil, fmt.Errorf("%w (crash %d)", err, trial+1)
	}
	return detection, boot, falselyRemoved(s.removals(began), len(s.lab().Names()), victim), nil
}

// load is a condition under which all hosts are alive and reachable, so that no node should be removed.
type load struct {
	name  string
	apply func(ctx context.Context, s service, span time.Duration) error
}

var loads = []load{
	{"Threads at nice -20", hog("nice")},
	{"SCHED_FIFO threads", hog("fifo")},
	{"20% loss at one node", lossyLink},
	{"A quarter of the daemons paused", pausedDaemons},
}

// aftermath is how long the benchmark waits for removals after a load has ended.
const aftermath = 500 * time.Millisecond

// measure applies the load and returns the number of nodes that the service removed.
func (l load) measure(ctx context.Context, s service, span time.Duration) (int, error) {
	if err := s.converge(ctx); err != nil {
		return 0, err
	}
	defer s.unobserved()()
	began := plane.Now()
	if err := errors.Join(l.apply(ctx, s, span), cluster.Sleep(ctx, aftermath)); err != nil {
		return 0, err
	}
	return len(falselyRemoved(s.removals(began), len(s.lab().Names()), "")), nil
}

// hog returns a load that occupies all CPUs. See package hog for the kinds.
func hog(kind string) func(context.Context, service, time.Duration) error {
	return func(ctx context.Context, _ service, span time.Duration) error {
		_, err := runSelf(ctx, span, "hog", kind)
		return err
	}
}

// lossyLink drops a fifth of the frames to and from one member.
func lossyLink(ctx context.Context, s service, span time.Duration) error {
	const thousandths = 200
	name := members(s)[0]
	if err := s.lab().SetLoss(thousandths, thousandths, name); err != nil {
		return err
	}
	return errors.Join(cluster.Sleep(ctx, span), s.lab().Heal(name))
}

// pausedDaemons stops the processes of some members, as if they waited for memory or for a disk.
func pausedDaemons(ctx context.Context, s service, span time.Duration) error {
	names := members(s)[:len(s.lab().Names())/4]
	if err := signal(s, syscall.SIGSTOP, names); err != nil {
		return err
	}
	return errors.Join(cluster.Sleep(ctx, span), signal(s, syscall.SIGCONT, names))
}
