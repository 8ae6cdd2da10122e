package job

import (
	"errors"
	"fmt"
	"slices"

	"rollcall/cmd/internal/job/launch"
	"rollcall/cmd/internal/job/policy"
)

// hostfileName stands for the generated host file in a command that is only shown.
const hostfileName = "HOSTFILE"

var errOtherSize = errors.New("a spare would change its number of ranks")

// commandFor returns the command of a start.
func (j jobPlan) commandFor(p *policy.Plan, hostfilePath string) []string {
	if j.line == nil {
		return j.Command
	}
	return j.line.For(j.startOf(p, hostfilePath))
}

// startOf describes a start to the launcher's line.
func (j jobPlan) startOf(p *policy.Plan, hostfilePath string) launch.Start {
	first := j.config.FirstNodesExcept(nil) // The counts in the line refer to these nodes.
	start := launch.Start{
		Size:  launch.Size{Nodes: len(p.Nodes), Slots: j.hosts.Slots(p.Nodes)},
		First: launch.Size{Nodes: len(first), Slots: j.hosts.Slots(first)},
		Hosts: j.hostsOf(p), FirstHost: j.firstHost(p), Hostfile: hostfilePath, Rank: slices.Index(p.Nodes, j.config.Self),
		// The line keeps its counts unless the user has allowed restarts or has set spares aside.
		IsWhole: len(p.Nodes) == j.config.Candidates || j.Restarts == 0 && len(first) == j.config.Candidates,
	}
	if j.isWatched {
		start.Inner = j.ownCommand("run", "--")
	}
	return start
}

// checkSize returns an error if a spare with other slots would change the number of ranks of a job without --min-nodes.
func (j jobPlan) checkSize(p *policy.Plan) error {
	if j.MinNodes > 0 || j.MaxNodes == 0 || j.outer != nil {
		return nil
	}
	ranksOf := func(p *policy.Plan) int {
		if j.line == nil {
			return j.hosts.Slots(p.Nodes)
		}
		return j.line.Ranks(j.startOf(p, ""))
	}
	first := &policy.Plan{Nodes: j.config.FirstNodesExcept(nil)}
	if before, after := ranksOf(first), ranksOf(p); after != before && len(p.Nodes) == len(first.Nodes) {
		return fmt.Errorf("%w from %d to %d; give all nodes the same slots, or add --min-nodes", errOtherSize, before, after)
	}
	return nil
}
