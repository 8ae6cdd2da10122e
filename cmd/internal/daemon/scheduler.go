package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/schedule"
	"rollcall/cmd/internal/schedule/cpuset"
)

// maxProcs is the daemon's GOMAXPROCS: one thread for the loop and one for everything else. More would only take CPU
// time from jobs.
const maxProcs = 2

// limitProcs sets GOMAXPROCS to maxProcs, or to 1 if the daemon may use only one CPU. The loop calls it on every tick,
// because a site may confine the daemon to one CPU after it has started.
//
// During a garbage collection, one thread may spin until another has finished. If both have real-time priority and
// share a CPU, the spinning thread keeps that CPU for a whole SCHED_RR time slice, which stalls the daemon for 100 ms.
func limitProcs() { runtime.GOMAXPROCS(procsFor(cpuset.Affinity())) }

func procsFor(cpus cpuset.Set) int { return max(1, min(maxProcs, cpus.Count())) }

// restartVariable passes a scheduler's state to the restarted program. Its value holds the three fields in order,
// separated by slashes.
const restartVariable = "ROLLCALLD_RESTARTED"

// scheduler applies the keys priority and cpus to the daemon's process.
//
// The daemon changes its priority by restarting itself, which takes a few milliseconds (see schedule.Policy.Restart).
// The restart also limits GOMAXPROCS before the runtime creates threads for every CPU of the host. A nil scheduler
// leaves the process unchanged.
type scheduler struct {
	priority int             // the real-time priority that the last restart requested; 0 for the inherited policy
	policy   schedule.Policy // the policy with which the daemon was started
	affinity cpuset.Set      // the affinity with which the daemon was started
}

// start moves the daemon to the default CPUs and the default priority, until the configured ones are known. On a fully
// loaded node, reading the configuration at normal priority could take longer than the daemon may be absent.
//
// It ignores failures, because configure tries again and reports them.
func (s *scheduler) start() {
	if s == nil || s.decode(os.Getenv(restartVariable)) {
		return
	}
	s.policy, _ = schedule.Current()
	s.affinity = cpuset.Affinity()
	_ = s.confine(cpuset.Set{})
	_ = s.restart(config.DefaultPriority)
}

// configure applies a configuration. It returns a warning if the configured CPUs cannot be used, or if a sandbox
// prevents the restart. The daemon can run in both cases.
func (s *scheduler) configure(ctx context.Context, cfg *config.Config) (warning string, err error) {
	if s == nil {
		return "", nil
	}
	if err := s.confine(cfg.CPUs); err != nil {
		warning = err.Error()
	}
	if cfg.Priority == s.priority {
		return warning, nil
	}
	if ctx.Err() != nil { // The restarted program would not know that it was asked to stop.
		return "", ctx.Err()
	}
	failure := fmt.Sprintf("failed to set the daemon's priority, so a busy CPU may delay it: %v", s.restart(cfg.Priority))
	if warning != "" {
		failure = warning + "; " + failure
	}
	return failure, nil
}

// confine moves all threads to the configured CPUs. They may be a single one, so it runs with GOMAXPROCS 1.
func (s *scheduler) confine(configured cpuset.Set) error {
	runtime.GOMAXPROCS(1)
	defer limitProcs()
	return cpuset.Apply(configured, s.affinity)
}

// restart executes the daemon again with the given priority. All threads get the same SCHED_RR priority, so that a
// thread that spins in the runtime yields to the thread that it waits for. restart returns only if it fails.
func (s *scheduler) restart(priority int) error {
	policy := s.policy
	if priority != 0 {
		policy = schedule.RoundRobin(priority)
	}
	inherited, err := s.policy.MarshalText()
	if err != nil {
		return err
	}
	return policy.Restart(
		fmt.Sprintf("%s=%d/%s/%v", restartVariable, priority, inherited, s.affinity),
		"GOMAXPROCS="+strconv.Itoa(procsFor(cpuset.Affinity())),
	)
}

// decode reads the value of restartVariable, and reports whether it is valid.
func (s *scheduler) decode(value string) bool {
	fields := strings.Split(value, "/")
	if len(fields) != 3 {
		return false
	}
	var priorityErr, affinityErr error
	s.priority, priorityErr = strconv.Atoi(fields[0])
	s.affinity, affinityErr = cpuset.Parse(fields[2])
	return errors.Join(priorityErr, s.policy.UnmarshalText([]byte(fields[1])), affinityErr) == nil
}
