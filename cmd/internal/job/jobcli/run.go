package jobcli

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/job"
	"rollcall/cmd/internal/job/guard"
	"rollcall/view"
)

const jobHelp = `Run the command of a parallel job, and end it if one of the job's nodes is lost. A node is lost if
it has rebooted, or has been out of the view for the grace period and does not answer. All
processes of the job then get SIGTERM, and SIGKILL after --kill-wait. The exit code is 75. A Slurm
batch job is requeued, unless its script handles that code. A Slurm job that cannot restart waits
for a silent node until Slurm sets it DOWN. The file rollcall-JOB.log records each loss. Without a
loss, the standard streams, signals and exit code are those of the command. The processes on a node
that is cut off are paused, and continue unless the job has restarted. No privileges are needed.

With --script, a line at the top of a Slurm batch script puts the whole script under the wrapper.
If the wrapper cannot take over, the script runs once and unprotected, after a warning. In tcsh,
write that line with backquotes in place of $( ).

With --restart, you state that the script or command can run again, with local files as the last
run left them. The job keeps its size, so it restarts only if it has spare nodes. With --min-nodes,
you also state that it does all its work with fewer nodes and tasks, and it then restarts on the
remaining nodes. A batch job is requeued if it cannot restart, or if the restart fails. If the
command is srun, mpirun, mpiexec or torchrun, its nodes and counts are adjusted; --dry-run shows
how. The nodes default to those in the command, and then to those of the Slurm or PBS job. Without
a daemon or a valid view, the command runs unwatched after a warning. Each start sets these
variables for other commands:

  ROLLCALL_JOB_NODES       the nodes, separated by commas
  ROLLCALL_JOB_NNODES      their number
  ROLLCALL_JOB_HOSTFILE    a file on this host that lists them with their slots
  ROLLCALL_JOB_FIRST_NODE  the first of them
  ROLLCALL_JOB_NODE_RANK   the position of this node among them, from 0, or -1
  ROLLCALL_JOB_RESTARTS    the number of restarts so far

Outside Slurm, such a command must put "rollcall run --" in front of each rank's program, so that a
node that is cut off pauses its ranks. That inner wrapper ignores its own options. If each node
runs its own launcher, as with torchrun, the wrappers agree on restarts through --job-dir.

With --private, a job of up to 1,024 nodes needs no installation. The wrapper starts a daemon on
each node through srun or ssh, sets ROLLCALL_SOCKET for the command, and ends the daemons with the
job. If they do not form a cluster within 20 s, the command runs unwatched after a warning.

With --in-place, you state that the command handles a lost node itself, as a program with the
Python module can. The wrapper then ends or requeues the job only if its own node is lost.

A finding that concerns the job's nodes, such as a lossy link or a hung disk, is reported on
standard error when it appears and when it clears. It ends nothing. With --avoid-degraded, the job
restarts without a degraded node if it can, and otherwise keeps running.`

const jobExamples = `  eval "$(rollcall run --script --restart 3 --min-nodes 2)"
  eval "$(rollcall run --script --restart 3 --min-nodes 2 --private)"
  rollcall run --restart 3 --min-nodes 2 -- srun ./app < input
  rollcall run --restart 3 --max-nodes 4 -- mpirun -np 8 --hostfile hosts ./app
  srun --no-kill rollcall run --restart 3 --min-nodes 2 -- torchrun --nnodes 4 train.py`

// guardCommand returns the command through which rollcall run starts its guards. It is not meant for users.
func (a *app) guardCommand() *cobra.Command {
	return &cobra.Command{
		Use:   guard.Command + " MODE",
		Short: "Pause and end the ranks of a job on this node, on behalf of rollcall run",
		Long: `Pause and end the ranks of a job on this node. Only rollcall run starts this command, and passes
the job to it in the environment.`,
		Example: "  rollcall guard step",
		Hidden:  true,
		Args:    command.Exactly(1),
		RunE: func(_ *cobra.Command, args []string) error {
			return guard.Run(args[0], guard.Options{Socket: a.Socket, Getenv: a.Getenv, Stderr: a.Stderr})
		},
	}
}

// keeperCommand returns the command through which rollcall run --private starts its daemons. It is not meant for users.
func (a *app) keeperCommand() *cobra.Command {
	return &cobra.Command{
		Use:   job.KeeperCommand + " MODE",
		Short: "Run a job's own daemon on this node, on behalf of rollcall run",
		Long: `Run the daemon of a job's private cluster on this node until standard input ends. Only rollcall run
starts this command, and passes the cluster to it on standard input.`,
		Example: "  rollcall keeper step",
		Hidden:  true,
		Args:    command.Exactly(1),
		Run: func(c *cobra.Command, args []string) {
			job.Keep(args[0], c.InOrStdin(), job.Options{Getenv: a.Getenv, Stdout: a.Stdout})
		},
	}
}

func (a *app) jobCommand() *cobra.Command {
	o := job.Options{Getenv: a.Getenv, Stdout: a.Stdout, Stderr: a.Stderr}
	var nodes string
	var grace time.Duration
	c := &cobra.Command{
		Use:     "run [flags] -- COMMAND...",
		Short:   "Run a job, and end or restart it if one of its nodes is lost",
		Long:    jobHelp,
		Example: jobExamples,
		Args: func(c *cobra.Command, args []string) error {
			if o.Script {
				return nil
			}
			return command.Arguments(1, math.MaxInt)(c, args)
		},
		RunE: func(c *cobra.Command, args []string) (err error) {
			o.Command, o.Socket = args, a.Socket
			if c.Flags().Changed("nodes") {
				if o.Nodes, err = command.ExpandNonEmpty(nodes); err != nil {
					return err
				}
			}
			if c.Flags().Changed("grace") {
				o.Grace = &grace
			}
			if err := a.checkJobFlags(c, &o); err != nil {
				return err
			}
			result, err := job.Run(c.Context(), o)
			if err != nil {
				return err
			}
			return command.SilentExit(result.Raise())
		},
	}
	flags := c.Flags()
	flags.SetInterspersed(false)
	flags.StringVarP(&nodes, "nodes", "w", "", "the job's nodes, as a `NODESET`")
	flags.StringVar(&o.Hostfile, "hostfile", "", "read the job's nodes from a `FILE` in the format of PBS, Open MPI or MPICH")
	flags.DurationVar(&grace, "grace", 0, "the `TIME` for which a node may be out of the view (default: the cluster's grace_period)")
	flags.DurationVar(&o.KillWait, "kill-wait", 0, "the `TIME` between SIGTERM and SIGKILL after a loss (default: Slurm's KillWait, or 30s)")
	flags.IntVar(&o.Restarts, "restart", 0, "start the command again after a loss, up to `N` times")
	flags.IntVar(&o.MinNodes, "min-nodes", 0, "let a restart shrink the job to as few as `M` nodes (default: the job keeps its size)")
	flags.IntVar(&o.MaxNodes, "max-nodes", 0, "use `M` nodes at most, and keep the others as spares")
	flags.StringVar(&o.Dir, "job-dir", "",
		"agree with the wrappers on the other nodes through a new, shared `DIRECTORY` (default under srun: ./.rollcall-job-ID)")
	flags.BoolVar(&o.AvoidDegraded, "avoid-degraded", false,
		"also restart the job to leave out a degraded node, if enough other nodes remain; needs --restart")
	flags.BoolVar(&o.Private, "private", false, "start daemons for this job alone, unless the site's daemon runs; needs no privileges")
	flags.BoolVar(&o.InPlace, "in-place", false, "let the command survive a loss by itself, and end the job only if this node is lost")
	flags.BoolVar(&o.Launcher, "launcher", false, "declare that no other wrapper restarts this job; needed only on a job's node other than the first")
	flags.BoolVar(&o.DryRun, "dry-run", false, "print the command of the first start and of a restart, and run nothing")
	flags.BoolVar(&o.Script, "script", false, "print the shell code that makes a Slurm batch script restart from its beginning; takes no COMMAND")
	for _, other := range []string{"nodes", "hostfile", "max-nodes", "job-dir", "dry-run"} {
		c.MarkFlagsMutuallyExclusive("script", other)
	}
	for _, other := range []string{"min-nodes", "max-nodes", "job-dir"} {
		c.MarkFlagsMutuallyExclusive("in-place", other)
	}
	c.MarkFlagsMutuallyExclusive("nodes", "hostfile")
	c.MarkFlagsMutuallyExclusive("job-dir", "launcher")
	command.CompleteFlag(c, "nodes", a.CompleteNodes())
	command.CompleteFlag(c, "hostfile", command.Files)
	command.CompleteFlag(c, "job-dir", command.Files)
	c.ValidArgsFunction = command.Files
	return c
}

// checkJobFlags rejects values that are out of range. An empty value usually comes from an unset variable in a script.
func (a *app) checkJobFlags(c *cobra.Command, o *job.Options) error {
	given := c.Flags().Changed
	switch {
	case a.Timeout > 0:
		return errors.New("--timeout does not apply to run; use timeout(1) to limit a job")
	case o.Grace != nil && (*o.Grace < 0 || *o.Grace > view.MaxGracePeriod):
		return fmt.Errorf("--grace is %v; it must be between 0 and %v", *o.Grace, view.MaxGracePeriod)
	case given("kill-wait") && (o.KillWait < job.KillWaitMin || o.KillWait > job.KillWaitMax):
		return fmt.Errorf("--kill-wait is %v; it must be between %v and %v", o.KillWait, job.KillWaitMin, job.KillWaitMax)
	case o.Restarts < 0 || o.Restarts > job.RestartsMax:
		return fmt.Errorf("--restart is %d; it must be between 0 and %d", o.Restarts, job.RestartsMax)
	case o.AvoidDegraded && o.Restarts == 0:
		return errors.New("--avoid-degraded restarts the job, so it needs --restart with a number above 0")
	case o.InPlace && o.Restarts > 0:
		return errors.New("--in-place keeps the command running after a loss, so it excludes --restart")
	case given("min-nodes") && o.MinNodes < 1 || given("max-nodes") && o.MaxNodes < 1:
		return errors.New("--min-nodes and --max-nodes must be at least 1")
	case o.MaxNodes > 0 && o.MinNodes > o.MaxNodes:
		return fmt.Errorf("--min-nodes %d is more than --max-nodes %d", o.MinNodes, o.MaxNodes)
	case given("hostfile") && o.Hostfile == "" || given("job-dir") && o.Dir == "":
		return errors.New("the path after --hostfile or --job-dir is empty")
	}
	return nil
}
