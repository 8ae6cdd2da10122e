package job

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"rollcall/cmd/internal/job/guard"
	"rollcall/cmd/internal/job/handoff"
	"rollcall/cmd/internal/job/policy"
	"rollcall/cmd/internal/job/slurm"
	"rollcall/view/hostlist"
)

// This file keeps a guard on each node of a launcher's job.

const (
	// guardStartTimeout limits how long a start waits for its guards.
	guardStartTimeout = 20 * time.Second
	// guardExitTimeout limits how long a wrapper waits for srun to collect its guards. srun waits for a dead node.
	guardExitTimeout = time.Second
	// firstStepTimeout limits how long the guards wait for Slurm to create the command's step.
	firstStepTimeout = 2 * time.Second
)

// cover starts guards on those nodes of a start that have none, and waits until they have registered. If the ranks run
// already, it stops waiting when such a node fails, which rules a restart out.
func (r *launcherRunner) cover(p *policy.Plan, ranksRun bool) {
	if !r.plan.hasGuardStep() {
		return
	}
	missing := r.unguarded(p)
	if len(missing) == 0 {
		return
	}
	h := r.handoffWithServer(p)
	if r.sessions != nil {
		h.Origins = r.sessions.origins
	}
	env := []string{handoff.Variable + "=" + h.Encode()}
	steps, err := r.plan.slurm.StartHelpers(r.ctx, missing, r.plan.ownCommand(guard.Command, guard.StepMode), env, r.plan.guardStep == externalStep)
	r.guardSteps = append(r.guardSteps, steps...)
	for began := time.Now(); err == nil && len(missing) > 0 && time.Since(began) < guardStartTimeout && !haveExited(steps); {
		time.Sleep(10 * time.Millisecond)
		missing = r.unguarded(p)
		if ranksRun && slices.ContainsFunc(r.server.Unguarded(p), r.isOutOfView) {
			r.doubt.raise("a node failed before its guard had started")
			return
		}
	}
	if len(missing) == 0 {
		return
	}
	cause := "no answer within " + guardStartTimeout.String()
	for _, step := range steps {
		if complaint := step.Complaint(); complaint != "" {
			cause = complaint
		}
	}
	if err != nil {
		cause = err.Error()
	}
	r.warnUnguarded(missing, cause)
}

// mayHaveLostGuards reports whether Slurm may have killed the guards of a restart's nodes before they had ended their
// ranks.
func (r *launcherRunner) mayHaveLostGuards(p *policy.Plan) bool {
	return r.plan.guardStep == externalStep && p.Restarts > 0 && len(r.unguarded(p)) > 0
}

// unguarded returns Slurm's names for the nodes of a start that have no guard.
func (r *launcherRunner) unguarded(p *policy.Plan) []string {
	return r.plan.slurmNamesOf(r.server.Unguarded(p))
}

// haveExited reports whether all steps have exited.
func haveExited(steps []*slurm.Step) bool {
	for _, step := range steps {
		select {
		case <-step.Done:
		default:
			return false
		}
	}
	return true
}

// awaitGuardSteps gives the steps time to end normally, so that Slurm's accounting shows them as completed.
func (r *launcherRunner) awaitGuardSteps() {
	for began := time.Now(); !haveExited(r.guardSteps) && time.Since(began) < guardExitTimeout; {
		time.Sleep(10 * time.Millisecond)
	}
}

// coverRunningStep starts the guards as soon as Slurm has created the command's step, at which point srun forks.
// The job is protected only then.
func (r *launcherRunner) coverRunningStep(p *policy.Plan) {
	defer r.announce(r.ctx)
	for began := time.Now(); !r.tree.HasForked() && time.Since(began) < firstStepTimeout; time.Sleep(5 * time.Millisecond) {
		r.tree.Reap()
		if r.tree.Exited {
			return
		}
	}
	r.cover(p, true)
	for _, step := range r.guardSteps { // The guards must outlast the command, to confirm that its ranks have ended.
		r.tree.Exclude(step.Process)
	}
}

// coverThroughLauncher starts guards outside Slurm, on nodes where mpirun starts no rank until the program spawns one.
func (r *launcherRunner) coverThroughLauncher(p *policy.Plan, env []string) {
	if r.plan.slurm != nil || r.server == nil || r.plan.line == nil {
		return
	}
	unguarded := func() (hosts []string) {
		for _, i := range r.server.Unguarded(p) {
			if i != r.plan.config.Self { // The wrapper itself ends the ranks there.
				hosts = append(hosts, r.plan.hosts.Hosts[i])
			}
		}
		return hosts
	}
	argv := r.plan.line.OnEachNode(r.plan.startOf(p, ""))
	if argv == nil || unguarded() == nil {
		return
	}
	ctx, cancel := context.WithTimeout(r.ctx, guardStartTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env, cmd.WaitDelay = env, time.Second
	output, err := cmd.CombinedOutput()
	if missing := unguarded(); missing != nil {
		r.warnUnguarded(missing, fmt.Sprintf("%s: %v: %.300q", argv[0], err, bytes.TrimSpace(output)))
	}
}

func (r *launcherRunner) warnUnguarded(nodes []string, cause string) {
	r.log.Printf("warning: no guard runs on %s, so ranks there are not paused if their node is cut off: %s", hostlist.Fold(nodes), cause)
}

// handoffWithServer is like handoffFor, but adds what a guard needs to reach the launcher.
func (r *launcherRunner) handoffWithServer(p *policy.Plan) *handoff.Handoff {
	h := r.handoffFor(p)
	if r.server == nil {
		return h
	}
	h.Addresses, h.Secret = r.server.Addresses, r.server.Secret
	if r.plan.hasGuardStep() || h.Replace {
		h.ID = h.PublicID()
	}
	return h
}

// withholdSecret removes the secret from the environment of an mpirun if all nodes have their guards already. Ranks
// that MPI_Comm_spawn starts have no inner wrapper that could do so.
func (r *launcherRunner) withholdSecret(p *policy.Plan, env []string) []string {
	if r.server == nil || r.plan.line == nil || !r.plan.line.IsMpirun || len(r.server.Unguarded(p)) > 0 {
		return env
	}
	set, text := map[string]string{}, r.handoffWithServer(p).WithoutSecret().Encode()
	for _, entry := range env {
		switch name, _, _ := strings.Cut(entry, "="); name {
		case handoff.Variable, handoff.OpenMPIPrefix + handoff.Variable, handoff.SlurmPrefix + handoff.Variable:
			set[name] = text
		}
	}
	return handoff.WithVariables(env, set)
}
