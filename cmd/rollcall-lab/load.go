package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"rollcall/tests/lab/load"
)

// benchmark is a scenario with the time limit that it must meet.
type benchmark struct {
	run   func(context.Context, load.Options, int) (*load.Result, error)
	nodes int           // nodes is the number of simulated nodes; 0 skips the scenario.
	limit time.Duration // limit is the longest acceptable time.
	title string        // title is a format string that takes the number of nodes.
}

// PauseMax is the largest Options.Pause that keeps a scenario within the lifetime of the simulated nodes.
const PauseMax = time.Minute

func loadCommand() *cobra.Command {
	var o load.Options
	cold := &benchmark{run: load.ColdStart, limit: 20 * time.Second, title: "%d waiting nodes: the founders agree after"}
	rejoin := &benchmark{run: load.Rejoin, limit: 2 * time.Second, title: "%d unreachable nodes: a healthy node rejoins after"}
	c := &cobra.Command{
		Use:   "load",
		Short: "Measure real founders and leaders while thousands of simulated nodes ask to join",
		Long:  "Run real daemons while one process simulates thousands of other nodes with the daemon's own join\nlogic and RPC code. There are two scenarios, and the command fails if either takes too long:\n\n" + "  1. The simulated nodes boot before the founders, which must agree within 20 s.\n" + "  2. The simulated nodes drop all connections, and a real node that reboots must rejoin within 2 s.",
		Args:  cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if o.Pause < 0 || o.Pause > PauseMax {
				return fmt.Errorf("--pause %v: the time must be from 0 to %v", o.Pause, PauseMax)
			}
			if o.Program, err = os.Executable(); err != nil {
				return fmt.Errorf("find this program: %w", err)
			}
			if err := cold.report(c.Context(), c.OutOrStdout(), o); err != nil {
				return err
			}
			return rejoin.report(c.Context(), c.OutOrStdout(), o)
		},
	}
	f := c.Flags()
	f.IntVar(&cold.nodes, "waiting", 10_000, "`nodes` that boot before the founders; 0 skips the scenario")
	f.IntVar(&rejoin.nodes, "unreachable", 2000, "`nodes` to which connections are dropped; 0 skips the scenario")
	f.BoolVar(&o.Direct, "direct", false, "make every simulated node contact the founders itself and wait for a call back, as in release 06af87a")
	f.DurationVar(&o.Pause, "pause", 5*time.Second, "`time` under load between the starts of two founders, and before each reboot")
	f.DurationVar(&o.FoundWait, "found-wait", 10*time.Second, "`time` that founders wait for nodes that do not answer")
	f.StringVar(&o.Lab, "name", "load", "name of the lab")
	f.StringVar(&o.Daemon, "daemon", "", "path of rollcalld (default: next to this program, or in PATH)")
	return c
}

// report runs the scenario and prints its result. It returns an error if the scenario exceeds its time limit.
func (s *benchmark) report(ctx context.Context, w io.Writer, o load.Options) error {
	if s.nodes == 0 {
		return nil
	}
	r, err := s.run(ctx, o, s.nodes)
	if err != nil {
		return err
	}
	fmt.Fprintf(w, s.title, s.nodes)
	for _, d := range r.Took {
		fmt.Fprintf(w, " %.2f s", d.Seconds())
	}
	fmt.Fprintf(w, "\n  simulated nodes: %d requests to real daemons, %d answers in %.0f s\n", r.Traffic.Requests, r.Traffic.Answers, r.Traffic.During.Seconds())
	fmt.Fprintf(w, "  busiest founder: %d requests, %.1f s of CPU, %d open files\n", r.Requests, r.CPU.Seconds(), r.Files)
	if worst := slices.Max(r.Took); worst > s.limit {
		return fmt.Errorf("the scenario took %.2f s, but the limit is %v; check that the host is otherwise idle", worst.Seconds(), s.limit)
	}
	return nil
}

// simulateCommand returns the hidden command that the load command runs as a child process.
func simulateCommand() *cobra.Command {
	return &cobra.Command{
		Use:    load.SimulateCommand,
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE:   func(c *cobra.Command, _ []string) error { return load.Simulate(c.Context(), os.Stdin, c.OutOrStdout()) },
	}
}
