package job

import (
	"syscall"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/launch"
)

// tracedLauncher is a launcher that has not ended.
type tracedLauncher struct {
	line    string
	argv    []string
	hasStep bool // hasStep is false for a remote shell.
	// isCompanion is true if another launcher has succeeded while this one ran, as is usual for a monitor or a server.
	isCompanion bool
	// isOverdue is true if the launcher runs below a timeout(1) whose time is over.
	isOverdue bool
	// mayBeCanceled is true if the script has run scancel since the launcher began.
	mayBeCanceled bool
	// isWarned is true if the job has got a warning of its time limit since the launcher began.
	isWarned bool
}

// isDispensable reports whether the script may end the launcher, or leave it running, and still have all its results.
// Any other launcher may have been cut short at a deadline that it missed only because the job has fewer nodes.
func (r *tracedLauncher) isDispensable() bool {
	return launch.IsMonitor(r.argv) || (r.isCompanion && !r.isOverdue)
}

// launcherOutcome says how a launcher has ended.
type launcherOutcome int

const (
	succeeded          launcherOutcome = iota // It has exited with 0 by itself.
	succeededOnRequest                        // It has exited with 0 after a signal that has cut no needed work short.
	dismissed                                 // It was ended, and the script can do without it.
	endedByOwner                              // The job's owner has asked for its end, as with scancel --full.
	// failedAfterWarning means that a launcher of a restart may have answered a warning of the time limit. The script
	// must get the chance to submit its successor.
	failedAfterWarning
	// interrupted means that a first start has ended the launcher. That is no proof of a failure, so the job can wait for
	// its node.
	interrupted
	failed
)

// outcome judges the end of the launcher.
func (r *tracedLauncher) outcome(status unix.WaitStatus, sender proctree.Sender, isRestart bool) launcherOutcome {
	wasEnded := r.wasEnded(status, sender)
	if status == 0 && !r.wasCutShort(sender) {
		if wasEnded {
			return succeededOnRequest
		}
		return succeeded
	}
	switch {
	case wasEnded && r.isDispensable():
		return dismissed
	case sender == proctree.OutsideSender:
		return endedByOwner
	case r.isWarned && isRestart:
		return failedAfterWarning
	case wasEnded && !r.isOverdue && !isRestart:
		return interrupted
	}
	return failed
}

// wasEnded reports whether a signal or scancel has ended the launcher. Its exit code alone does not show that, because
// Slurm also kills a step whose rank has failed.
func (r *tracedLauncher) wasEnded(status unix.WaitStatus, sender proctree.Sender) bool {
	if sender != proctree.NoSender || status.Signal() == syscall.SIGKILL {
		return true
	}
	const signalBase = 128
	stepSignal := syscall.Signal(status.ExitStatus() - signalBase)
	return r.mayBeCanceled && (stepSignal == syscall.SIGKILL || stepSignal == syscall.SIGTERM)
}

// wasCutShort reports whether the script has signaled a launcher whose result it needs. The code 0 then does not show
// that the launcher has finished, because MPICH's mpiexec also returns it after a signal.
func (r *tracedLauncher) wasCutShort(sender proctree.Sender) bool {
	switch {
	case r.isDispensable():
		return false
	case r.isOverdue:
		return true
	case sender == proctree.InsideNotifier && r.isWarned: // A trap has relayed the owner's signal.
		return false
	}
	return sender.IsInside()
}
