package job

import (
	"os"
	"slices"
	"strconv"
	"strings"

	"rollcall/cmd/internal/job/handoff"
	"rollcall/cmd/internal/job/launch"
	"rollcall/cmd/internal/job/private"
	"rollcall/cmd/internal/job/slurm"
	"rollcall/view/publish"
)

// invocation is what a wrapper knows from its options and its environment alone.
type invocation struct {
	Options
	outer *handoff.Handoff // outer is nil unless the wrapper runs below another one.
	slurm *slurm.Job       // slurm is nil outside a Slurm job, and below another wrapper.
}

// readInvocation reads the environment, and chooses the daemon's socket.
func readInvocation(o Options) (invocation, error) {
	outer, err := handoff.Read(o.Getenv)
	if socket := inheritedSocket(o, outer); socket != "" {
		o.Socket = socket
		exportSocket(socket)
	}
	if err != nil {
		return invocation{}, err
	}
	if outer != nil && !o.ignores(outer) {
		return invocation{Options: o, outer: outer}, nil
	}
	job, err := slurm.FromEnvironment(o.Getenv)
	if err != nil && !o.namesNodes() { // The options do not depend on Slurm's lists.
		return invocation{}, err
	}
	return invocation{Options: o, slurm: job}, nil
}

// inheritedSocket returns the socket that replaces the option, or "". A nested wrapper uses the private cluster of the
// outer one, because a launcher may not have passed the variable on. A job also inherits the variable from the job that
// submitted it, whose cluster it must not use.
func inheritedSocket(o Options, outer *handoff.Handoff) string {
	switch {
	case outer != nil:
		return outer.Socket
	case private.IsSocket(o.Socket):
		if d, err := private.Read(o.Socket); err != nil || d.Job != handoff.BatchID(o.Getenv) {
			return publish.DefaultSocket
		}
	}
	return ""
}

// exportSocket sets the socket for the wrapper's command.
func exportSocket(socket string) {
	_ = os.Setenv(daemonVariable, socket) // The name and the value are valid.
}

// ignores reports whether a wrapper below one with --in-place knows of nodes to watch. It must then see the losses
// that the outer wrapper ignores. Any other wrapper can only be meant to put a rank under a guard.
func (o Options) ignores(outer *handoff.Handoff) bool {
	if !outer.InPlace || outer.Replace {
		return false
	}
	if o.namesNodes() || handoff.BatchID(o.Getenv) != "" || len(o.Command) == 0 {
		return true
	}
	line, _ := launch.Parse(o.Command, o.Getenv)
	return line != nil && (line.Hosts != nil || line.Hostfile != "")
}

// namesNodes reports whether the wrapper's own options name the job's nodes.
func (o Options) namesNodes() bool { return o.Nodes != nil || o.Hostfile != "" }

// usesJobVariables reports whether the command mentions the variables that describe the nodes of each start.
func (o Options) usesJobVariables() bool {
	return slices.ContainsFunc(o.Command, func(word string) bool { return strings.Contains(word, "ROLLCALL_JOB_") })
}

// ownCommand returns the command that runs one of this program's subcommands with the wrapper's socket.
func (o Options) ownCommand(subcommand string, args ...string) []string {
	return handoff.OwnCommand(o.Socket, subcommand, args...)
}

// isSlurmTask reports whether srun has started this wrapper as one of several tasks.
func (in invocation) isSlurmTask() bool { return in.slurm != nil && in.slurm.StepTasks > 1 }

// isTaskItself reports whether the wrapper's exit code goes to srun, and not to a script that the task runs.
func (in invocation) isTaskItself() bool {
	return in.isSlurmTask() && in.Getenv("SLURM_TASK_PID") == strconv.Itoa(os.Getpid())
}

// isBatchScript reports whether the wrapper runs in a Slurm job, but not in one of its steps.
func (in invocation) isBatchScript() bool { return in.slurm != nil && in.slurm.StepNodes == nil }
