package job

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"rollcall/cmd/internal/job/policy"
	"rollcall/cmd/internal/job/proctree"
	"rollcall/view/publish"
)

// becomeRank puts a nested wrapper under its node's guard, and replaces the process with the command. It returns true
// if the process must exit instead, and false if it must stay and wrap the command itself.
func (s *setup) becomeRank(ctx context.Context) (result Result, failed bool) {
	// No guard can signal the first process of its own PID namespace.
	if len(s.outer.Addresses) == 0 || os.Getpid() == 1 {
		return Result{}, false
	}
	err := s.joinGuard(ctx)
	switch {
	case errors.Is(err, errPlanEnded) || ctx.Err() != nil:
		return Result{Code: CodeLost}, true
	case err != nil:
		s.log.printf("warning: this rank has no guard, so a wrapper stays around it: %v", err)
		return Result{}, false
	}
	command := s.Command
	if _, err := proctree.LookPath(command[0]); err != nil { // Launchers also search the working directory.
		if _, err := proctree.LookPath("./" + command[0]); err == nil {
			command = append([]string{"./" + command[0]}, command[1:]...)
		}
	}
	return s.reportFailedStart(proctree.Become(command, s.outer.rankEnvironment(s.findOwnNode()))), true
}

var errPlanEnded = errors.New("this start of the job has ended")

// joinGuard waits until the guard admits the rank, and marks the process. The wait lasts as long as the job is paused.
func (s *setup) joinGuard(ctx context.Context) error {
	conn, err := s.dialGuard(s.outer)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	for tag, previous := uint64(0), uint64(0); ; previous = tag {
		fmt.Fprintln(conn, s.outer.Restarts)
		switch {
		case readNumber(conn, &tag) != nil:
			return fmt.Errorf("the guard has exited; check that this node can connect to the launcher at %v", s.outer.Addresses)
		case tag == 0:
			return errPlanEnded
		case tag == previous:
			return nil
		}
		if err := proctree.SetTag(tag); err != nil {
			return err
		}
	}
}

// findOwnNode returns the position of the local node in the outer wrapper's list, or -1.
func (s *setup) findOwnNode() int {
	if i := s.findLocalHost(s.outer.hosts); i >= 0 {
		return i
	}
	reader, err := publish.Open(s.Socket)
	if err != nil {
		return -1
	}
	defer reader.Close()
	name, _ := reader.Node()
	nodes, _ := s.outer.nodes() // decodeHandoff has checked the list.
	return slices.Index(nodes, policy.Node{Name: name, Watched: true})
}

// prepareNested prepares a nested wrapper that has no guard. It takes the nodes and the timing from the outer wrapper,
// and ignores its own options.
func (s *setup) prepareNested(ctx context.Context) error {
	s.watchNothing(s.outer.hosts)
	s.config.Role, s.config.MaxNodes, s.config.TrustsSuccess = policy.Rank, s.config.Candidates, true
	c, err := attachCluster(ctx, s.Socket)
	if err == nil {
		nodes, _ := s.outer.nodes() // decodeHandoff has checked the list.
		if self := slices.Index(nodes, policy.Node{Name: c.self, Watched: true}); self >= 0 {
			s.config.Timing, s.config.Nodes, s.config.Self = s.outer.Timing, nodes, self
			s.config.Candidates, s.config.MaxNodes = len(nodes), len(nodes)
			s.cluster, c.port = c, s.outer.Port
			c.watch(&s.config)
			return nil
		}
		err = fmt.Errorf("the outer wrapper does not watch %s", c.self)
	} else if s.outer.MayRestart && len(s.outer.Addresses) > 0 {
		return fmt.Errorf("this rank has neither a guard nor a daemon, so it could run beside a restarted job: %w; "+
			"put rollcall run outside the container", err)
	}
	s.log.printf("warning: the job's nodes are not watched from this node: %v", err)
	return ctx.Err()
}
