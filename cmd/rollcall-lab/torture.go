package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/stalls"
	"rollcall/tests/lab/torture"
)

// ordeal is what torture and ladder are told alike.
type ordeal struct {
	torture.Plan
	seconds   float64
	scenarios string
	priority  int
}

func newOrdeal() *ordeal {
	return &ordeal{Plan: torture.Plan{Options: cluster.Options{Tied: true}}}
}

func (o *ordeal) flags(f *pflag.FlagSet, lab string) {
	f.IntVar(&o.Options.Nodes, "nodes", 16, "how many nodes")
	f.IntVar(&o.Options.Groups, "groups", 1, "into how many groups of as many nodes they are divided")
	f.IntVar(&o.Options.Rounds, "rounds", 5, "unanswered rounds before a removal")
	f.IntVar(&o.priority, "priority", 50, "real-time priority of the daemons, 0: none")
	f.Float64Var(&o.seconds, "seconds", 60, "how long each scenario lasts")
	f.StringVar(&o.scenarios, "scenario", "", "only scenarios whose name matches this regular expression")
	f.Uint64Var(&o.Seed, "seed", 0, "who loses power or leaves, and when, as in the run that told it; 0: chance")
	f.BoolVar(&o.Elections, "elections", false, "tell of each move of the leadership")
	f.StringVar(&o.Options.Daemon, "daemon", "", "path of rollcalld (default: beside this program, or in the PATH)")
	nameFlag(f, &o.Options.Lab, lab)
}

// settle takes over what the flags said, and prepares this host. Undo is for when all is over.
func (o *ordeal) settle() (undo func() error, err error) {
	if o.Scenarios, err = regexp.Compile(o.scenarios); err != nil {
		return nil, fmt.Errorf("--scenario: %w", err)
	}
	if o.Seed == 0 {
		o.Seed = rand.Uint64()
	}
	o.During = time.Duration(o.seconds * float64(time.Second))
	if o.During < time.Second || o.Options.Nodes < torture.NodesMin {
		return nil, fmt.Errorf("--seconds %g --nodes %d: at least 1 and %d", o.seconds, o.Options.Nodes, torture.NodesMin)
	}
	if g := o.Options.Groups; g > 1 {
		if o.Options.PerGroup = o.Options.Nodes / g; g < 3 || o.Options.PerGroup < torture.PerGroupMin || o.Options.Nodes%g != 0 {
			return nil, fmt.Errorf("--groups %d --nodes %d: at least 3 groups, each of the same %d nodes or more", g, o.Options.Nodes, torture.PerGroupMin)
		}
	}
	o.Options.Extra = fmt.Sprintf("priority = %d", o.priority)
	o.Options.Priority = max(o.priority-1, 0) // as the service unit starts them
	return torture.Prepare()
}

// endure does the rest once all is settled, with the stalls of this host recorded.
func (o *ordeal) endure(rest func(*stalls.Recorder) error) (err error) {
	undo, err := o.settle()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, undo()) }()
	r := stalls.Record()
	defer r.Stop()
	return rest(r)
}

func tortureCommand() *cobra.Command {
	o := newOrdeal()
	var intervals []time.Duration
	c := &cobra.Command{
		Use:   "torture",
		Short: "Let a cluster live through faults of every kind, and count what it must not do",
		Long: `Let a cluster live through faults of every kind while members crash in between, and count
live nodes that were removed, moves of the leadership and view changes. The exit status is 1
when a node was removed that lived and could be reached, two nodes had different views of one
epoch, or a crash took long to notice, and no stall of this machine explains it; and when a
scenario did not do what it is for: no node crashed, too few daemons were restarted (100 in 60
seconds, in proportion in less), frames of a flood were not counted as refused, a node that was
removed for its lossy link was let in again while it lost most frames, or after outages of any hosts
not all were soon in one view, or one that kept its power had another incarnation. Network stalls
last from 0.1 s to --seconds, at most 60 s. They may remove only the nodes that they cut off from
a quorum, and only while they last.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return o.endure(func(r *stalls.Recorder) (err error) {
				for _, o.Options.Interval = range intervals {
					if run := torture.Run(c.Context(), c.OutOrStdout(), o.Plan, r); run != nil {
						err = errors.Join(err, fmt.Errorf("at %v: %w", o.Options.Interval, run))
					}
					if c.Context().Err() != nil {
						break
					}
				}
				return err
			})
		},
	}
	f := c.Flags()
	o.flags(f, "torture")
	f.DurationSliceVar(&intervals, "interval", []time.Duration{10 * time.Millisecond, time.Millisecond}, "`time` between rounds; several are gone through in turn")
	f.StringVar(&o.Options.Attach, "attach", "native", "how frames are served: native, tc, generic or socket")
	f.Var(quarantineFlag{&o.Options}, "quarantine", "`removals` within ten minutes after which a node is kept out until its scenario ends, 0: never")
	f.StringVar(&o.Upgrade, "upgrade", "", "path of another build of rollcalld, to and from which restarted daemons are upgraded")
	f.BoolVar(&o.Lenient, "lenient", false, "exit with status 0 whatever happens to live nodes")
	return c
}

func ladderCommand() *cobra.Command {
	o := newOrdeal()
	o.Options.NoQuarantine = true // The peer has no quarantine either, and the table compares counts of removals.
	c := &cobra.Command{
		Use:   "ladder",
		Short: "Compare clusters of kernel plane, socket plane and a user-space peer under faults of every kind",
		Long: `Go through the faults of torture, each with a cluster whose kernels answer and with one whose
daemons do, one right after the other, and with nodes of another membership service beside the
former's daemons. A table in Markdown goes to the standard output, the lines of torture to the
standard error. What happens to live nodes is told, and is no error. Nobody is put in quarantine.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return o.endure(func(r *stalls.Recorder) error {
				return torture.Ladder(c.Context(), c.OutOrStdout(), c.ErrOrStderr(), o.Plan, r)
			})
		},
	}
	f := c.Flags()
	o.flags(f, "ladder")
	f.DurationVar(&o.Options.Interval, "interval", 10*time.Millisecond, "time between rounds")
	f.StringVar(&o.Peer, "peer", "", "path, and arguments, of a user-space peer, as tests/memberlist is")
	_ = c.MarkFlagRequired("peer") // fails if there is no such flag
	return c
}
