// Rollcall is the command-line client of the Rollcall membership service. It shows the cluster as the local daemon
// sees it, sends operator commands to that daemon, and helps to set up and check a node.
//
// Usage:
//
//	rollcall COMMAND [flags]
//
// Results go to standard output, and all other messages go to standard error. The exit code is 0 on success, 1 on an
// error, 2 if the node has no valid view, 3 if the daemon is unreachable, and 4 on a timeout.
//
// Run "rollcall --help" for the commands, or see docs/reference/cli.md. Package cli implements them.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"rollcall/cmd/internal/cli"
	"rollcall/cmd/internal/health/hostcheck"
)

func main() {
	hostcheck.BecomeWorker()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := cli.Run(ctx, os.Args[1:])
	stop()
	os.Exit(code)
}
