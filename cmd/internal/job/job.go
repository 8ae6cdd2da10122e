// Package job implements `rollcall run`, a wrapper that ends or restarts a parallel job when one of its nodes is lost.
// docs/design/jobs.md describes the design.
//
// Package policy makes all decisions. This package connects it to the outside: setup.go and follower.go work out the
// job's nodes and the wrapper's role, and wrapper.go is the event loop. cluster.go reads the view, and inquiry.go asks
// why a node is missing. ledger.go is the directory through which peers agree, and environment.go passes the job to the
// command.
package job

import (
	"context"
	"io"
	"syscall"
	"time"

	"rollcall/cmd/internal/job/proctree"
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

// Options holds the command line of a wrapper. Except for Command, zero values select the defaults.
type Options struct {
	Command  []string
	Socket   string   // Socket is the path of the daemon's API socket.
	Nodes    []string // Nodes may repeat a name.
	Hostfile string
	Grace    *time.Duration
	Restarts int
	MinNodes int
	MaxNodes int
	Dir      string // Dir is the shared directory of a job with one wrapper on each node.
	Launcher bool   // Launcher declares that this is the job's only wrapper that restarts it.

	Getenv func(string) string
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
// the preparation.
func Run(ctx context.Context, o Options) (Result, error) {
	signals := proctree.Signals()
	log := newLogger(o.Stderr)
	defer log.flush()
	s, err := prepare(ctx, o, log)
	if err != nil {
		return Result{}, err
	}
	return newWrapper(s, log, signals).run(), nil
}
