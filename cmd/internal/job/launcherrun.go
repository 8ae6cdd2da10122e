package job

import (
	"os"
	"path/filepath"
	"syscall"
	"time"

	"rollcall/cmd/internal/host/proctree"
)

const (
	// trialTime is how long after a restart the failure of a launcher is blamed on that restart. A later failure may
	// follow the job's real work, which must not run again.
	trialTime = 15 * time.Minute
	// stepPollTime is the time between two checks whether Slurm has created the step of an srun.
	stepPollTime = 10 * time.Millisecond
)

// launcherRun holds a stand-in's observations of its launcher.
type launcherRun struct {
	files       *standIns
	tree        *proctree.Tree
	hasStep     bool // hasStep is false for an srun that has not forked, which it does when Slurm has created its step.
	wasSignaled bool
}

// run waits until the launcher has exited, and records its result. The srun that an unwatched mpirun starts for its
// daemons does not show whether the ranks have succeeded.
func (l *launcherRun) run(argv, env []string, signals <-chan os.Signal) (err error) {
	if isLauncher(proctree.Process(os.Getppid())) {
		l.files.record("bad")
	}
	children := childSignals()
	if l.tree, err = proctree.Start(argv, env, uintptr(syscall.Stdin)); err != nil {
		return err
	}
	for !l.tree.Exited {
		var poll <-chan time.Time
		if l.hasStep = l.hasStep || l.tree.HasForked(); !l.hasStep {
			poll = time.After(stepPollTime)
		}
		select {
		case received := <-signals:
			l.wasSignaled = true
			l.files.record("good") // The script may exit before the launcher does.
			l.tree.Forward(received.(syscall.Signal))
		case <-children:
			l.tree.Reap()
		case <-poll:
		}
	}
	if l.hasFailed() {
		l.files.record("bad")
	} else {
		l.files.record("good")
	}
	return nil
}

// hasFailed reports whether the launcher has failed by itself. A step that a signal ends in the background counts as
// canceled, as a monitor or a server is. In the foreground, that result can also mean that a rank has aborted the job.
// A shell ignores SIGINT for its background commands.
func (l *launcherRun) hasFailed() bool {
	const signalBase = 128
	code := l.tree.Status.ExitStatus()
	isCanceled := proctree.WasIgnored(syscall.SIGINT) && (code == signalBase+int(syscall.SIGKILL) || code == signalBase+int(syscall.SIGTERM))
	return l.tree.Status != 0 && !l.wasSignaled && !isCanceled
}

// blamesRestart reports whether Slurm has refused the step, or the launcher has failed soon after the restart.
func (l *launcherRun) blamesRestart() bool {
	return l.hasFailed() && (!l.hasStep || l.files.isOnTrial())
}

// isOnTrial reports whether the restart began less than trialTime ago. Only the restart changes the links.
func (s *standIns) isOnTrial() bool {
	for _, name := range launcherNames {
		if link, err := os.Lstat(filepath.Join(s.dir, name)); err == nil {
			return time.Since(link.ModTime()) < trialTime
		}
	}
	return true
}
