package job

import (
	"cmp"
	"context"
	"io"
	"syscall"
	"time"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/cluster"
	"rollcall/cmd/internal/job/guard"
	"rollcall/cmd/internal/job/journal"
	"rollcall/cmd/internal/job/private"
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

// Options holds the command line of a wrapper. Zero values select the defaults. The package comment lists the steps
// for a new option.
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
	in, err := readInvocation(o)
	if err != nil {
		return Result{}, err
	}
	if len(o.Command) == 0 {
		return Result{}, printScriptCode(in, log)
	}
	var admission *guard.Admission
	if in.outer != nil && !o.DryRun {
		var exit *Result
		admission, exit = joinGuard(ctx, in, log)
		if exit != nil {
			return *exit, nil
		}
	}
	signals := proctree.Signals()
	preparation, stop := watchSignals(ctx, cancelingSignals) // The start of a private cluster can take long.
	plan, open, err := prepare(preparation, in, admission, log)
	defer open.private.Stop()
	switch canceled := stop(); {
	case canceled != 0:
		return Result{Signal: canceled}, nil
	case err != nil:
		return Result{}, err
	case o.DryRun:
		return Result{}, printPlan(ctx, plan, log)
	}
	return runPlan(ctx, chooseWaits(ctx, plan), open, log, signals)
}

// connections holds what a wrapper has opened before it runs its plan.
type connections struct {
	cluster *cluster.Cluster // cluster is nil if no node is watched.
	private *private.Cluster // private is nil unless the wrapper has started a cluster for the job.
	guard   *guard.Admission // guard is nil unless an inner wrapper stays around a rank that has a guard.
}

// prepare finds the daemons, and plans the job. It changes nothing outside the process, except that it may start a
// private cluster, which it also returns after an error. The admission is nil unless a guard has admitted the wrapper.
func prepare(ctx context.Context, in invocation, admission *guard.Admission, log *journal.Logger) (jobPlan, connections, error) {
	switch {
	case admission != nil:
		return planGuardedRank(in), connections{guard: admission}, nil
	case in.outer != nil:
		plan, c, err := planUnguardedRank(ctx, in, log)
		return plan, connections{cluster: c}, err
	}
	r, err := readRequest(in)
	if err != nil {
		return jobPlan{}, connections{}, err
	}
	open, err := findDaemons(ctx, r, log)
	if err == nil {
		r = adaptToDaemons(r, open, log)
	}
	if ctx.Err() != nil {
		return jobPlan{}, open, ctx.Err()
	}
	if err != nil {
		log.Printf("warning: the job's nodes are not watched: %v", err)
	}
	plan, err := planJob(ctx, r, readMembership(ctx, r, open), log)
	return plan, open, cmp.Or(err, ctx.Err())
}
