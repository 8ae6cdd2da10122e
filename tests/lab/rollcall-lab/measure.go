package main

import (
	"fmt"
	"os"
	"regexp"
	"time"

	"github.com/spf13/cobra"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/cost"
	"rollcall/tests/lab/load"
	"rollcall/tests/lab/stability"
)

func switchesCommand() *cobra.Command {
	var lab string
	var span time.Duration
	c := &cobra.Command{
		Use:   "switches",
		Short: "Show the context switches and CPU time per second of each daemon",
		Args:  cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if span < time.Second {
				return fmt.Errorf("invalid --span %v: must be at least 1s", span)
			}
			k, err := cluster.Find(lab)
			if err != nil {
				return err
			}
			defer k.Close()
			return cost.PrintRates(c.Context(), c.OutOrStdout(), k, span)
		},
	}
	nameFlag(c.Flags(), &lab, "lab")
	c.Flags().DurationVar(&span, "span", 10*time.Second, "how long to measure")
	return c
}

func loadCommand() *cobra.Command {
	var o load.Options
	var waiting, unreachable int
	c := &cobra.Command{
		Use:   "load",
		Short: "Measure real founders and leaders while thousands of simulated nodes ask to join",
		Long: "Run real daemons while one process simulates thousands of other nodes with the daemon's own join\n" +
			"logic and RPC code. There are two scenarios, and the command fails if either takes too long:\n\n" +
			"  1. The simulated nodes boot before the founders, which must agree within 20 s.\n" +
			"  2. The simulated nodes drop all connections, and a real node that reboots must rejoin within 2 s.",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if o.Pause < 0 || o.Pause > load.PauseMax {
				return fmt.Errorf("--pause %v: the time must be from 0 to %v", o.Pause, load.PauseMax)
			}
			if o.Program, err = os.Executable(); err != nil {
				return fmt.Errorf("find this program: %w", err)
			}
			return load.Report(c.Context(), c.OutOrStdout(), o, waiting, unreachable)
		},
	}
	f := c.Flags()
	f.IntVar(&waiting, "waiting", 10_000, "`nodes` that boot before the founders; 0 skips the scenario")
	f.IntVar(&unreachable, "unreachable", 2000, "`nodes` to which connections are dropped; 0 skips the scenario")
	f.DurationVar(&o.Pause, "pause", 5*time.Second, "`time` under load between the starts of two founders, and before each reboot")
	f.DurationVar(&o.FoundWait, "found-wait", 10*time.Second, "`time` that founders wait for nodes that do not answer")
	f.StringVar(&o.Lab, "name", "load", "name of the lab")
	f.StringVar(&o.Daemon, "daemon", "", "path of rollcalld (default: next to this program, or in PATH)")
	return c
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

func rapidCommand() *cobra.Command {
	p := stability.Plan{Options: cluster.Options{DieWithParent: true}}
	var experiments string
	c := &cobra.Command{
		Use:   "rapid",
		Short: "Run the three failure experiments of Rapid's paper",
		Long: `Apply each of three faults to randomly chosen nodes of a new cluster, and print how the view settles:

  crash      The nodes crash simultaneously.
  flip-flop  The nodes receive nothing for 20 s and everything for 20 s, four times.
  80% loss   The nodes lose 80% of the packets that they send, for two minutes.

The exit status is 1 if a healthy node is removed, or if a finding blames anything but the faulty nodes.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if p.Experiments, err = regexp.Compile(experiments); err != nil {
				return fmt.Errorf("--experiment: %w", err)
			}
			return stability.Run(c.Context(), c.OutOrStdout(), p)
		},
	}
	f := c.Flags()
	f.IntVar(&p.Options.Groups, "groups", 4, "number of groups")
	f.IntVar(&p.Options.PerGroup, "per-group", 25, "number of nodes in each group")
	f.DurationVar(&p.Options.Interval, "interval", 100*time.Millisecond, "time between heartbeat rounds")
	f.IntVar(&p.Faulty, "faulty", 10, "number of faulty nodes")
	f.Uint64Var(&p.Seed, "seed", 1, "seed that selects the faulty nodes")
	f.StringVar(&experiments, "experiment", "", "run only the experiments whose name matches this regular `expression`")
	f.StringVar(&p.Options.Daemon, "daemon", "", "path of rollcalld (default: next to this program, or in PATH)")
	nameFlag(f, &p.Options.Lab, "rapid")
	return c
}
