package main

import (
	"time"

	"github.com/spf13/cobra"

	"rollcall/tests/lab/large"
)

func largeCommand() *cobra.Command {
	var p large.Plan
	c := &cobra.Command{
		Use:   "large",
		Short: "Form a cluster of 1,000 real daemons, measure it at rest, and time four crashes",
		Long: `Form a cluster of real daemons, and measure its CPU time and memory at rest. Then crash a member,
a group leader, the root and a whole group, and print how long the survivors take to agree.

The daemons run without real-time priority, and leaders that use BPF get a larger share of the CPUs.
Neighbor entries last for two hours, because each change of one costs time in proportion to the lab's size.
Use an idle host with about 15 MB of memory per node.
The exit status is 1 if the nodes do not agree, or if the formed cluster removes a healthy node.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return large.Run(c.Context(), c.OutOrStdout(), p) },
	}
	f := c.Flags()
	f.IntVar(&p.Options.Groups, "groups", 8, "number of groups")
	f.IntVar(&p.Options.PerGroup, "per-group", 125, "number of nodes in each group")
	f.DurationVar(&p.Options.Interval, "interval", 100*time.Millisecond, "time between heartbeat rounds")
	f.StringVar(&p.Options.Attach, "attach", "tc", "how the data plane is attached: native, tc, generic or socket")
	f.DurationVar(&p.Boot, "boot", 0, "least `time` over which the daemons start")
	f.BoolVar(&p.SideBySide, "side-by-side", false, "boot all groups simultaneously instead of one after another, which needs more CPUs")
	f.DurationVar(&p.Settle, "settle", 30*time.Second, "`time` to pause before each measurement")
	f.DurationVar(&p.Rest, "rest", 30*time.Second, "`time` for which to measure the idle cluster")
	f.DurationVar(&p.Timeout, "timeout", 30*time.Minute, "`time` after which the run fails and the lab is removed")
	f.StringVar(&p.Options.Daemon, "daemon", "", "path of rollcalld (default: next to this program, or in PATH)")
	nameFlag(f, &p.Options.Lab, "large")
	return c
}
