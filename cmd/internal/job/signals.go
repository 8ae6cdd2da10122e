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

// This file handles the signals that arrive while the wrapper prepares a command, and cannot forward them.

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

// signalsAgainstRestart returns the signals that end the waits before the start of a plan.
func (s *setup) signalsAgainstRestart(p *policy.Plan) []syscall.Signal {
	switch {
	case p.Restarts == 0:
		return nil
	case s.Script:
		return slices.Concat(cancelingSignals, warningSignals)
	}
	return cancelingSignals
}

// refuseRestart returns the error for a batch job that got a signal while the wrapper was preparing its restart. The
// signal would kill the new command before that has set its traps, so the job is requeued instead.
func (w *wrapper) refuseRestart(s syscall.Signal) error {
	if !w.Script { // The batch script still runs, and may have answered the signal by submitting its successor.
		w.canceled = s
	}
	return fmt.Errorf("%w: the wrapper got a signal before the command had restarted", errInDoubt)
}
