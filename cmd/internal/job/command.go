package job

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"rollcall/cmd/internal/job/handoff"
	"rollcall/cmd/internal/job/launch"
	"rollcall/cmd/internal/job/policy"
	"rollcall/cmd/internal/job/slurm"
)

// hostfileName stands for the generated host file in a command that is only shown.
const hostfileName = "HOSTFILE"

var errOtherSize = errors.New("a spare would change its number of ranks")

// commandFor returns the command of a plan.
func (s *setup) commandFor(p *policy.Plan, hostfilePath string) []string {
	if s.line == nil {
		return s.Command
	}
	return s.line.For(s.startOf(p, hostfilePath))
}

// startOf describes a plan to the launcher's line.
func (s *setup) startOf(p *policy.Plan, hostfilePath string) launch.Start {
	first := s.config.FirstNodesExcept(nil) // The counts in the line refer to these nodes.
	start := launch.Start{
		Size:  launch.Size{Nodes: len(p.Nodes), Slots: s.hosts.Slots(p.Nodes)},
		First: launch.Size{Nodes: len(first), Slots: s.hosts.Slots(first)},
		Hosts: s.hostsOf(p), FirstHost: s.firstHost(p), Hostfile: hostfilePath, Rank: slices.Index(p.Nodes, s.config.Self),
		// The line keeps its counts unless the user has allowed restarts or has set spares aside.
		IsWhole: len(p.Nodes) == s.config.Candidates || s.Restarts == 0 && len(first) == s.config.Candidates,
	}
	if s.cluster != nil {
		start.Inner = s.ownCommand("run", "--")
	}
	return start
}

// usesJobVariables reports whether the command mentions the variables that describe the nodes of each start.
func (s *setup) usesJobVariables() bool {
	return slices.ContainsFunc(s.Command, func(word string) bool { return strings.Contains(word, "ROLLCALL_JOB_") })
}

// speaksForJob reports whether this wrapper prints the messages that would be alike on all peers.
func (s *setup) speaksForJob(p *policy.Plan) bool {
	return s.outer == nil && s.config.SpeaksFor(p)
}

// describeRestart says what happens if the last node of the first start is lost. It returns "" if the job starts
// and its command uses the job's variables, because the user then knows that already.
func (s *setup) describeRestart() string {
	c, first := &s.config, s.config.FirstPlan()
	lost := first.Nodes[len(first.Nodes)-1]
	if lost == c.Self && len(first.Nodes) > 1 {
		lost = first.Nodes[len(first.Nodes)-2]
	}
	next := policy.Plan{Restarts: 1, Nodes: c.FirstNodesExcept(slices.Sorted(slices.Values(append([]int{lost}, c.Removed...))))}
	switch {
	case s.InPlace:
		return "the job continues after the loss of another node"
	case c.Restarts == 0 || s.cluster == nil:
		return "the job does not restart after a loss"
	case len(next.Nodes) < c.MinNodes:
		return fmt.Sprintf("the job cannot restart after a loss, because it needs all of its %d nodes%s", c.MinNodes, s.describeRemedy())
	case s.checkSize(&next) != nil:
		return fmt.Sprintf("if %s is lost, for example, the job cannot restart, because %v", s.hosts.Hosts[lost], s.checkSize(&next))
	case s.usesJobVariables() && !s.DryRun:
		return ""
	case s.Script:
		return "after a loss, the script runs again from its beginning on the remaining nodes"
	case s.unclear != nil:
		return fmt.Sprintf("warning: after a loss, the command restarts unchanged: %v", s.unclear)
	case s.line == nil:
		return fmt.Sprintf("after a loss, %s restarts unchanged, and must take its nodes from ROLLCALL_JOB_NODES or ROLLCALL_JOB_HOSTFILE",
			s.Command[0])
	}
	return fmt.Sprintf("if %s is lost, for example, the job restarts with: %s", s.hosts.Hosts[lost], launch.Quote(s.commandFor(&next, hostfileName)))
}

// describeRemedy continues the message for a job that has no node to spare.
func (s *setup) describeRemedy() (text string) {
	if s.hasBatchHost {
		text = "; Slurm's rule for a requeue applies instead"
	}
	mayShrink := s.MinNodes == 0 && (s.line == nil || !s.line.IsFixed)
	switch {
	case mayShrink && s.Script:
		return text + "; add --min-nodes if the script does all its work on fewer nodes too"
	case s.Script:
		return text
	case mayShrink:
		return text + "; add --min-nodes if the command does all its work on fewer nodes too, or add spare nodes and set --max-nodes"
	}
	return text + "; add spare nodes, and set --max-nodes"
}

// checkSize returns an error if a spare with other slots would change the number of ranks of a job without --min-nodes.
func (s *setup) checkSize(p *policy.Plan) error {
	if s.MinNodes > 0 || s.MaxNodes == 0 || s.outer != nil {
		return nil
	}
	ranksOf := func(p *policy.Plan) int {
		if s.line == nil {
			return s.hosts.Slots(p.Nodes)
		}
		return s.line.Ranks(s.startOf(p, ""))
	}
	first := &policy.Plan{Nodes: s.config.FirstNodesExcept(nil)}
	if before, after := ranksOf(first), ranksOf(p); after != before && len(p.Nodes) == len(first.Nodes) {
		return fmt.Errorf("%w from %d to %d; give all nodes the same slots, or add --min-nodes", errOtherSize, before, after)
	}
	return nil
}

// announce says at the start what a restart would do, so that no surprise waits until the crash.
func (s *setup) announce(ctx context.Context) {
	s.checkSignals(ctx)
	s.checkRequeueDelay(ctx)
	if s.Script && s.guardStep > omittedStep {
		notice := "the step %s runs until the script ends, so the numbers of the script's steps are one higher"
		if s.private != nil {
			notice = "two steps named %s run until the script ends, so the numbers of the script's steps are two higher"
		}
		defer s.log.Printf(notice, slurm.GuardStepName)
	}
	if s.InPlace && s.config.Scheduled && !s.slurm.HasNoKill(ctx) {
		s.log.Printf("warning: unless you gave --no-kill to sbatch or salloc, Slurm ends the job when it sets a lost node DOWN")
	}
	if first := s.config.FirstPlan(); s.Restarts == 0 || s.cluster == nil || !s.speaksForJob(&first) {
		return
	}
	if s.config.Restarts == 0 {
		s.log.Printf("warning: the job runs, but will not restart: %v", s.unclear)
		return
	}
	if obstacle := s.obstacle(ctx, s.hasBatchHost); obstacle != "" {
		s.log.Printf("warning: the job runs, but will not restart, because %s", obstacle)
		return
	}
	if s.AvoidDegraded && !s.config.AvoidsDegraded {
		s.log.Printf("warning: the job will not avoid degraded nodes: %v", s.unclear)
	}
	if text := s.describeRestart(); text != "" {
		s.log.Printf("%s", text)
	}
	s.checkNoKill(ctx)
}

// describe carries out --dry-run. It fails if the job could not restart as the user has asked.
func (s *setup) describe(ctx context.Context) error {
	if s.outer != nil {
		return errors.New("--dry-run does not apply to a wrapper below another one")
	}
	if s.Restarts > s.config.Restarts || s.AvoidDegraded && !s.config.AvoidsDegraded {
		return s.unclear
	}
	if c := &s.config; len(c.FirstNodesExcept(c.Removed)) < c.MinNodes {
		return fmt.Errorf("the job would not start, because Slurm has left it fewer than the %d nodes that it needs", c.MinNodes)
	}
	if obstacle := s.obstacle(ctx, s.hasBatchHost); obstacle != "" {
		return fmt.Errorf("the job would not restart, because %s", obstacle)
	}
	if s.Restarts > 0 {
		s.checkNoKill(ctx)
	}
	first := s.config.FirstPlan()
	_, err := fmt.Fprintf(s.Stdout, "the job starts with: %s\n%s\n", launch.Quote(s.commandFor(&first, hostfileName)), s.describeRestart())
	return err
}

// ownCommand returns the command that runs one of this program's subcommands with the wrapper's socket.
func (o *Options) ownCommand(subcommand string, args ...string) []string {
	return handoff.OwnCommand(o.Socket, subcommand, args...)
}
