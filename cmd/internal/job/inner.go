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
	"rollcall/cmd/internal/job/policy"
	"rollcall/view/publish"
)

// An inner wrapper runs below a launcher's wrapper, in front of one rank. If the launcher's wrapper has inserted it, it
// joins the node's guard and replaces itself with the rank. If the user's script contains it, the script may test for
// the exit code 75, so it stays, and runs an inner wrapper of the first kind as its command.

// joinGuard puts an inner wrapper under its node's guard. It returns true if the process must exit with the result, and
// false if it must stay around its command. It does not return if it has replaced the process.
func (s *setup) joinGuard(ctx context.Context) (result Result, mustExit bool) {
	if s.outer.IsUnprotected {
		return s.reportFailedStart(proctree.Become(s.Command, s.outer.RankEnvironment(hostfile.FindLocal(s.outer.HostList, s.Getenv)))), true
	}
	// No guard can signal the first process of its own PID namespace.
	if len(s.outer.Addresses) == 0 && s.outer.ID == "" || os.Getpid() == 1 {
		return Result{}, false
	}
	conn, err := guard.Join(ctx, s.outer, s.Socket)
	switch {
	case ctx.Err() != nil:
		return Result{Signal: syscall.SIGTERM}, true
	case errors.Is(err, guard.ErrPlanEnded):
		return Result{Code: CodeLost}, true
	case err != nil:
		s.log.Printf("warning: this rank has no guard, so a wrapper stays around it: %v", err)
		return Result{}, false
	case !s.outer.Replace:
		s.guard, s.outer.Replace, s.Command = conn, true, append(s.ownCommand("run", "--"), s.Command...)
		return Result{}, false
	}
	command := s.Command
	if _, err := proctree.LookPath(command[0]); err != nil { // Launchers also search the working directory.
		if _, err := proctree.LookPath("./" + command[0]); err == nil {
			command = append([]string{"./" + command[0]}, command[1:]...)
		}
	}
	return s.reportFailedStart(proctree.Become(command, s.outer.RankEnvironment(s.findOwnNode()))), true
}

// findOwnNode returns the position of the local node in the outer wrapper's list, or -1.
func (s *setup) findOwnNode() int {
	if i := hostfile.FindLocal(s.outer.HostList, s.Getenv); i >= 0 {
		return i
	}
	reader, err := publish.Open(s.Socket)
	if err != nil {
		return -1
	}
	defer reader.Close()
	name, _ := reader.Node()
	nodes := s.outer.NodeList()
	return slices.Index(nodes, policy.Node{Name: name, Watched: true})
}

// prepareNested prepares an inner wrapper that stays around its command. It ignores its own options. If it has no
// guard, it watches the outer wrapper's nodes itself.
func (s *setup) prepareNested(ctx context.Context) error {
	s.watchNothing(s.outer.HostList)
	s.config.Role, s.config.MaxNodes, s.config.TrustsSuccess = policy.Rank, s.config.Candidates, true
	s.config.SurvivesLosses = s.outer.InPlace
	if s.guard != nil {
		s.config.Self = s.findOwnNode()
		return nil
	}
	c, err := cluster.Attach(ctx, s.Socket)
	if err == nil {
		nodes := s.outer.NodeList()
		if self := slices.Index(nodes, policy.Node{Name: c.Self, Watched: true}); self >= 0 {
			s.config.Timing, s.config.Nodes, s.config.Self = s.outer.Timing, nodes, self
			s.config.Candidates, s.config.MaxNodes = len(nodes), len(nodes)
			s.cluster, c.Port = c, s.outer.Port
			c.Watch(&s.config)
			return nil
		}
		err = fmt.Errorf("the outer wrapper does not watch %s", c.Self)
	} else if s.outer.MayRestart && (len(s.outer.Addresses) > 0 || s.outer.ID != "") {
		err = fmt.Errorf("this rank has neither a guard nor a daemon, so it could run beside a restarted job: %w; "+
			"mount /run/rollcall into the container, or put rollcall run outside it unless Docker starts it", err)
		// Any other rank may be in a container that a guard finds from outside, as with Apptainer, so it must run.
		if len(s.outer.Addresses) > 0 || os.Getpid() == 1 {
			return err
		}
	}
	s.log.Printf("warning: the job's nodes are not watched from this node: %v", err)
	return ctx.Err()
}
