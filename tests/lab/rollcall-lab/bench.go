package main

import (
	"encoding/json"
	"fmt"
	"os"
	"runtime"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"rollcall/tests/lab/bench"
	"rollcall/tests/lab/bench/report"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/noise"
)

const benchHelp = `Measure Rollcall, and compare it with other membership services. The host must be otherwise idle.
--parts selects from these measurements:

  defaults  detection time and false removals of each service at its default settings
  compare   the same at each interval, and at each service's fastest stable setting
  failover  crashes of a member, of a group's leader and of the root, at each interval
  epochs    CPU time of a leader and of a member for one epoch, at the default settings
  slowdown  CPU time and memory at the default settings, and the modelled slowdown of a job on 1,950 nodes
  lasting   the same after the epochs, pings and host checks of one day, without their pauses
  cost      CPU time and memory at the settings of the part compare
  sweep     detection time, and false removals with all CPUs loaded, for each of --nodes and --interval

Without --parts, any of the flags --nodes, --interval, --groups and --trials selects the sweep.`

// sweepTrials is the default of --trials if only the sweep runs.
const sweepTrials = 30

func benchCommand() *cobra.Command {
	// Quarantine is off because every trial crashes one of the same few nodes.
	p := bench.Plan{Options: cluster.Options{DieWithParent: true, NoQuarantine: true}}
	c := &cobra.Command{
		Use:   "bench",
		Short: "Measure detection time, false removals and cost, and compare them with other services",
		Long:  benchHelp,
		Args:  cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			changed := c.Flags().Changed
			if !changed("parts") && slices.ContainsFunc([]string{"nodes", "interval", "groups", "trials"}, changed) {
				p.Parts = []string{bench.PartSweep}
			}
			if !changed("trials") && slices.Equal(p.Parts, []string{bench.PartSweep}) {
				p.Trials = sweepTrials
			}
			return bench.Run(c.Context(), c.OutOrStdout(), p)
		},
	}
	const us, ms = time.Microsecond, time.Millisecond
	f := c.Flags()
	f.StringSliceVar(&p.Parts, "parts", []string{bench.PartDefaults, bench.PartCompare, bench.PartFailover, bench.PartSlowdown, bench.PartCost},
		"`names` of the measurements to run, separated by commas")
	f.StringVar(&p.JSON, "json", "", "also write the results to this `file`, for the report command")
	f.IntVar(&p.Size, "size", 16, "number of nodes in the parts defaults, compare and failover, and in each group of epochs and slowdown")
	f.IntSliceVar(&p.CostNodes, "cost-nodes", []int{16, 64}, "numbers of nodes in the part cost, separated by commas")
	f.IntSliceVar(&p.Nodes, "nodes", []int{8, 16, 32}, "numbers of nodes in the sweep, separated by commas")
	f.DurationSliceVar(&p.Intervals, "interval", []time.Duration{10 * ms, ms}, "`time` between heartbeat rounds; separate several values with commas")
	f.DurationSliceVar(&p.Shorter, "shorter", []time.Duration{200 * us, 250 * us, 300 * us, 400 * us, 500 * us, 700 * us, 2 * ms, 5 * ms},
		"further `intervals` to try below the longest --interval, separated by commas; the part compare finds the lowest stable one")
	f.IntVar(&p.Runs, "runs", 1, "number of consecutive runs that a setting must pass to count as stable")
	f.IntVar(&p.Groups, "groups", 4,
		"number of groups in the parts slowdown and failover and in the sweep's largest cluster; 0 skips the last two")
	f.IntVar(&p.Trials, "trials", 20,
		fmt.Sprintf("number of crashes of each kind, or %d if only the sweep runs; other services get fewer", sweepTrials))
	f.DurationVar(&p.Span, "span", 3*time.Second, "length of each load")
	f.DurationVar(&p.Settle, "settle", 70*time.Second, "`time` for which the parts epochs and slowdown let the services finish their start")
	f.DurationVar(&p.Record, "record", 2*time.Minute, "`time` of rest in the part slowdown, and in the test of a stable setting")
	f.StringVar(&p.OtherDaemon, "other-daemon", "",
		"`path` of a second rollcalld, to measure it too, except in searches and the part cost")
	f.IntVar(&p.Options.Rounds, "rounds", 5, "number of missed heartbeat rounds after which a node is removed")
	f.StringVar(&p.Options.Attach, "attach", "native",
		"how the data plane is attached: native, tc, generic or socket; the parts defaults, slowdown and cost use tc or socket")
	f.StringVar(&p.Peer, "peer", "", "path and arguments of another membership service to measure, such as tests/memberlist")
	f.DurationSliceVar(&p.Probes, "memberlist-probe", []time.Duration{10 * ms, 20 * ms, 30 * ms, 50 * ms, 100 * ms, 150 * ms, 300 * ms},
		"probe `intervals` to try if --peer is lab-memberlist without arguments; the part compare finds the lowest stable one")
	f.StringVar(&p.Corosync, "corosync", "", "`path` of corosync, to measure it too")
	f.DurationSliceVar(&p.Tokens, "corosync-token",
		[]time.Duration{35 * ms, 40 * ms, 50 * ms, 70 * ms, 100 * ms, 150 * ms, 250 * ms, 500 * ms, 1000 * ms},
		"token `timeouts` to try, separated by commas; the part compare finds the lowest stable one")
	f.StringVar(&p.Options.Daemon, "daemon", "", "path of rollcalld (default: next to this program, or in PATH)")
	nameFlag(f, &p.Options.Lab, "bench")
	return c
}

func reportCommand() *cobra.Command {
	var chart string
	c := &cobra.Command{
		Use:               "report FILE",
		Short:             "Print the results that bench --json saved as Markdown tables, or draw their chart",
		Args:              cobra.ExactArgs(1),
		PersistentPreRunE: func(*cobra.Command, []string) error { return nil }, // It does not require root.
		RunE: func(c *cobra.Command, args []string) error {
			file, err := os.Open(args[0])
			if err != nil {
				return fmt.Errorf("read the benchmark's results: %w", err)
			}
			defer file.Close()
			r, err := report.Read(file)
			if err != nil {
				return err
			}
			if chart == "" {
				_, err = fmt.Fprint(c.OutOrStdout(), r.Markdown())
				return err
			}
			svg, err := r.Chart()
			if err != nil {
				return err
			}
			return os.WriteFile(chart, []byte(svg), 0o644)
		},
	}
	c.Flags().StringVar(&chart, "chart", "", "draw detection time against false removals into this SVG `file` instead")
	return c
}

func noiseCommand() *cobra.Command {
	var cpu, pid int
	var span time.Duration
	var asJSON, barrier bool
	c := &cobra.Command{
		Use:   "noise",
		Short: "Run a fixed-work loop on one CPU, and measure its interruptions",
		Args:  cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if barrier {
				return checkModel(c, span, asJSON)
			}
			r, err := noise.Measure(cpu, pid, span)
			if err != nil {
				return err
			}
			if asJSON {
				return json.NewEncoder(c.OutOrStdout()).Encode(r)
			}
			_, err = fmt.Fprintf(c.OutOrStdout(), "All causes: %s\nPackets and --pid: %s\n", describeNoise(&r.All), describeNoise(&r.Service))
			return err
		},
	}
	c.Flags().IntVar(&cpu, "cpu", runtime.NumCPU()-1, "`number` of the CPU to measure")
	c.Flags().IntVar(&pid, "pid", 0, "`ID` of the process whose interruptions are listed separately, together with those by packets")
	c.Flags().DurationVar(&span, "for", 10*time.Second, "how long to measure")
	c.Flags().BoolVar(&asJSON, "json", false, "print the result as JSON")
	c.Flags().BoolVar(&barrier, "barrier", false, "run a barrier loop on all CPUs instead, and compare its slowdown with the benchmark's model")
	c.MarkFlagsMutuallyExclusive("barrier", "cpu")
	c.MarkFlagsMutuallyExclusive("barrier", "pid")
	return c
}

func checkModel(c *cobra.Command, span time.Duration, asJSON bool) error {
	r, err := noise.CheckModel(c.Context(), span)
	if err != nil {
		return err
	}
	if asJSON {
		return json.NewEncoder(c.OutOrStdout()).Encode(r)
	}
	_, err = fmt.Fprintf(c.OutOrStdout(), "Slowdown with steps of %v: %s measured, %s modelled\n",
		noise.Step, report.Percent(r.Measured), report.Percent(r.Modelled))
	return err
}

func describeNoise(i *noise.Interruptions) string {
	return fmt.Sprintf("%.0f interruptions and %s lost per second; the longest took %s",
		i.CountPerSecond(), report.Duration(i.MeanLost()), report.Duration(i.Longest))
}
