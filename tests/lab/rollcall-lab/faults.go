package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"rollcall/cmd/testbridge"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/flood"
	"rollcall/tests/lab/hog"
	"rollcall/tests/lab/netlab"
	"rollcall/view/hostlist"
)

// faultCommands returns the commands that inject or remove faults on named nodes.
func faultCommands() []*cobra.Command {
	oneWay, cutRail := "", allRails
	cut := faultCommand("cut", "Block the network links of nodes in one or both directions", func(c *cluster.Cluster, names []string) error {
		way, ok := map[string]netlab.Gate{"": netlab.Closed, "in": netlab.ClosedIn, "out": netlab.ClosedOut}[oneWay]
		switch {
		case !ok:
			return fmt.Errorf("invalid --one-way %q: use in (drop frames to the nodes) or out (drop frames from the nodes)", oneWay)
		case cutRail == allRails:
			return c.Cut(way, names...)
		}
		return c.CutRail(cutRail, way, names...)
	})
	cut.Flags().StringVar(&oneWay, "one-way", "", "block one `direction` only: in (frames to the nodes) or out (frames from the nodes)")
	railFlag(cut, &cutRail)
	healRail := allRails
	heal := faultCommand("heal", "Remove all network faults from nodes", func(c *cluster.Cluster, names []string) error {
		if healRail == allRails {
			return c.Heal(names...)
		}
		return c.HealRail(healRail, names...)
	})
	railFlag(heal, &healRail)
	crash := false
	restart := startCommand("restart", "Restart the daemons of nodes, or start them if they have exited",
		func(c *cluster.Cluster, names []string) error {
			if crash {
				return c.Respawn(syscall.SIGKILL, names...)
			}
			return c.Restart(names...)
		})
	restart.Flags().BoolVar(&crash, "crash", false, "kill the daemons with SIGKILL instead of stopping them gracefully")
	return []*cobra.Command{
		faultCommand("kill", "Crash nodes and all their processes as if they had lost power",
			func(c *cluster.Cluster, names []string) error { return c.Kill(names...) }),
		startCommand("boot", "Boot crashed nodes, which rejoin with new incarnations",
			func(c *cluster.Cluster, names []string) error {
				if err := c.Boot(names...); err != nil {
					return err
				}
				return c.StartVMHosts(defaultImages(), names...)
			}),
		faultCommand("stop", "Suspend the daemons of nodes (SIGSTOP); their BPF programs keep running",
			func(c *cluster.Cluster, names []string) error { return c.Signal(syscall.SIGSTOP, names...) }),
		faultCommand("cont", "Resume suspended daemons (SIGCONT)",
			func(c *cluster.Cluster, names []string) error { return c.Signal(syscall.SIGCONT, names...) }),
		restart,
		cut,
		lossCommand(),
		flipCommand(),
		mtuCommand(),
		deadPathCommand(),
		separateCommand(),
		partitionCommand(),
		heal,
	}
}

// diskCommands returns the commands that save, restore or erase the state_dir of named nodes.
func diskCommands() []*cobra.Command {
	asCopy := false
	rollback := faultCommand("rollback", "Reset the state_dir of nodes that are off to its snapshot", func(c *cluster.Cluster, names []string) error {
		if asCopy {
			return c.RestoreCopy(names...)
		}
		return c.RollBack(names...)
	})
	rollback.Flags().BoolVar(&asCopy, "copy", false, "restore copies of the files, as from a backup")
	return []*cobra.Command{
		faultCommand("snapshot", "Take a snapshot of the state_dir of nodes, as a hypervisor would",
			func(c *cluster.Cluster, names []string) error { return c.Snapshot(names...) }),
		rollback,
		faultCommand("reinstall", "Empty the state_dir of nodes that are off",
			func(c *cluster.Cluster, names []string) error { return c.Reinstall(names...) }),
	}
}

// allRails is the value of --rail that selects every rail.
const allRails = -1

func railFlag(c *cobra.Command, rail *int) {
	c.Flags().IntVar(rail, "rail", *rail, "affect only this rail, counting from 0 (default: all rails)")
	c.Flags().Lookup("rail").DefValue = "0" // This keeps the help text from showing "default -1".
}

func faultCommand(verb, short string, do func(*cluster.Cluster, []string) error) *cobra.Command {
	return nodesCommand(verb, short, func(_ context.Context, c *cluster.Cluster, names []string) error { return do(c, names) })
}

// startCommand returns a command that starts daemons and waits until they answer API requests.
func startCommand(verb, short string, start func(*cluster.Cluster, []string) error) *cobra.Command {
	return nodesCommand(verb, short, func(ctx context.Context, c *cluster.Cluster, names []string) error {
		if err := start(c, names); err != nil {
			return err
		}
		ctx, cancel := cluster.WithStartupTimeout(ctx, len(names))
		defer cancel()
		return c.WaitForAPI(ctx, names...)
	})
}

func nodesCommand(verb, short string, do func(context.Context, *cluster.Cluster, []string) error) *cobra.Command {
	var lab string
	c := &cobra.Command{
		Use:   verb + " NODES",
		Short: short,
		Long:  short + ".\n\nNODES is a hostlist such as n03 or n[03-05,09].",
		RunE: func(c *cobra.Command, args []string) error {
			return withNodes(lab, args, func(k *cluster.Cluster, names []string) error { return do(c.Context(), k, names) })
		},
	}
	nameFlag(c.Flags(), &lab, "lab")
	return c
}

func lossCommand() *cobra.Command {
	var lab string
	var to, from bool
	rail := allRails
	c := &cobra.Command{
		Use:   "loss NODES PERCENT",
		Short: "Drop random frames on the links of nodes",
		Long: "Drop PERCENT percent of the frames to and from NODES at random, until you run \"heal\".\n" +
			"NODES is a hostlist such as n[03-05].\n\n" +
			"The loss applies to each direction separately. For example, at 20 percent a heartbeat and its\n" +
			"reply both arrive in 64 percent of the rounds.",
		Args: cobra.ExactArgs(2),
		RunE: func(_ *cobra.Command, args []string) error {
			percent, err := strconv.ParseFloat(args[1], 64)
			if err != nil || percent < 0 || percent > 100 {
				return fmt.Errorf("invalid PERCENT %q: must be a number from 0 to 100", args[1])
			}
			share := uint32(math.Round(percent * netlab.TotalLoss / 100))
			return withNodes(lab, args[:1], func(c *cluster.Cluster, names []string) error {
				lossTo, lossFrom := share, share
				switch {
				case to && !from:
					lossFrom = 0
				case from && !to:
					lossTo = 0
				}
				if rail == allRails {
					return c.SetLoss(lossTo, lossFrom, names...)
				}
				return c.SetRailLoss(rail, lossTo, lossFrom, names...)
			})
		},
	}
	c.Flags().BoolVar(&to, "to", false, "drop only frames to the nodes")
	c.Flags().BoolVar(&from, "from", false, "drop only frames from the nodes")
	railFlag(c, &rail)
	nameFlag(c.Flags(), &lab, "lab")
	return c
}

func flipCommand() *cobra.Command {
	var lab string
	c := &cobra.Command{
		Use:   "flip NODES PERIOD",
		Short: "Make the links of nodes flap",
		Long: "Block the links of NODES for PERIOD, unblock them for PERIOD, and repeat until you run \"heal\".\n" +
			"NODES is a hostlist such as n[03-05], and PERIOD is a duration such as 1s or 200ms.",
		Args: cobra.ExactArgs(2),
		RunE: func(_ *cobra.Command, args []string) error {
			period, err := time.ParseDuration(args[1])
			if err != nil || period <= 0 {
				return fmt.Errorf("invalid PERIOD %q: must be a positive duration such as 1s", args[1])
			}
			return withNodes(lab, args[:1], func(c *cluster.Cluster, names []string) error { return c.Flip(period, names...) })
		},
	}
	nameFlag(c.Flags(), &lab, "lab")
	return c
}

func partitionCommand() *cobra.Command {
	var lab string
	c := &cobra.Command{
		Use:   "partition NODES [NODES …]",
		Short: "Split the network into sides that cannot reach each other",
		Long: "Split the network into sides that cannot reach each other, until you run \"heal\". Each NODES\n" +
			"argument is a hostlist such as n[03-05] and forms one side. The remaining nodes form another side.\n\n" +
			"The router stays with the remaining nodes, so nodes in different groups can reach each other\n" +
			"only on that side.",
		RunE: func(_ *cobra.Command, args []string) error {
			return withNodes(lab, args, func(c *cluster.Cluster, _ []string) error {
				sets := make([][]string, len(args))
				for i := range args {
					var err error
					if sets[i], err = hostlist.Expand(args[i]); err != nil {
						return err
					}
				}
				return c.Partition(sets...)
			})
		},
	}
	nameFlag(c.Flags(), &lab, "lab")
	return c
}

// withNodes opens the lab, expands the hostlists in args, and calls do if all of the nodes exist.
func withNodes(lab string, args []string, do func(*cluster.Cluster, []string) error) error {
	list, err := hostlist.Expand(strings.Join(args, " "))
	if err != nil {
		return err
	}
	if len(list) == 0 {
		return errors.New("no nodes given; name at least one")
	}
	c, err := cluster.Find(lab)
	if err != nil {
		return err
	}
	defer c.Close()
	for _, name := range list {
		if _, err := c.Node(name); err != nil {
			return fmt.Errorf("%w%s", err, testbridge.SuggestName(name, c.Names()))
		}
	}
	return do(c, list)
}

func floodCommand() *cobra.Command {
	var lab, from, output string
	during := 10 * time.Second
	c := &cobra.Command{
		Use:   "flood NODE KIND",
		Short: "Flood a node with invalid frames",
		Long: "Send invalid frames to NODE as fast as one CPU can, and print the node's frame counters for that\n" +
			"time and up to 200 ms after it. The counters include regular traffic. KIND is one of:\n\n" +
			"  garbage   random bytes\n" +
			"  forged    the cluster's frames, signed with a different key\n" +
			"  foreign   frames of a different cluster that has the same key\n" +
			"  replayed  frames that recently crossed the bridge",
		Args: cobra.ExactArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			if output != "table" && output != "json" {
				return fmt.Errorf("invalid --output %q: use table or json", output)
			}
			k, err := cluster.Find(lab)
			if err != nil {
				return err
			}
			defer k.Close()
			if from == "" {
				names := cluster.Without(k.Names(), args[0])
				if len(names) == 0 {
					return fmt.Errorf("lab %s has no other node from which to flood %s", lab, args[0])
				}
				from = names[len(names)-1]
			}
			r, err := flood.Send(c.Context(), k, args[1], from, args[0], during)
			if err != nil {
				return err
			}
			if output == "json" {
				return json.NewEncoder(c.OutOrStdout()).Encode(r)
			}
			return r.Print(c.OutOrStdout(), args[0])
		},
	}
	nameFlag(c.Flags(), &lab, "lab")
	c.Flags().DurationVar(&during, "for", during, "how long to send")
	c.Flags().StringVarP(&output, "output", "o", "table", "output `format`: table or json")
	c.Flags().StringVar(&from, "from", "", "`node` that sends the frames (default: the last node other than NODE)")
	return c
}

func hogCommand() *cobra.Command {
	during, cpus := 10*time.Second, runtime.NumCPU()
	c := &cobra.Command{
		Use:   "hog KIND",
		Short: "Starve this host of CPU time",
		Long: fmt.Sprintf("Starve this host of CPU time, as a badly behaved job would. KIND selects the load on each of the\n"+
			"first --cpus CPUs:\n\n"+
			"  busy    two busy threads\n"+
			"  nice    two busy threads at nice -20\n"+
			"  fifo    one busy thread at SCHED_FIFO priority %d\n"+
			"  timers  threads that timers wake constantly", hog.Priority),
		Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error { return hog.Run(args[0], cpus, during) },
	}
	c.ValidArgs = hog.Kinds()
	c.Flags().DurationVar(&during, "for", during, "how long to run")
	c.Flags().IntVar(&cpus, "cpus", cpus, "number of CPUs to load")
	return c
}
