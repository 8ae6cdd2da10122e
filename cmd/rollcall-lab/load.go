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

// loadScenario is one measurement of the load command.
type loadScenario struct {
	run   func(context.Context, load.Options, int) (*load.Result, error)
	nodes int           // how many nodes are played; 0 skips the scenario
	aim   time.Duration // the longest acceptable time
	title string        // format with the number of nodes
}

// loadPauseMax keeps a scenario within the lifetime of the played nodes.
const loadPauseMax = time.Minute

func loadCommand() *cobra.Command {
	var o load.Options
	cold := &loadScenario{run: load.ColdStart, aim: 20 * time.Second, title: "%d waiting nodes: the founders agree after"}
	rejoin := &loadScenario{run: load.Rejoin, aim: 2 * time.Second, title: "%d unreachable nodes: a healthy node rejoins after"}
	c := &cobra.Command{
		Use:   "load",
		Short: "Measure real founders and leaders while thousands of played nodes ask to join",
		Long: `Run real daemons while one process plays thousands of other nodes with the daemon's own join logic
and RPC code. The first scenario boots the played nodes before the founders, which must agree within
20 s. In the second, connections to the played nodes are dropped, and a real node that reboots must
rejoin within 2 s. The command fails if a scenario takes longer.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if o.Pause < 0 || o.Pause > loadPauseMax {
				return fmt.Errorf("--pause %v: the time must be from 0 to %v", o.Pause, loadPauseMax)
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
	f.BoolVar(&o.Direct, "direct", false, "every played node asks the founders itself and must be called back, as in release 06af87a")
	f.DurationVar(&o.Pause, "pause", 5*time.Second, "`time` under load between the starts of two founders, and before each reboot")
	f.DurationVar(&o.FoundWait, "found-wait", 10*time.Second, "`time` that founders wait for nodes that do not answer")
	f.StringVar(&o.Lab, "name", "load", "name of the lab")
	f.StringVar(&o.Daemon, "daemon", "", "path of rollcalld (default: beside this program, or in the PATH)")
	return c
}

// report runs the scenario and prints its result. It returns an error if the scenario misses its aim.
func (s *loadScenario) report(ctx context.Context, w io.Writer, o load.Options) error {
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
	fmt.Fprintf(w, "\n  played nodes: %d requests to real daemons, %d answers in %.0f s\n", r.Traffic.Requests, r.Traffic.Answers, r.Traffic.During.Seconds())
	fmt.Fprintf(w, "  busiest founder: %d requests, %.1f s of CPU, %d open files\n", r.Requests, r.CPU.Seconds(), r.Files)
	if worst := slices.Max(r.Took); worst > s.aim {
		return fmt.Errorf("the scenario took %.2f s, and the aim is %v; check that the machine is otherwise idle", worst.Seconds(), s.aim)
	}
	return nil
}

// playCommand is the child process of the load command.
func playCommand() *cobra.Command {
	return &cobra.Command{
		Use:    load.SimulateCommand,
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE:   func(c *cobra.Command, _ []string) error { return load.Simulate(c.Context(), os.Stdin, c.OutOrStdout()) },
	}
}
