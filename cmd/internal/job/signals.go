package job

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/policy"
)

// This file forwards signals to the command, and handles those that arrive while the wrapper prepares a command.

// cancelingSignals lists the signals that cancel a job, unless the wrapper has inherited them as ignored.
var cancelingSignals = []syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT}

// warningSignals lists the other signals with which jobs are warned of their time limit.
var warningSignals = []syscall.Signal{syscall.SIGUSR1, syscall.SIGUSR2}

// watchSignals returns a context that is done once one of the signals has arrived, unless the wrapper has inherited it
// as ignored. The function stop ends the watch, and returns that signal or 0.
func watchSignals(parent context.Context, signals []syscall.Signal) (ctx context.Context, stop func() syscall.Signal) {
	ctx, cancel := context.WithCancel(parent)
	received, first := make(chan os.Signal, 1), make(chan os.Signal, 1)
	for _, s := range signals {
		if !proctree.WasIgnored(s) {
			signal.Notify(received, s)
		}
	}
	go func() {
		first <- <-received
		cancel()
	}()
	return ctx, func() syscall.Signal {
		signal.Stop(received)
		close(received)
		s, _ := (<-first).(syscall.Signal)
		return s
	}
}

// refuseRestart returns the error for a batch job that got a signal while the wrapper was preparing its restart. The
// signal would kill the new command before that has set its traps, so the job is requeued instead.
func (w *wrapper) refuseRestart(s syscall.Signal) error {
	if !w.plan.Script { // The batch script still runs, and may have answered the signal by submitting its successor.
		w.canceled = s
	}
	return fmt.Errorf("%w: the wrapper got a signal before the command had restarted", errInDoubt)
}

// signalsAgainstRestart returns the signals that end the waits before a start.
func (j jobPlan) signalsAgainstRestart(p *policy.Plan) []syscall.Signal {
	switch {
	case p.Restarts == 0:
		return nil
	case j.Script:
		return slices.Concat(cancelingSignals, warningSignals)
	}
	return cancelingSignals
}

func childSignals() <-chan os.Signal {
	c := make(chan os.Signal, 1)
	signal.Notify(c, syscall.SIGCHLD)
	return c
}

func (w *wrapper) receiveSignals(signals, children <-chan os.Signal) {
	for {
		select {
		case s := <-signals:
			w.loop.Post(w.ctx, func(*policy.Input) { w.forward(s.(syscall.Signal)) })
		case <-children:
			w.loop.Post(w.ctx, func(*policy.Input) { w.reap() })
		case <-w.ctx.Done():
			return
		}
	}
}

func (w *wrapper) forward(s syscall.Signal) {
	// A job that was really canceled is never requeued.
	if s == syscall.SIGTERM && w.plan.Script && !w.trapEnd.IsZero() {
		w.doubt.raise("the wrapper got SIGTERM while it was ending the script")
		return
	}
	if slices.Contains(cancelingSignals, s) && !proctree.WasIgnored(s) {
		w.canceled = s
	}
	if slices.Contains(warningSignals, s) {
		w.noteWarning(s)
	}
	if w.tree != nil {
		w.tree.Forward(s)
	}
	if w.canceled != 0 { // A shell runs its trap only after a held launcher has ended.
		w.stopWatchingLaunchers()
	}
}

// noteWarning records a warning signal. Slurm sends that signal only once, so a batch script that misses it between two
// runs is requeued.
func (w *wrapper) noteWarning(s syscall.Signal) {
	if w.trial != nil {
		w.trial.isWarned = true
	}
	w.launchers.noteWarning()
	if w.plan.Script && w.plan.config.IsBatchJob && w.tree != nil && w.tree.Exited && !proctree.WasIgnored(s) {
		w.doubt.raise("the wrapper got a warning signal before the script had restarted")
	}
}
