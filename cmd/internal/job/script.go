package job

import (
	"errors"
	"os"
	"slices"
	"syscall"
	"time"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/journal"
	"rollcall/cmd/internal/job/launch"
	"rollcall/cmd/internal/job/policy"
)

// killScript sends SIGKILL to the processes of a whole script. A trap may be saving a checkpoint, so only the launchers
// get the signal until the shell has exited or KillWait is over. The guards know nothing of the ranks that the script
// starts after SIGTERM, so the job must be requeued if such a late process has to be killed.
func (w *wrapper) killScript() (pids []int, err error) {
	if w.tree.Exited || time.Now().After(w.trapEnd) {
		pids, err = w.tree.SignalAll(syscall.SIGKILL)
	} else {
		pids, err = w.tree.Kill(isLauncher)
	}
	if slices.ContainsFunc(pids, func(pid int) bool { return !slices.Contains(w.terminated, pid) }) {
		w.doubt.raise("its script started a command after SIGTERM, and that command had to be killed")
	}
	return pids, err
}

// isLauncher reports whether a process is a launcher such as srun or mpiexec.hydra, which can wait for a dead node.
func isLauncher(p proctree.Process) bool {
	return launch.IsLauncher(p.Title())
}

// countStart keeps SLURM_RESTART_COUNT rising when a requeue follows the restarts of a whole script, because scripts
// name their output after it. Slurm counts only requeues, so a file in the working directory gets a byte per restart.
func (w *wrapper) countStart(p *policy.Plan) {
	if !w.plan.Script {
		return
	}
	path := ".rollcall-restarts-" + w.plan.Getenv("SLURM_JOB_ID")
	if p.Restarts == 0 {
		if info, err := os.Stat(path); err == nil && w.plan.Getenv("SLURM_RESTART_COUNT") != "" {
			w.earlierRestarts = int(info.Size())
		}
		return
	}
	f, err := journal.OpenOwnFile(path, os.O_WRONLY|os.O_CREATE)
	if err == nil {
		err = errors.Join(f.Truncate(int64(w.earlierRestarts+p.Restarts)), f.Close())
	}
	if err != nil {
		w.log.Printf("warning: SLURM_RESTART_COUNT may repeat a value after a requeue: %v; start the job in a writable directory", err)
	}
}

// watchScript traces a whole script while a node may be missing, and decides on isAffected when the script has exited.
func (w *wrapper) watchScript() {
	if !w.plan.Script || w.plan.InPlace || w.cluster == nil || w.isJudged {
		return
	}
	isComplete := w.cluster.IsValid() && !slices.ContainsFunc(w.released.exclude(w.planNodes), w.isOutOfView)
	w.noteMissingNodes(isComplete)
	switch {
	case w.tree.Exited && w.launchers == nil:
		w.isJudged, w.isAffected = true, !isComplete
	case w.tree.Exited:
		w.isJudged = true
		w.isAffected, w.hidesFailure = w.launchers.judge(w.nodeStates())
	case isComplete && w.launchers == nil:
	case isComplete && w.launchers.isRestart:
		w.launchers.noteCompleteJob()
	case isComplete:
		w.tree.Untrace()
		w.launchers = nil
	case w.launchers == nil:
		w.launchers = newLauncherWatch()
		w.tree.Trace(w.launchers)
	}
}

// noteMissingNodes updates the field missed.
func (w *wrapper) noteMissingNodes(isComplete bool) {
	if isComplete {
		w.missed = nil
		return
	}
	if w.missed == nil {
		w.missed = map[int]bool{}
	}
	for _, i := range w.planNodes {
		w.missed[i] = w.missed[i] || w.isOutOfView(i)
	}
}

// stopWatchingLaunchers lets a held launcher end. The wrapper calls it when it has told the command to end, so later
// results show nothing.
func (w *wrapper) stopWatchingLaunchers() {
	w.tree.Untrace()
	w.isAffected = w.isAffected || !w.isJudged
	w.isJudged = true
}
