// Command rollcall shows what a node's daemon knows of its cluster, and gives it orders.
// Nouns read, verbs change. What was asked for goes to standard output, everything else to
// standard error.
//
// Exit codes: 0 ok, 1 error, 2 no valid view, 3 daemon unreachable, 4 timeout.
//
// A command is in the file of its name, and what is its alone in files that begin so. Only orders.go (leave, join,
// shutdown, found, readmit, recover) and compare.go (diff, verify) have several. What all share is in run.go,
// arguments.go, selection.go and output.go.
package cli

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"rollcall/cmd/internal/names"
)

// Main runs the command with the arguments of this process.
func Main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	env := environment{stdin: os.Stdin, stdout: os.Stdout, stderr: os.Stderr, getenv: os.Getenv, lookup: names.System}
	os.Exit(run(ctx, env, os.Args[1:]))
}
