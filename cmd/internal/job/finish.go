package job

import (
	"errors"
	"io/fs"
	"os/exec"
	"slices"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/journal"
	"rollcall/cmd/internal/job/policy"
)

// This file chooses how a wrapper ends after its event loop has ended.

// finish returns the result for an exit of the machine, and requeues the job if necessary.
func (w *wrapper) finish(exit policy.Exit) Result {
	switch {
	case exit == policy.ExitUnused:
		return Result{}
	case w.endsBySignal(exit):
		return Result{Signal: w.canceled}
	case exit == policy.ExitLost:
		w.requeue()
		return Result{Code: CodeLost}
	}
	return w.finishAsCommand()
}

// endsBySignal reports whether the wrapper must die by the signal that has canceled it.
func (w *wrapper) endsBySignal(exit policy.Exit) bool {
	return exit == policy.ExitCanceled || (exit == policy.ExitLost && w.canceled != 0 && w.hasAnsweredWarning())
}

// finishAsCommand returns the result of the command, unless that was a restart whose failure counts as a loss.
func (w *wrapper) finishAsCommand() Result {
	if w.canceled == 0 && w.endFailedRestart() {
		return Result{Code: CodeLost}
	}
	return resultOf(w.tree)
}

// failToStart returns the result for a command that the wrapper could not run.
func (w *wrapper) failToStart(err error) Result {
	result := reportFailedStart(w.log, err)
	if w.trial != nil && w.requeue() {
		return Result{Code: CodeLost}
	}
	return result
}

// preventsRestart reports whether the error of a start means that the job must end as after a loss.
func preventsRestart(err error) bool {
	causes := []error{errInputLost, errLossUnhandled, errCannotShrink, errInDoubt, errOtherSize}
	return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}

// reportFailedStart logs the error, and returns the exit code that a shell would use.
func reportFailedStart(log *journal.Logger, err error) Result {
	log.Printf("start the command: %v", err)
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		return Result{Code: codeNotFound}
	}
	return Result{Code: codeNotExecutable}
}

// hasAnsweredWarning reports whether a batch script has got a warning signal, and may have submitted its successor.
func (w *wrapper) hasAnsweredWarning() bool {
	ctx, cancel := slurmContext(policy.SchedulerTimeout)
	defer cancel()
	isWarned := w.canceled != 0 || w.trial != nil && w.trial.isWarned
	return isWarned && w.plan.config.IsBatchJob && (w.plan.slurm.MayHaveSuccessor(ctx) || ctx.Err() != nil)
}

// resultOf returns the result of a command that has exited.
func resultOf(tree *proctree.Tree) Result {
	if tree.Status.Signaled() {
		return Result{Signal: tree.Status.Signal()}
	}
	return Result{Code: tree.Status.ExitStatus()}
}
