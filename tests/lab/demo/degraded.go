package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/jobs"
	"rollcall/view/publish"
)

const degradedIntroduction = `This demo runs an MPICH job on four nodes, each a network namespace on this host. The link of one node then
loses 5% of its packets in each direction. Heartbeats still get through, so the node stays in the view.

`

const (
	lossyNode    = "n03"
	lossRate     = 50 // lossRate is in thousandths.
	reportingJob = `rollcall run -- ` + plainJob
	// findingTimeout limits the wait for a finding to appear or to clear.
	findingTimeout = 3 * time.Minute
)

// Degraded demonstrates that the cluster names a lossy link while a job runs, and that the finding clears after the
// repair. It returns an error if the wrong part is named, the view changes or the job fails.
func Degraded(ctx context.Context, out io.Writer, o cluster.Options) (err error) {
	fmt.Fprint(out, degradedIntroduction)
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
	d := &lossDemo{out: out, site: site}
	if d.watch, err = site.Watch(site.Names()...); err != nil {
		return err
	}
	defer d.watch.Stop()
	for _, step := range []func(context.Context) error{d.startJob, d.showFinding, d.showRepair, d.finishJob} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// lossDemo is the state of Degraded.
type lossDemo struct {
	out    io.Writer
	site   *jobs.Site
	watch  *cluster.Watch
	epoch  uint64
	job    *jobs.Job
	script *jobs.Script
}

func (d *lossDemo) startJob(ctx context.Context) (err error) {
	fmt.Fprintf(d.out, "1. The job starts.\n\n  $ %s\n\n", reportingJob)
	if d.job, err = d.site.NewJob(); err != nil {
		return err
	}
	if d.script, err = d.job.Start(launcherNode, reportingJob); err != nil {
		return err
	}
	if err := d.job.AwaitHeld(d.site.Names()...); err != nil {
		return err
	}
	if _, err := d.await(ctx, "no node reports a finding", isHealthy); err != nil {
		return err
	}
	d.epoch = d.watch.State(launcherNode).View.Epoch
	return nil
}

func (d *lossDemo) showFinding(ctx context.Context) error {
	fmt.Fprintf(d.out, "2. The link of %s starts to lose packets.\n\n", lossyNode)
	if err := d.site.SetLoss(lossRate, lossRate, lossyNode); err != nil {
		return err
	}
	took, err := d.await(ctx, "all nodes name the link", func(findings []publish.Finding) bool {
		return len(findings) == 1 && findings[0].Scope == publish.ScopeNode && slices.Equal(findings[0].Nodes, []string{lossyNode})
	})
	if err != nil {
		return err
	}
	fmt.Fprintf(d.out, "  All nodes name the link after %.0f s.\n\n", took.Seconds())
	return errors.Join(d.show("rollcall view"), d.show("rollcall why "+lossyNode))
}

func (d *lossDemo) showRepair(ctx context.Context) error {
	fmt.Fprint(d.out, "3. The link is repaired.\n\n")
	if err := d.site.Heal(lossyNode); err != nil {
		return err
	}
	took, err := d.await(ctx, "the finding clears", isHealthy)
	if err != nil {
		return err
	}
	if epoch := d.watch.State(launcherNode).View.Epoch; epoch != d.epoch {
		return fmt.Errorf("the epoch changed from %d to %d", d.epoch, epoch)
	}
	fmt.Fprintf(d.out, "  The finding clears after %.0f s. The view is still that of epoch %d.\n\n", took.Seconds(), d.epoch)
	return nil
}

func (d *lossDemo) finishJob(context.Context) error {
	if err := d.job.Release(); err != nil {
		return err
	}
	if code, err := d.script.ExitCode(); err != nil || code != 0 {
		return errors.Join(err, fmt.Errorf("the job did not succeed; its output:\n%s", d.job.Printed()))
	}
	if err := d.job.CheckResult(); err != nil {
		return err
	}
	fmt.Fprint(d.out, "4. The job finishes with the correct result. Its owner has seen this output:\n\n")
	d.indent(d.job.Printed())
	return nil
}

// isHealthy reports whether the findings are known and empty.
func isHealthy(findings []publish.Finding) bool { return findings != nil && len(findings) == 0 }

// await waits until the findings of every node satisfy ok, and returns how long that took.
func (d *lossDemo) await(ctx context.Context, what string, ok func([]publish.Finding) bool) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, findingTimeout)
	defer cancel()
	began := time.Now()
	err := d.watch.Until(ctx, what, d.site.Names(), func(_ string, s cluster.NodeState) bool { return s.View != nil && ok(s.View.Findings) })
	return time.Since(began), err
}

// show runs a command on the launcher's node, and prints it with its output.
func (d *lossDemo) show(command string) error {
	session, err := d.site.NewJob()
	if err != nil {
		return err
	}
	script, err := session.Start(launcherNode, command)
	if err != nil {
		return err
	}
	if _, err := script.ExitCode(); err != nil {
		return err
	}
	d.indent("$ " + command + "\n" + session.Printed() + "\n")
	return nil
}

func (d *lossDemo) indent(text string) {
	for line := range strings.Lines(text) {
		fmt.Fprintln(d.out, strings.TrimRight("  "+line, " \n"))
	}
}
