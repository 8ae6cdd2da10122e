package torture

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"rollcall/cmd/testbridge"
	"rollcall/dataplane/plane"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/peers"
	"rollcall/tests/lab/stalls"
)

// Plan describes a torture run.
type Plan struct {
	Options cluster.Options
	During  time.Duration // During is the length of each scenario.
	// Scenarios selects scenarios by name. If it is nil, all of them run.
	Scenarios *regexp.Regexp
	Peer      string // Peer is the command line of the membership service to compare with, or empty.
	Upgrade   string // Upgrade is the path of a second build of rollcalld for restarts to switch to, or empty.
	Elections bool   // Elections prints each election.
	Seed      uint64 // Seed seeds the random faults.
	Lenient   bool   // Lenient prints violations without returning an error, for setups that are expected to fail.
	// TestEvents also prints the outcome of each scenario as the events of `go test -json`.
	TestEvents bool
}

// priority is the real-time priority of this process. It is above the CPU loads but below the daemons, because reading
// the event streams must not delay a daemon.
const priority = 30

// Prepare raises the priority of this process above the CPU loads, and shortens the host's SCHED_RR time slice. The
// returned function restores the time slice.
func Prepare() (undo func() error, err error) {
	if err := testbridge.RoundRobin(priority).ApplyToProcess(); err != nil {
		return nil, err
	}
	return cluster.ShortenTimeslice()
}

// Run runs the selected scenarios and prints one line for each. The error repeats the failures, so that they appear at
// the end of a long log.
func Run(ctx context.Context, out io.Writer, p Plan, recorder *stalls.Recorder) (err error) {
	if err := p.findPrograms(); err != nil {
		return err
	}
	s := runner{plan: p, recorder: recorder}
	defer func() { err = errors.Join(err, s.down()) }()
	printHeader(out, p)
	var failed []string
	for _, scenario := range p.selected() {
		r, err := decide(out, p, func() (*result, error) { return s.run(ctx, scenario) })
		if err != nil {
			return err
		}
		p.report(out, r)
		if len(r.violations) > 0 {
			failed = append(failed, r.failure())
		} else if r.hasStalled && os.Getenv("ROLLCALL_FORBID_INCONCLUSIVE") == "1" {
			failed = append(failed, r.name+": inconclusive, because the host stalled in every attempt; use a quieter computer")
		}
	}
	if len(failed) > 0 && !p.Lenient {
		return fmt.Errorf("%d scenarios failed with seed %d:\n  %s", len(failed), p.Seed, strings.Join(failed, "\n  "))
	}
	return nil
}

// attemptsMax is how often a scenario runs at most.
const attemptsMax = 4

// decide runs a scenario until an attempt passes or fails without a stall of the host as an excuse, and returns the
// last attempt. It prints every attempt, and reports the scenario as inconclusive if all of them were stalled.
func decide(out io.Writer, p Plan, attempt func() (*result, error)) (*result, error) {
	for number := 1; ; number++ {
		r, err := attempt()
		if err != nil {
			return nil, err
		}
		r.retries = number - 1
		r.print(out, p.Elections)
		if len(r.violations) > 0 || !r.hasStalled {
			return r, nil
		}
		// Most hosts stall for several short intervals in every attempt.
		if number == attemptsMax || r.options.Interval < strictInterval {
			fmt.Fprintf(out, "inconclusive: the host stalled in every attempt of the scenario %q\n", r.name)
			return r, nil
		}
	}
}

// findPrograms checks that the programs named in the plan exist.
func (p *Plan) findPrograms() (err error) {
	if _, err = peers.Program(p.Peer); err == nil {
		p.Upgrade, err = upgradePath(p.Upgrade)
	}
	return err
}

// selected returns the scenarios that the plan selects.
func (p *Plan) selected() []scenario {
	return slices.DeleteFunc(allScenarios(), func(s scenario) bool {
		isExcluded := p.Scenarios != nil && !p.Scenarios.MatchString(s.name)
		return isExcluded || (s.needsHeads && p.Options.Heads == 0)
	})
}

// runner runs scenarios. It reuses one cluster until a scenario fails.
type runner struct {
	plan     Plan
	recorder *stalls.Recorder
	target   *target
}

// run runs one scenario. Violations are part of the result. An error means that the cluster could not be created or
// removed, or that ctx is done.
func (rn *runner) run(ctx context.Context, next scenario) (r *result, err error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if rn.target == nil {
		if rn.target, err = up(rn.plan); err != nil {
			return nil, err
		}
	}
	if r = runScenario(ctx, rn.target, next, rn.plan, rn.recorder); len(r.violations) > 0 {
		err = rn.down() // Give the next scenario a healthy cluster.
	}
	return r, err
}

func (rn *runner) down() error {
	err := rn.target.down()
	rn.target = nil
	return err
}

// target is the cluster under test, with its watch and the agents of the other service.
type target struct {
	cluster *cluster.Cluster
	watch   *cluster.Watch
	peers   *peers.Peers
	damage  damage // damage outlasts a scenario, because a finding can appear after its fault has ended.
}

func up(p Plan) (t *target, err error) {
	t = &target{damage: damage{}}
	if t.cluster, err = cluster.Up(p.Options); err != nil {
		return nil, err
	}
	if t.watch, err = t.cluster.Watch(t.cluster.Names()...); err == nil {
		t.peers, err = peers.Run(t.cluster, p.Peer)
	}
	if err != nil {
		return nil, errors.Join(err, t.down())
	}
	return t, nil
}

func (t *target) down() error {
	if t == nil {
		return nil
	}
	if t.watch != nil {
		t.watch.Stop()
	}
	t.peers.Terminate(syscall.SIGKILL, t.cluster.Names()...)
	return t.cluster.Down()
}

// runScenario runs one scenario on a target and checks the outcome.
func runScenario(ctx context.Context, t *target, s scenario, p Plan, recorder *stalls.Recorder) *result {
	f := &trial{target: t, plan: p, counters: map[string]int{}}
	r := &result{scenario: s, options: t.cluster.Options(), stalls: recorder}
	fail := func(what string, err error) {
		if err != nil {
			r.violations = append(r.violations, fmt.Sprintf("%s: %v", what, err))
		}
	}
	if err := f.recover(ctx); err != nil {
		fail("the nodes did not agree before the fault", err)
		return r
	}
	recorder.Reset()
	r.began = plane.Now()
	beganAt := time.Now()
	during, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- s.run(during, f) }()
	if s.runsAlone {
		cluster.Sleep(during, p.During)
	} else {
		stop := f.autoReadmit(during)
		fail("crash", f.crashRepeatedly(during, p.During))
		stop()
	}
	cancel()
	fail("fault", <-done)
	fail("the cluster did not recover after the fault", f.recover(ctx))
	r.ended = plane.Now()
	r.crashes, r.counters, r.outages, r.incarnations = f.crashes, f.counters, f.outages, f.incarnations
	r.check(f.events())
	r.violations = append(r.violations, t.damage.wrongVerdicts(f.events(), beganAt)...)
	if t.peers != nil {
		fail("peers", t.peers.CheckRunning())
		r.compared = true
		r.peers = auditPeers(t.peers.Removals(r.began), f.crashes, f.isAffected, f.outages.has)
	}
	return r
}
