package job

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/cluster"
	"rollcall/cmd/internal/job/guard"
	"rollcall/cmd/internal/job/hostfile"
	"rollcall/cmd/internal/job/journal"
	"rollcall/cmd/internal/job/policy"
	"rollcall/view/publish"
)

// An inner wrapper runs below a launcher's wrapper, in front of one rank. If the launcher's wrapper has inserted it, it
// joins the node's guard and replaces itself with the rank. If the user's script contains it, the script may test for
// the exit code 75, so it stays, and runs an inner wrapper of the first kind as its command.

// joinGuard puts an inner wrapper under its node's guard. It returns a result if the process must exit. Otherwise the
// wrapper must stay around its command, and the admission is nil if it has no guard. The function does not return if it
// has replaced the process.
func joinGuard(ctx context.Context, in invocation, log *journal.Logger) (*guard.Admission, *Result) {
	if in.outer.IsUnprotected {
		err := proctree.Become(in.Command, in.outer.RankEnvironment(hostfile.FindLocal(in.outer.HostList, in.Getenv)))
		return nil, new(reportFailedStart(log, err))
	}
	// No guard can signal the first process of its own PID namespace.
	if len(in.outer.Addresses) == 0 && in.outer.ID == "" || os.Getpid() == 1 {
		return nil, nil
	}
	admission, err := guard.Join(ctx, in.outer, in.Socket)
	switch {
	case ctx.Err() != nil:
		return nil, &Result{Signal: syscall.SIGTERM}
	case errors.Is(err, guard.ErrPlanEnded):
		return nil, &Result{Code: CodeLost}
	case err != nil:
		log.Printf("warning: this rank has no guard, so a wrapper stays around it: %v", err)
		return nil, nil
	case !in.outer.Replace:
		return admission, nil
	}
	command := in.Command
	if _, err := proctree.LookPath(command[0]); err != nil { // Launchers also search the working directory.
		if _, err := proctree.LookPath("./" + command[0]); err == nil {
			command = append([]string{"./" + command[0]}, command[1:]...)
		}
	}
	err = proctree.Become(command, in.outer.RankEnvironment(findOwnNode(in)))
	return nil, new(reportFailedStart(log, err))
}

// findOwnNode returns the position of the local node in the outer wrapper's list, or -1.
func findOwnNode(in invocation) int {
	if i := hostfile.FindLocal(in.outer.HostList, in.Getenv); i >= 0 {
		return i
	}
	reader, err := publish.Open(in.Socket)
	if err != nil {
		return -1
	}
	defer reader.Close()
	name, _ := reader.Node()
	nodes := in.outer.NodeList()
	return slices.Index(nodes, policy.Node{Name: name, Watched: true})
}

// planNested returns the plan of an inner wrapper that stays around its command, and watches no node. Such a wrapper
// ignores its own options.
func planNested(in invocation) jobPlan {
	c := unwatchedNodes(in.outer.HostList, in.Getenv)
	c.Role = policy.Rank
	c.MaxNodes = c.Candidates
	c.TrustsSuccess = true
	c.SurvivesLosses = in.outer.InPlace
	return jobPlan{request: request{invocation: in}, config: c}
}

// planGuardedRank plans an inner wrapper that a guard has admitted. Its command is another inner wrapper, which becomes
// the rank.
func planGuardedRank(in invocation) jobPlan {
	in.outer = new(*in.outer)
	in.outer.Replace = true
	in.Command = append(in.ownCommand("run", "--"), in.Command...)
	j := planNested(in)
	j.config.Self = findOwnNode(in)
	return j
}

// planUnguardedRank plans an inner wrapper that has no guard, and therefore watches the outer wrapper's nodes itself.
// The cluster is nil if it cannot do that either.
func planUnguardedRank(ctx context.Context, in invocation, log *journal.Logger) (jobPlan, *cluster.Cluster, error) {
	j := planNested(in)
	c, err := cluster.Attach(ctx, in.Socket)
	if err == nil {
		nodes := in.outer.NodeList()
		if self := slices.Index(nodes, policy.Node{Name: c.Self, Watched: true}); self >= 0 {
			j.isWatched = true
			j.config.Timing = in.outer.Timing
			j.config.Nodes, j.config.Self = nodes, self
			j.config.Candidates, j.config.MaxNodes = len(nodes), len(nodes)
			c.Port = in.outer.Port
			return j, c, nil
		}
		err = fmt.Errorf("the outer wrapper does not watch %s", c.Self)
	} else if in.outer.MayRestart && (len(in.outer.Addresses) > 0 || in.outer.ID != "") {
		err = fmt.Errorf("this rank has neither a guard nor a daemon, so it could run beside a restarted job: %w; "+
			"mount /run/rollcall into the container, or put rollcall run outside it unless Docker starts it", err)
		// Any other rank may be in a container that a guard finds from outside, as with Apptainer, so it must run.
		if len(in.outer.Addresses) > 0 || os.Getpid() == 1 {
			return jobPlan{}, nil, err
		}
	}
	log.Printf("warning: the job's nodes are not watched from this node: %v", err)
	return j, nil, ctx.Err()
}
