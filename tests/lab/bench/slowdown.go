package bench

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"rollcall/tests/lab/bench/report"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/noise"
)

// modelNodes is the size of the modelled job, which is that of the Dawning 5000A.
const modelNodes = 1950

// modelRefused is the failure of a benchmark whose model has failed a check.
const modelRefused = "the slowdown: real barrier loops have not confirmed the model; repeat the benchmark on an idle computer"

// slowdown records all services at their default settings, and models their effect on a large job. The services run
// simultaneously, so that the host affects them alike. They then stop one by one, and the model is checked at each of
// these levels of noise.
func (b *benchmark) slowdown(ctx context.Context) {
	var labs []*restingLab
	for i, c := range b.defaults() {
		c.options.Lab += fmt.Sprint(i)
		if c.Service == report.Rollcall {
			c.options.Groups = b.Groups
		}
		b.step(ctx, fmt.Sprintf("the start of %v", c), func(ctx context.Context) error {
			s, err := c.start(ctx, b.Size*max(c.options.Groups, 1))
			if err == nil {
				labs = append(labs, &restingLab{service: s, name: c.Name})
			}
			return err
		})
	}
	if len(labs) == 0 {
		return
	}
	if slices.Contains(b.Parts, PartLasting) {
		b.step(ctx, "the work of one day", func(ctx context.Context) error { return ageAll(ctx, labs) })
	}
	b.step(ctx, "the services at rest", func(ctx context.Context) error {
		if err := b.record(ctx, b.Settle, b.Record, labs...); err != nil {
			return err
		}
		for _, l := range labs {
			b.report.Slowdown = append(b.report.Slowdown, l.model(b.Record))
		}
		return nil
	})
	for i, l := range slices.Backward(labs) {
		b.checkModel(ctx, labs[:i+1])
		if err := l.stop(); err != nil {
			b.report.Failures = append(b.report.Failures, fmt.Sprintf("stop %v: %v", l.name, err))
		}
	}
	if !b.report.IsModelConfirmed() {
		b.report.Failures = append(b.report.Failures, modelRefused)
	}
}

// ageAll gives the labs that run Rollcall the work of one day, simultaneously.
func ageAll(ctx context.Context, labs []*restingLab) error {
	var work errgroup.Group
	for _, l := range labs {
		if l.name.Service == report.Rollcall {
			work.Go(func() (err error) {
				l.aged, err = age(ctx, l.service)
				return err
			})
		}
	}
	return work.Wait()
}

func (l *restingLab) model(span time.Duration) report.Slowdown {
	m := noise.NewModel(l.groups, span, modelNodes)
	by := func(s noise.Source) float64 { return m.Slowdown(noise.Step, s) }
	return report.Slowdown{
		Name: l.name, Nodes: modelNodes, PerGroup: len(l.groups[0]), Together: m.Together, Disturbed: l.disturbed,
		Short: by(noise.All), Long: m.Slowdown(50*time.Millisecond, noise.All), Members: by(noise.Members),
		MemberProcess: by(noise.MemberProcess), MemberKernel: by(noise.MemberKernel),
		LeaderProcess: by(noise.LeaderProcess), LeaderKernel: by(noise.LeaderKernel),
	}
}

// checkModel runs a real barrier loop next to the labs. It also records a loop that does not finish, so that the other
// checks cannot confirm the model without it.
func (b *benchmark) checkModel(ctx context.Context, labs []*restingLab) {
	var row report.Check
	for _, l := range labs {
		defer l.unobserved()()
		row.Services = append(row.Services, l.name.String())
	}
	b.step(ctx, fmt.Sprintf("a barrier loop next to %d of the services", len(labs)), func(ctx context.Context) error {
		if err := cluster.Sleep(ctx, time.Second); err != nil { // The kernel deletes the previous lab in the background.
			return err
		}
		out, err := runSelf(ctx, min(restSpan, b.Record), "noise", "--barrier", "--json")
		if err != nil {
			return err
		}
		var result noise.Check
		if err := json.Unmarshal(out, &result); err != nil {
			return fmt.Errorf("read the result of the noise command: %w", err)
		}
		row.Check = result
		return nil
	})
	b.report.Checks = append(b.report.Checks, row)
}
