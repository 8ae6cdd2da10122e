package job

import (
	"context"
	"io"
	"syscall"
	"time"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/journal"
)

// These are the exit codes that the wrapper chooses itself.
const (
	// CodeLost means that the job ended because a node was lost. It is EX_TEMPFAIL of sysexits.h.
	CodeLost          = 75
	codeNotExecutable = 126
	codeNotFound      = 127
)

// RestartsMax is the largest value of Options.Restarts.
const RestartsMax = 10000

// Options holds the command line of a wrapper. Zero values select the defaults.
type Options struct {
	Command  []string
	Socket   string   // Socket is the path of the daemon's API socket.
	Nodes    []string // Nodes may repeat a name.
	Hostfile string
	Grace    *time.Duration
	KillWait time.Duration // KillWait is the time between SIGTERM and SIGKILL after a loss.
	Restarts int
	MinNodes int
	MaxNodes int
	Dir      string // Dir is the shared directory of a job with one wrapper on each node.
	Launcher bool   // Launcher declares that this is the job's only wrapper that restarts it.
	DryRun   bool   // DryRun prints the commands to Stdout instead of running one.
	// Script declares that Command runs the whole batch script. Without a command, Run prints the shell code with which a
	// script restarts itself in that way.
	Script bool
	// AvoidDegraded restarts the job without a degraded node if that is possible.
	AvoidDegraded bool
	// Private starts a cluster for the job alone, unless the site's daemon has a valid view.
	Private bool
	// InPlace declares that the command survives the loss of a node, unless that is the wrapper's own.
	InPlace bool

	Getenv func(string) string
	Stdout io.Writer
	Stderr io.Writer
}

// Result says how the wrapper's process must end.
type Result struct {
	Code   int
	Signal syscall.Signal // Signal is the signal by which the process must die, or 0 if it must exit with Code.
}

// Raise ends the calling process if the result is a signal. Otherwise it returns the exit code.
func (r Result) Raise() int {
	if r.Signal != 0 {
		proctree.Die(r.Signal)
	}
	return r.Code
}

// Run runs the command until the job has ended. It takes over the signals and the children of the process, so the
// process should end afterwards. It returns an error only if it has not started the command. The context limits only
// the preparation. If the preparation for a whole script fails, that script replaces the process.
func Run(ctx context.Context, o Options) (Result, error) {
	if !o.Script || len(o.Command) == 0 {
		return run(ctx, o)
	}
	o.receiveScriptSignals()
	result, err := run(ctx, o)
	if err != nil && ctx.Err() == nil {
		err = o.runUnprotected(err)
	}
	return result, err
}

func run(ctx context.Context, o Options) (Result, error) {
	log := journal.NewLogger(o.Stderr)
	defer log.Flush()
	s, err := newSetup(o, log)
	if err != nil {
		return Result{}, err
	}
	if len(o.Command) == 0 {
		return Result{}, s.printScriptCode()
	}
	if s.outer != nil && !o.DryRun {
		if result, mustExit := s.joinGuard(ctx); mustExit {
			return result, nil
		}
	}
	signals := proctree.Signals()
	defer s.stopPrivateCluster()
	switch canceled, err := s.prepareUnlessCanceled(ctx); {
	case canceled != 0:
		return Result{Signal: canceled}, nil
	case err != nil:
		return Result{}, err
	}
	if o.DryRun {
		return Result{}, s.describe(ctx)
	}
	return s.wrap(ctx, signals)
}

// prepareUnlessCanceled calls prepare, which can take as long as the start of a private cluster. It returns the signal
// that has canceled the job meanwhile, or 0.
func (s *setup) prepareUnlessCanceled(ctx context.Context) (syscall.Signal, error) {
	ctx, stop := watchSignals(ctx, cancelingSignals)
	err := s.prepare(ctx)
	return stop(), err
}
