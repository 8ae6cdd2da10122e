package load

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"
)

// PauseMax is the largest Options.Pause that keeps a scenario within the lifetime of the simulated nodes.
const PauseMax = time.Minute

// benchmark is a scenario with the time limit that it must meet.
type benchmark struct {
	run   func(context.Context, Options, int) (*Result, error)
	nodes int           // nodes is the number of simulated nodes; 0 skips the scenario.
	limit time.Duration // limit is the longest acceptable time.
	title string        // title is a format string that takes the number of nodes.
}

// Report runs ColdStart with waiting simulated nodes and Rejoin with unreachable ones, and prints the results. A count
// of 0 skips a scenario. Report returns an error if a scenario takes too long.
func Report(ctx context.Context, w io.Writer, o Options, waiting, unreachable int) error {
	for _, b := range []benchmark{
		{ColdStart, waiting, 20 * time.Second, "%d waiting nodes: the founders agree after"},
		{Rejoin, unreachable, 2 * time.Second, "%d unreachable nodes: a healthy node rejoins after"},
	} {
		if err := b.report(ctx, w, o); err != nil {
			return err
		}
	}
	return nil
}

// report runs the scenario and prints its result. It returns an error if the scenario exceeds its time limit.
func (b *benchmark) report(ctx context.Context, w io.Writer, o Options) error {
	if b.nodes == 0 {
		return nil
	}
	r, err := b.run(ctx, o, b.nodes)
	if err != nil {
		return err
	}
	fmt.Fprintf(w, b.title, b.nodes)
	for _, d := range r.Took {
		fmt.Fprintf(w, " %.2f s", d.Seconds())
	}
	fmt.Fprintf(w, "\n  simulated nodes: %d requests to real daemons, %d answers in %.0f s\n",
		r.Traffic.Requests, r.Traffic.Answers, r.Traffic.During.Seconds())
	fmt.Fprintf(w, "  busiest founder: %d requests, %.1f s of CPU, %d open files\n", r.Requests, r.CPU.Seconds(), r.Files)
	if worst := slices.Max(r.Took); worst > b.limit {
		return fmt.Errorf("the scenario took %.2f s, but the limit is %v; check that the host is otherwise idle", worst.Seconds(), b.limit)
	}
	return nil
}
