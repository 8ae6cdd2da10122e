package job

import (
	"cmp"
	"context"
	"slices"
	"time"

	"rollcall/cmd/internal/job/policy"
	"rollcall/cmd/internal/job/slurm"
)

// This file gives the machine the settings and the answers with which it waits as long as Slurm does.

const (
	// KillWaitMin and KillWaitMax are the limits of Options.KillWait.
	KillWaitMin = policy.KillWaitMin
	KillWaitMax = time.Hour
	// settingsTimeout limits how long a start waits for Slurm's settings.
	settingsTimeout = 3 * time.Second
	// verdictFactor is the multiple of SlurmdTimeout after which a job no longer expects Slurm to set a node DOWN.
	verdictFactor = 2
)

// chooseWaits sets the time after SIGTERM, and the limit on the wait for Slurm's verdict.
func (s *setup) chooseWaits(ctx context.Context) {
	c, timeouts := &s.config, slurm.DefaultTimeouts
	ctx, cancel := context.WithTimeout(ctx, settingsTimeout)
	defer cancel()
	if c.Scheduled && s.cluster != nil {
		timeouts = slurm.ReadTimeouts(ctx)
	}
	if s.outer != nil {
		timeouts.KillWait = s.outer.KillWait
	}
	c.KillWait = max(cmp.Or(s.KillWait, timeouts.KillWait), KillWaitMin)
	c.VerdictTime = verdictFactor * timeouts.Slurmd
	mayRestart := c.Restarts > 0 && c.Candidates > c.MinNodes
	if s.guardStep > omittedStep && s.hasBatchHost && !mayRestart && !s.InPlace && !c.UsesSubset {
		c.IsFinal = s.sequel(ctx) != slurm.Handles && ctx.Err() == nil
	}
}

// readVerdict is like readAllocation, but also says who decides about a silent node.
func (s *setup) readVerdict(ctx context.Context) policy.Allocation {
	status, err := s.slurm.Status(ctx)
	if err != nil {
		return policy.Allocation{Unanswered: true}
	}
	a := s.allocationOf(ctx, status)
	a.IsEnding = status.IsCompleting && slices.Contains(status.Nodes, s.slurmNames[s.config.Self])
	a.IsHandled = s.sequel(ctx) == slurm.Handles
	return a
}
