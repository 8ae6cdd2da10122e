package job

import (
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/handoff"
	"rollcall/cmd/internal/job/hostfile"
	"rollcall/cmd/internal/job/policy"
	"rollcall/cmd/internal/job/slurm"
	"rollcall/view/hostlist"
)

// newHandoff describes a plan.
func (s *setup) newHandoff(p *policy.Plan) *handoff.Handoff {
	indexes := p.Nodes
	if !slices.Contains(indexes, s.config.Self) {
		indexes = append(slices.Clone(indexes), s.config.Self)
	}
	var nodes, unwatched []string
	for _, i := range indexes {
		n := s.config.Nodes[i]
		if nodes = append(nodes, n.Name); !n.Watched {
			unwatched = append(unwatched, n.Name)
		}
	}
	h := &handoff.Handoff{
		Timing: s.config.Timing, Hosts: hostfile.FoldInOrder(s.hostsOf(p)), Nodes: hostfile.FoldInOrder(nodes), Unwatched: hostlist.Fold(unwatched),
		Outer: slices.Index(indexes, s.config.Self), Restarts: p.Restarts, Port: s.cluster.Port, Batch: handoff.BatchID(s.Getenv),
		FirstHost: s.firstHost(p), MayRestart: p.Restarts < s.config.Restarts,
		Replace: s.line != nil && s.line.IsMpirun, InScript: s.isBatchScript(), UsesSubset: s.config.UsesSubset,
		WantsNodeFailure: s.wantsNodeFailure, GuardsStartLate: s.takesFirstStep(p), InPlace: s.InPlace, IsFinal: s.config.IsFinal,
	}
	if s.journal != nil {
		h.Journal = s.journal.Path
	}
	if s.cluster.Private != nil {
		h.Socket = s.Socket
	}
	if s.slurm != nil {
		h.ScriptParents = map[string]proctree.Process{s.Getenv("SLURMD_NODENAME"): proctree.Process(os.Getpid())}
	}
	if s.server != nil {
		h.Addresses, h.Secret = s.server.Addresses, s.server.Secret
		if s.guardStep > omittedStep || h.Replace {
			h.ID = h.PublicID()
		}
	}
	return h
}

// environment returns the command's environment for a plan.
func (s *setup) environment(p *policy.Plan, hostfilePath string) []string {
	if s.outer != nil {
		return s.outer.RankEnvironment(s.config.Self)
	}
	set := handoff.JobVariables(s.hostsOf(p), slices.Index(p.Nodes, s.config.Self), p.Restarts)
	set["ROLLCALL_JOB_HOSTFILE"], set["ROLLCALL_JOB_FIRST_NODE"] = hostfilePath, s.firstHost(p)
	if s.cluster == nil && s.Private { // The command's inner wrappers must neither fail nor warn again.
		list := hostfile.FoldInOrder(s.hostsOf(p))
		text := (&handoff.Handoff{Hosts: list, Nodes: list, Batch: handoff.BatchID(s.Getenv), IsUnprotected: true, InPlace: s.InPlace}).Encode()
		set[handoff.Variable], set[handoff.OpenMPIPrefix+handoff.Variable] = text, text
	}
	if s.cluster != nil {
		h := s.newHandoff(p)
		text := s.forCommand(h).Encode()
		set[handoff.Variable], set[handoff.OpenMPIPrefix+handoff.Variable] = text, text
		if s.slurm != nil {
			set[handoff.SlurmPrefix+handoff.Variable], set[handoff.MarkVariable] = text, h.Mark(p.Restarts)
		} else {
			set[handoff.SpawnMarkVariable] = h.Mark(p.Restarts)
		}
	}
	if s.slurm == nil {
		return handoff.WithVariables(os.Environ(), set)
	}
	maps.Copy(set, s.slurmVariables(p))
	maps.Copy(set, s.exportsToTasks())
	env := handoff.WithVariables(os.Environ(), set)
	// A script may run steps side by side, so launcherWatch decides for each launcher.
	isAfterLoss := p.Restarts > 0 || len(s.released.exclude(s.config.Removed)) > 0
	if s.config.Role == policy.Launcher && isAfterLoss && !s.Script && !s.startsAfterShrink(p) {
		return slurm.Overlapping(env)
	}
	return env
}

// slurmVariables returns the variables by which a start in a Slurm job differs from the wrapper's own environment.
func (s *setup) slurmVariables(p *policy.Plan) map[string]string {
	set := map[string]string{}
	switch {
	case s.line != nil && s.line.IsMpirun: // It compares its host file with the variables.
	case s.isAllocation(p):
		set = s.slurm.Variables(s.slurmNamesOf(p.Nodes))
	case s.config.Scheduled && len(p.Nodes) < s.config.Candidates && len(s.slurm.Components) == 1:
		// Slurm's plugin for PMIx looks up the nodes of a step by their position in this list, so it would send requests
		// to the lost node.
		set["SLURM_JOB_NODELIST"] = hostfile.FoldInOrder(s.hostsOf(p))
	}
	if restarts := s.earlierRestarts + p.Restarts; restarts > 0 {
		requeues, _ := strconv.Atoi(s.Getenv("SLURM_RESTART_COUNT"))
		set["SLURM_RESTART_COUNT"] = strconv.Itoa(requeues + restarts)
	}
	if s.Script {
		set[scriptVariable] = s.Getenv("SLURM_JOB_ID")
	}
	return set
}

// forCommand returns the handoff for the user's command.
func (s *setup) forCommand(h *handoff.Handoff) *handoff.Handoff {
	switch {
	case h.Replace, h.Secret == "":
		return h
	case s.config.Scheduled:
		return h.WithoutSecret()
	case s.cluster.Private != nil:
		return h.Seal(s.cluster.Private.JobKeyFile(), "")
	}
	return h.Seal("", s.Getenv("HOME"))
}

// withholdSecret removes the secret from the environment of an mpirun if all nodes have their guards already. Ranks
// that MPI_Comm_spawn starts have no inner wrapper that could do so.
func (s *setup) withholdSecret(p *policy.Plan, env []string) []string {
	if s.server == nil || s.line == nil || !s.line.IsMpirun || len(s.server.Unguarded(p)) > 0 {
		return env
	}
	set, text := map[string]string{}, s.newHandoff(p).WithoutSecret().Encode()
	for _, entry := range env {
		switch name, _, _ := strings.Cut(entry, "="); name {
		case handoff.Variable, handoff.OpenMPIPrefix + handoff.Variable, handoff.SlurmPrefix + handoff.Variable:
			set[name] = text
		}
	}
	return handoff.WithVariables(env, set)
}
