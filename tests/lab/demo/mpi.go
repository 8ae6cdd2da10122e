package demo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/jobs"
	"rollcall/view/hostlist"
)

const mpiIntroduction = `This demo runs an MPICH job on four nodes, each a network namespace on this host, and crashes one node.
The job counts the primes below 1,000,000 in 100 steps, and writes a checkpoint every 25 steps.
It knows nothing of Rollcall, and it repeats step 60 until the crash.

`

const (
	launcherNode = "n01"
	crashedNode  = "n03"
	// hangTime is how long the demo watches the job that has no wrapper.
	hangTime = 10 * time.Second

	wrappedJob = `rollcall run --grace 0 --restart 1 --min-nodes 1 -- ` + plainJob
	plainJob   = `mpiexec -f hosts ./app`
)

// MPI demonstrates that "rollcall run" restarts an MPI job after a crash, and that the same job hangs without it. It
// returns an error if either job behaves differently.
func MPI(ctx context.Context, out io.Writer, o cluster.Options) (err error) {
	fmt.Fprint(out, mpiIntroduction)
	began := time.Now()
	site, err := jobs.Launch(ctx, out, o, jobs.MPICH)
	if err != nil {
		return err
	}
	defer func() {
		if err = errors.Join(err, site.Down()); err == nil {
			printDone(out, began)
		}
	}()
	fmt.Fprint(out, "1. The job with \"rollcall run\". The demo sets the grace period to 0; its default is 10s.\n\n")
	if err := showRestart(ctx, out, site); err != nil {
		return fmt.Errorf("job with rollcall run: %w", err)
	}
	if err := site.Reboot(crashedNode); err != nil {
		return fmt.Errorf("boot of %s: %w", crashedNode, err)
	}
	fmt.Fprintf(out, "\n2. The same job without \"rollcall run\", after a reboot of %s.\n\n", crashedNode)
	if err := showHang(ctx, out, site); err != nil {
		return fmt.Errorf("job without rollcall run: %w", err)
	}
	return nil
}

// crashedJob is a job that has just lost a node.
type crashedJob struct {
	*jobs.Job
	script    *jobs.Script
	removal   *cluster.Removal
	survivors []string
	moments   []moment
}

// moment is one line of a job's timeline.
type moment struct {
	at         rules.Time
	what, note string
}

// startAndCrash starts a job, crashes one of its nodes, and waits until the cluster has removed that node.
func startAndCrash(ctx context.Context, out io.Writer, site *jobs.Site, command string) (j *crashedJob, err error) {
	fmt.Fprintf(out, "  $ %s\n", strings.ReplaceAll(command, "\n", "\n    "))
	j = &crashedJob{survivors: cluster.Without(site.Names(), crashedNode)}
	if j.Job, err = site.NewJob(); err != nil {
		return nil, err
	}
	if j.script, err = j.Start(launcherNode, command); err != nil {
		return nil, err
	}
	w, err := site.Watch(j.survivors...)
	if err != nil {
		return nil, err
	}
	defer w.Stop()
	if err := j.AwaitHeld(site.Names()...); err != nil {
		return nil, err
	}
	fault, err := site.Crash(crashedNode)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	if j.removal, err = w.Removed(ctx, fault, []string{crashedNode}, j.survivors); err != nil {
		return nil, err
	}
	j.add(fault, "failure", "%s crashed in step %d", crashedNode, jobs.HeldStep)
	j.add(j.removal.Last().At, "node removed", "all survivors have a view without %s", crashedNode)
	return j, j.Release()
}

func (j *crashedJob) add(at rules.Time, what, format string, args ...any) {
	j.moments = append(j.moments, moment{at, what, fmt.Sprintf(format, args...)})
}

// print writes the job's output and its timeline.
func (j *crashedJob) print(out io.Writer) error {
	for line := range strings.Lines(j.Printed()) {
		fmt.Fprint(out, "  ", line)
	}
	fmt.Fprint(out, "\nTimes are measured from the crash:\n\n")
	slices.SortStableFunc(j.moments, func(a, b moment) int { return cmp.Compare(a.at, b.at) })
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	for _, m := range j.moments {
		fmt.Fprintf(w, "  %-16s\t%7.3f s\t%s\n", m.what, j.removal.Since(m.at).Seconds(), m.note)
	}
	return w.Flush()
}

// showRestart runs the job with the wrapper, and checks that it continues from its checkpoint to the correct result.
func showRestart(ctx context.Context, out io.Writer, site *jobs.Site) error {
	j, err := startAndCrash(ctx, out, site, wrappedJob)
	if err != nil {
		return err
	}
	code, err := j.script.ExitCode()
	if err != nil {
		return err
	}
	events := j.Events().After(j.removal.Fault)
	starts, signals := events.Of(jobs.Start), events.Of(jobs.Signal).FirstOnEachNode()
	if code != 0 || !slices.Equal(starts.Nodes(), j.survivors) {
		return fmt.Errorf("the job restarted on %v and exited with %d; its output:\n%s", starts.Nodes(), code, j.Printed())
	}
	if err := j.CheckResult(); err != nil {
		return err
	}
	if len(signals) > 0 {
		j.add(signals[0].At, "job ended", "the guards send SIGTERM to the blocked ranks")
	}
	step := events.Of(jobs.Step).After(starts[0].At)[0]
	j.add(step.At, "job continues", "%d ranks on %s, from the checkpoint of step %d", len(starts), hostlist.Fold(j.survivors), step.Value)
	result := events.Of(jobs.Result).Last()
	j.add(result.At, "job complete", "%d primes, which is correct", result.Value)
	return j.print(out)
}

// showHang runs the job without the wrapper, and checks that it neither finishes nor fails within hangTime.
func showHang(ctx context.Context, out io.Writer, site *jobs.Site) error {
	j, err := startAndCrash(ctx, out, site, plainJob)
	if err != nil {
		return err
	}
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(hangTime):
	}
	events := j.Events()
	blocked := events.Of(jobs.Start).Alive()
	if !j.script.Running() || len(events.Of(jobs.Result)) > 0 {
		return fmt.Errorf("the job did not hang; its output:\n%s", j.Printed())
	}
	j.add(plane.Now(), "job still hangs", "%d ranks wait for %s in step %d; the demo gives up",
		len(blocked), crashedNode, events.Of(jobs.Step).Last().Value)
	return j.print(out)
}
