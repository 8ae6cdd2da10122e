// Package bench implements "rollcall-lab bench". It measures how quickly Rollcall and other membership services remove
// crashed nodes, whether they remove live nodes under load, and how much CPU time they take from a job.
// docs/benchmarks.md describes the methods.
package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/tests/lab/bench/report"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/noise"
)

// The parts of the benchmark, in the order in which they run.
const (
	PartDefaults = "defaults" // PartDefaults measures detection times and false removals at the default settings.
	PartCompare  = "compare"  // PartCompare measures the same at faster settings.
	PartFailover = "failover" // PartFailover compares crashes of members and leaders in a cluster with several groups.
	PartEpochs   = "epochs"   // PartEpochs measures the CPU time for one epoch at the default settings.
	PartSlowdown = "slowdown" // PartSlowdown measures the cost at the default settings, and models a large job.
	PartLasting  = "lasting"  // PartLasting is like PartSlowdown, but first gives Rollcall the work of one day.
	PartCost     = "cost"     // PartCost measures the cost at faster settings.
	PartSweep    = "sweep"    // PartSweep repeats the crashes for several cluster sizes, each with its own report.
)

var parts = []string{PartDefaults, PartCompare, PartFailover, PartEpochs, PartSlowdown, PartLasting, PartCost, PartSweep}

// Plan describes a benchmark.
type Plan struct {
	Parts []string
	// Intervals lists Rollcall's heartbeat intervals. PartCost uses only the longest in clusters above Size.
	Intervals []time.Duration
	// Shorter lists further intervals, of which the benchmark uses the lowest that is stable. It may be empty.
	Shorter []time.Duration
	Runs    int // Runs is the number of consecutive runs that a setting must pass to count as stable.
	Trials  int // Trials is the number of crashes of each kind. Other services and the searches get fewer.
	// Size is the number of nodes in the parts that crash nodes, and the size of a group in PartEpochs and
	// PartSlowdown.
	Size int
	// Groups is the number of groups in PartFailover and in PartSweep's largest cluster. Values below 3 skip both.
	// It is also the number of Rollcall's groups in PartSlowdown.
	Groups    int
	CostNodes []int         // CostNodes lists the cluster sizes of PartCost.
	Nodes     []int         // Nodes lists the cluster sizes of PartSweep.
	Span      time.Duration // Span is the length of each load.
	// Settle is how long PartEpochs and PartSlowdown wait after the start of the services. Record is how long
	// PartSlowdown records them. A stable setting must also stay at rest for Record.
	Settle, Record time.Duration
	Options        cluster.Options

	OtherDaemon string // OtherDaemon is the path of a second rollcalld to measure, or empty.
	Peer        string // Peer is the command line of a membership service to compare with, or empty.
	Corosync    string // Corosync is the path or the name of the corosync program, or empty.
	// Probes and Tokens list memberlist's probe intervals and corosync's token timeouts. The benchmark uses the lowest
	// that is stable.
	Probes, Tokens []time.Duration

	JSON string // JSON is the file that receives the report, or empty.
}

// sizeMin is the smallest Plan.Size. Crashes spare the first three nodes, through which other services join.
const sizeMin = 4

// groupMin is the smallest group that keeps its quorum in any crash.
const groupMin = 3

// trialTimeout limits the time for one crash and the victim's return.
const trialTimeout = 30 * time.Second

// recordMax limits Plan.Record, because the model keeps every burst of every node in memory.
const recordMax = 5 * time.Minute

// settleMax limits Plan.Settle. It allows a measurement after a real day.
const settleMax = 48 * time.Hour

func (p *Plan) validate() error {
	for _, part := range p.Parts {
		if !slices.Contains(parts, part) {
			return fmt.Errorf("invalid --parts %q: use %s", part, strings.Join(parts, ", "))
		}
	}
	for _, nodes := range append([]int{p.Size}, p.CostNodes...) {
		if nodes < sizeMin || nodes > rules.Slots {
			return fmt.Errorf("invalid --size or --cost-nodes %d: must be from %d to %d", nodes, sizeMin, rules.Slots)
		}
	}
	for _, nodes := range p.Nodes {
		if nodes < groupMin || nodes > rules.Slots {
			return fmt.Errorf("invalid --nodes %d: must be from %d to %d", nodes, groupMin, rules.Slots)
		}
	}
	if _, err := exec.LookPath(p.OtherDaemon); p.OtherDaemon != "" && err != nil {
		return fmt.Errorf("invalid --other-daemon: %w; name the rollcalld of another release", err)
	}
	switch {
	case p.Trials < 1:
		return fmt.Errorf("invalid --trials %d: must be at least 1", p.Trials)
	case p.Runs < 1:
		return fmt.Errorf("invalid --runs %d: must be at least 1", p.Runs)
	case p.Span < time.Second || p.Span > noise.SpanMax:
		return fmt.Errorf("invalid --span %v: must be from 1s to %v", p.Span, noise.SpanMax)
	case p.Record < time.Second || p.Record > recordMax:
		return fmt.Errorf("invalid --record %v: must be from 1s to %v", p.Record, recordMax)
	case p.Settle < 0 || p.Settle > settleMax:
		return fmt.Errorf("invalid --settle %v: must be from 0 to %v", p.Settle, settleMax)
	case len(p.Intervals) == 0 || len(p.Probes) == 0 || len(p.Tokens) == 0:
		return errors.New("--interval, --memberlist-probe and --corosync-token must not be empty")
	}
	return nil
}

// benchmark is one run of a Plan.
type benchmark struct {
	Plan
	out    io.Writer
	report report.Report
	tuned  []*tunable // tuned lists the services whose fastest stable setting is searched for.
}

func newBenchmark(p Plan, out io.Writer, tuned []*tunable) *benchmark {
	return &benchmark{Plan: p, out: out, tuned: tuned, report: report.Report{Kernel: kernelRelease(), CPUs: runtime.NumCPU(), Span: p.Span}}
}

// Run runs the benchmark, and prints its progress and then the report as Markdown. If a measurement fails, Run
// continues with the next one, lists the failure in the report, and returns an error at the end.
func Run(ctx context.Context, out io.Writer, p Plan) error {
	if err := p.validate(); err != nil {
		return err
	}
	others, err := p.findPeers()
	if err != nil {
		return err
	}
	b := newBenchmark(p, out, append(p.tunableRollcall(), others...))
	began := time.Now()
	if slices.Contains(p.Parts, PartDefaults) {
		for _, c := range b.defaults() {
			b.compareFixed(ctx, c)
		}
	}
	if slices.Contains(p.Parts, PartCompare) {
		b.compare(ctx)
	}
	if slices.Contains(p.Parts, PartFailover) {
		b.failovers(ctx)
	}
	if slices.Contains(p.Parts, PartEpochs) {
		b.epochs(ctx)
	}
	models := slices.Contains(p.Parts, PartSlowdown) || slices.Contains(p.Parts, PartLasting)
	if models || slices.Contains(p.Parts, PartCost) {
		b.checkModel(ctx, nil) // These parts need the cost of an interrupt.
	}
	if models && b.report.Checks[0].HasResult() {
		b.slowdown(ctx)
	}
	if slices.Contains(p.Parts, PartCost) && b.report.Checks[0].HasResult() {
		b.cost(ctx)
	}
	b.report.Took = time.Since(began)
	if slices.ContainsFunc(p.Parts, func(part string) bool { return part != PartSweep }) {
		err = b.finish()
	}
	if slices.Contains(p.Parts, PartSweep) && ctx.Err() == nil {
		err = errors.Join(err, b.sweep(ctx))
	}
	return errors.Join(err, ctx.Err())
}

// step runs one measurement, unless the benchmark was interrupted, and records its failure.
func (b *benchmark) step(ctx context.Context, name string, measure func(context.Context) error) {
	if ctx.Err() != nil {
		return
	}
	fmt.Fprintf(b.out, "Measuring %s ... ", name)
	began := time.Now()
	if err := measure(ctx); err != nil {
		summary, _, _ := strings.Cut(err.Error(), "\n")
		b.report.Failures = append(b.report.Failures, fmt.Sprintf("%s: %.300s", name, summary))
		// The rest of the error can list the state of every node.
		fmt.Fprintf(b.out, "failed after %v: %.2000s\n", time.Since(began).Round(time.Second), err)
		return
	}
	fmt.Fprintln(b.out, time.Since(began).Round(time.Second))
}

// finish prints and saves the report.
func (b *benchmark) finish() (err error) {
	fmt.Fprint(b.out, "\n", b.report.Markdown())
	if b.JSON != "" {
		err = b.report.Save(b.JSON)
	}
	if n := len(b.report.Failures); n > 0 {
		err = errors.Join(err, fmt.Errorf("%d of the measurements failed; see the list above", n))
	}
	return err
}

func kernelRelease() string {
	var u unix.Utsname
	_ = unix.Uname(&u) // It only fails for an invalid pointer.
	return unix.ByteSliceToString(u.Release[:])
}

// withTimeout is like context.WithTimeout, but the context's cause states the timeout.
func withTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, d, fmt.Errorf("timed out after %v", d))
}
