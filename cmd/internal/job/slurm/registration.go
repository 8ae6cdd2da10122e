package slurm

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/slurm/client"
	"rollcall/view/hostlist"
)

// registrationTimeout limits the wait for a slurmctld that is starting. Its request to register travels through a tree
// of nodes, in which a dead node delays the nodes behind it by 12 s.
const registrationTimeout = time.Minute

var errNotRunning = errors.New("squeue no longer shows this run of the job")

// AwaitRegistration waits until slurmctld answers, and has heard from the nodes since its start. Until then, it refuses
// their steps with errors after which srun does not try again, such as "Memory required by task is not available".
// The function also returns nil at its time limit. It fails if squeue answers, but does not show this run of the job.
func (j *Job) AwaitRegistration(ctx context.Context, nodes []string, logf func(format string, args ...any)) error {
	ctx, cancel := context.WithTimeout(ctx, registrationTimeout)
	defer cancel()
	if isMissing, err := lacksRegistration(ctx, nodes); err == nil && !isMissing {
		return nil
	}
	for hasWaited := false; ; hasWaited = true {
		s, err := j.Status(ctx)
		if !client.IsUnanswered(err) && (err != nil || !s.isRunning) {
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

// lacksRegistration reports whether one of the nodes has not registered since slurmctld started. It reads the version
// of slurmd, which only a registration sets. The state UNKNOWN is no help, because sinfo shows a partly allocated node
// as mixed.
func lacksRegistration(ctx context.Context, nodes []string) (bool, error) {
	text, err := client.Run(ctx, "sinfo", "--noheader", "--all", "--Node", "--nodes="+hostlist.Fold(nodes), "--format=%v")
	return slices.Contains(strings.Fields(text), "N/A"), err
}
