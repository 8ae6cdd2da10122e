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
// Run "rollcall --help" for the commands, or see docs/reference/cli.md. The function commands lists the
// packages that implement them.
package main

import (
	"context"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli"
	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/cli/doctor"
	"rollcall/cmd/internal/cli/setup"
	"rollcall/cmd/internal/health/healthcli"
	"rollcall/cmd/internal/health/hostcheck"
	"rollcall/cmd/internal/host/names"
	"rollcall/cmd/internal/job/jobcli"
	"rollcall/cmd/internal/slurm/slurmcli"
	"rollcall/cmd/internal/vm/vc"
)

func main() {
	hostcheck.BecomeWorker()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	env := command.Environment{Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr, Getenv: os.Getenv, Lookup: names.System}
	code := command.Run(ctx, env, commands, os.Args[1:])
	stop()
	os.Exit(code)
}

// commands assembles the commands of the core and of the parts.
func commands(a *command.App) []*cobra.Command {
	return slices.Concat(
		cli.Commands(a, vc.NewVMs(a), jobcli.Jobs{App: a}),
		setup.Commands(a),
		doctor.Commands(a, vc.Checks(), healthcli.Checks()),
		vc.Commands(a),
		healthcli.Commands(a),
		jobcli.Commands(a),
		slurmcli.Commands(a),
	)
}
