package job

import (
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/launch"
	"rollcall/cmd/internal/job/policy"
)

// This file ends a launcher's command so that its ranks keep their time after SIGTERM. srun answers that signal by
// killing its step, and mpirun kills its ranks a second later. Both are therefore spared until the ranks have
// ended. srun is paused until then, because it also kills its step for a script's trap, or after the first rank has
// failed. Slurm refuses such requests while it ends a plain job.

const (
	// launcherExitTime is how long a launcher may run after its SIGTERM. It would wait for a dead node.
	launcherExitTime = time.Second
	// endingPollTime is the time between two checks of a command that is being ended.
	endingPollTime = 100 * time.Millisecond
)

// ending is the state of the launchers in a command that has got SIGTERM.
type ending struct {
	terminatedAt time.Time // terminatedAt is when the launchers got that signal. It is zero while ranks may remain.
}

// terminateRanks sends the signals that ask the command to end, but spares the launchers.
func (r *launcherRunner) terminateRanks(signals ...syscall.Signal) (pids []int, err error) {
	r.ending = &ending{}
	_, _ = r.tree.SignalSelected(isSrun, syscall.SIGSTOP) // The last search reports a lasting failure.
	_, _ = r.tree.SignalSelected(isRankOfLauncher, signals...)
	return r.tree.SignalAllButReaders(isLauncher, signals...)
}

// endLaunchers ends the spared launchers as soon as no rank needs them.
func (r *launcherRunner) endLaunchers(out *policy.Output) {
	e := r.ending
	if e == nil || r.tree.Empty {
		return
	}
	out.Wake = min(out.Wake, r.loop.Now()+endingPollTime)
	switch {
	case e.terminatedAt.IsZero():
		if !out.AwaitsRanks && !r.hasLocalRanks() {
			_, _ = r.tree.SignalSelected(r.needsSIGTERM, syscall.SIGTERM, syscall.SIGCONT) // SIGKILL follows.
			e.terminatedAt = time.Now()
		}
	case time.Since(e.terminatedAt) < launcherExitTime:
	case r.plan.Script, r.tree.Exited: // The remains of a command include its launcher's helpers, and may include a guard.
		_, _ = r.SignalAll(syscall.SIGKILL) // This spares the traps of a script that still runs.
	default:
		_, _ = r.tree.SignalSelected(isLauncher, syscall.SIGKILL)
	}
}

// needsSIGTERM selects the launchers that get that signal when the guards have ended their ranks. An MPI launcher is
// aborting by then, and Open MPI can crash on the signal, so it gets one only if some of its ranks may have no guard.
func (r *launcherRunner) needsSIGTERM(p proctree.Process) bool {
	areRanksGuarded := r.plan.hasGuardStep() || r.plan.slurm == nil && r.plan.line != nil
	return isSrun(p) || isLauncher(p) && !areRanksGuarded
}

// hasLocalRanks reports whether a rank may still run below an MPI launcher. No guard waits for such a rank under Slurm.
func (r *launcherRunner) hasLocalRanks() bool {
	search := func() bool {
		pids, err := r.tree.SignalAll()
		return err != nil || slices.ContainsFunc(pids, func(pid int) bool { return isRankOfLauncher(proctree.Process(pid)) })
	}
	if search() {
		return true
	}
	return search() // A search misses the children of a shell that exits meanwhile.
}

// isRankOfLauncher reports whether a descendant of the wrapper is an MPI rank below a launcher.
func isRankOfLauncher(p proctree.Process) bool {
	if rank := launch.MPIRank(p.Environment()); rank == "" || rank == launch.MPIRank(os.Getenv) {
		return false
	}
	for p = p.Parent(); p > 1 && int(p) != os.Getpid(); p = p.Parent() {
		if isLauncher(p) {
			return true
		}
	}
	return false
}

func isSrun(p proctree.Process) bool { return filepath.Base(p.Title()) == "srun" }
