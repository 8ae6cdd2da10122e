package job

import (
	"maps"
	"os"
	"slices"
	"strconv"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/handoff"
	"rollcall/cmd/internal/job/hostfile"
	"rollcall/cmd/internal/job/policy"
	"rollcall/view/hostlist"
)

// newHandoff describes a start, without the journal and the server of the running wrapper. It returns nil if no node is
// watched.
func (j jobPlan) newHandoff(p *policy.Plan) *handoff.Handoff {
	if !j.isWatched {
		return nil
	}
	indexes := p.Nodes
	if !slices.Contains(indexes, j.config.Self) {
		indexes = append(slices.Clone(indexes), j.config.Self)
	}
	var nodes, unwatched []string
	for _, i := range indexes {
		n := j.config.Nodes[i]
		nodes = append(nodes, n.Name)
		if !n.Watched {
			unwatched = append(unwatched, n.Name)
		}
	}
	h := &handoff.Handoff{
		Timing: j.config.Timing, Hosts: hostfile.FoldInOrder(j.hostsOf(p)), Nodes: hostfile.FoldInOrder(nodes), Unwatched: hostlist.Fold(unwatched),
		Outer: slices.Index(indexes, j.config.Self), Restarts: p.Restarts, Port: j.port, Batch: handoff.BatchID(j.Getenv),
		FirstHost: j.firstHost(p), MayRestart: p.Restarts < j.config.Restarts,
		Replace: j.line != nil && j.line.IsMpirun, InScript: j.isBatchScript(), UsesSubset: j.config.UsesSubset,
		WantsNodeFailure: j.wantsNodeFailure, GuardsStartLate: j.takesFirstStep(p), InPlace: j.InPlace, IsFinal: j.config.IsFinal,
	}
	if j.privateKeyFile != "" {
		h.Socket = j.Socket
	}
	if j.slurm != nil {
		h.ScriptParents = map[string]proctree.Process{j.Getenv("SLURMD_NODENAME"): proctree.Process(os.Getpid())}
	}
	return h
}

// handoffFor is like newHandoff, but adds the journal.
func (w *wrapper) handoffFor(p *policy.Plan) *handoff.Handoff {
	h := w.plan.newHandoff(p)
	if h != nil && w.journal != nil {
		h.Journal = w.journal.Path
	}
	return h
}

// environment returns the command's environment for a start. The handoff is nil if no node is watched.
func (w *wrapper) environment(p *policy.Plan, hostfilePath string, h *handoff.Handoff) []string {
	set := handoff.JobVariables(w.plan.hostsOf(p), slices.Index(p.Nodes, w.plan.config.Self), p.Restarts)
	set["ROLLCALL_JOB_HOSTFILE"], set["ROLLCALL_JOB_FIRST_NODE"] = hostfilePath, w.plan.firstHost(p)
	if h == nil && w.plan.Private { // The command's inner wrappers must neither fail nor warn again.
		list := hostfile.FoldInOrder(w.plan.hostsOf(p))
		unprotected := handoff.Handoff{Hosts: list, Nodes: list, Batch: handoff.BatchID(w.plan.Getenv), IsUnprotected: true, InPlace: w.plan.InPlace}
		text := unprotected.Encode()
		set[handoff.Variable], set[handoff.OpenMPIPrefix+handoff.Variable] = text, text
	}
	if h != nil {
		text := w.plan.forCommand(h).Encode()
		set[handoff.Variable], set[handoff.OpenMPIPrefix+handoff.Variable] = text, text
		if w.plan.slurm != nil {
			set[handoff.SlurmPrefix+handoff.Variable], set[handoff.MarkVariable] = text, h.Mark(p.Restarts)
		} else {
			set[handoff.SpawnMarkVariable] = h.Mark(p.Restarts)
		}
	}
	if w.plan.slurm == nil {
		return handoff.WithVariables(os.Environ(), set)
	}
	maps.Copy(set, w.plan.slurmVariables(p, w.earlierRestarts))
	maps.Copy(set, w.plan.exportsToTasks())
	return handoff.WithVariables(os.Environ(), set)
}

// slurmVariables returns the variables by which a start in a Slurm job differs from the wrapper's own environment.
func (j jobPlan) slurmVariables(p *policy.Plan, earlierRestarts int) map[string]string {
	set := map[string]string{}
	switch {
	case j.line != nil && j.line.IsMpirun: // It compares its host file with the variables.
	case j.isAllocation(p):
		set = j.slurm.Variables(j.slurmNamesOf(p.Nodes))
	case j.config.Scheduled && len(p.Nodes) < j.config.Candidates && len(j.slurm.Components) == 1:
		// Slurm's plugin for PMIx looks up the nodes of a step by their position in this list, so it would send requests
		// to the lost node.
		set["SLURM_JOB_NODELIST"] = hostfile.FoldInOrder(j.hostsOf(p))
	}
	if restarts := earlierRestarts + p.Restarts; restarts > 0 {
		requeues, _ := strconv.Atoi(j.Getenv("SLURM_RESTART_COUNT"))
		set["SLURM_RESTART_COUNT"] = strconv.Itoa(requeues + restarts)
	}
	if j.Script {
		set[scriptVariable] = j.Getenv("SLURM_JOB_ID")
	}
	return set
}

// forCommand returns the handoff for the user's command.
func (j jobPlan) forCommand(h *handoff.Handoff) *handoff.Handoff {
	switch {
	case h.Replace, h.Secret == "":
		return h
	case j.config.Scheduled:
		return h.WithoutSecret()
	}
	return h.Seal(j.privateKeyFile, j.Getenv("HOME"))
}
