package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"rollcall/tests/lab/bench/report"
)

// sweep prints a separate report for each cluster size in Plan.Nodes.
func (b *benchmark) sweep(ctx context.Context) (err error) {
	for _, nodes := range b.Nodes {
		if ctx.Err() != nil {
			break
		}
		one := newBenchmark(b.Plan, b.out, b.tuned)
		one.Size, one.JSON = nodes, ""
		fmt.Fprintf(b.out, "\n# %d nodes\n\n", nodes)
		began := time.Now()
		one.sweepSize(ctx)
		one.report.Took = time.Since(began)
		err = errors.Join(err, one.finish())
	}
	return err
}

// sweepSize measures Rollcall at each interval, and the other services at their defaults. The largest size is also
// divided into groups, if each of them can survive a crash.
func (b *benchmark) sweepSize(ctx context.Context) {
	b.compareIntervals(ctx)
	for _, c := range b.defaults() {
		if c.Service != report.Rollcall {
			b.compareFixed(ctx, c)
		}
	}
	if b.Size == slices.Max(b.Nodes) && b.Size >= groupMin*b.Groups {
		b.failovers(ctx)
	}
}
