package slurm

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/view/hostlist"
)

// registrationTimeout limits the wait for a slurmctld that is starting. It asks the nodes to register through a tree, in
// which a dead node delays those behind it by 12 s.
const registrationTimeout = time.Minute

var errNotRunning = errors.New("squeue no longer shows this run of the job")

// AwaitRegistration waits until slurmctld answers, and has heard from the nodes since its start. Until then, it refuses
// their steps with errors after which srun does not try again, such as "Memory required by task is not available".
// The function fails only if the job has ended or was requeued meanwhile.
func (j *Job) AwaitRegistration(ctx context.Context, nodes []string, logf func(format string, args ...any)) error {
	ctx, cancel := context.WithTimeout(ctx, registrationTimeout)
	defer cancel()
	if isMissing, err := lacksRegistration(ctx, nodes); err == nil && !isMissing {
		return nil
	}
	for hasWaited := false; ; hasWaited = true {
		s, err := j.Status(ctx)
		if !isUnanswered(err) && (err != nil || !s.isRunning) {
			return cmp.Or(err, errNotRunning)
		}
		// A site can forbid sinfo with PrivateData, so its failure alone is no reason to begin the wait.
		if isMissing, failure := lacksRegistration(ctx, nodes); err == nil && !isMissing && (failure == nil || !hasWaited) {
			return nil
		}
		if !hasWaited {
			logf("waiting for up to %v until slurmctld answers and has heard from the job's nodes", registrationTimeout)
		}
		if !interruptible.Sleep(ctx, retryTime) {
			return nil
		}
	}
}

// lacksRegistration reports whether slurmctld does not know the version of one of the nodes' slurmd, which it does not
// save. The state would not tell, because sinfo shows a node that is partly allocated as mixed even if it is unknown.
func lacksRegistration(ctx context.Context, nodes []string) (bool, error) {
	text, err := run(ctx, "sinfo", "--noheader", "--all", "--Node", "--nodes="+hostlist.Fold(nodes), "--format=%v")
	return slices.Contains(strings.Fields(text), "N/A"), err
}
