// Package cli implements the rollcall command.
//
// Start with run.go, which builds the command tree and maps errors to exit codes. arguments.go, selection.go and
// output.go hold the code that all commands share. Each command is in the file of the same name, and its helpers are in
// files with that prefix. The exceptions are membership.go (leave, join, shutdown, found, readmit and recover),
// compare.go (diff and verify), view.go (watch), key.go (keygen), job.go (run, guard) and arguments.go (completion).
package cli

import (
	"context"
	"os"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/job"
	"rollcall/cmd/internal/names"
)

// Run executes a command line with the process's standard streams and environment, and returns the exit code.
func Run(ctx context.Context, args []string) int {
	if job.IsStandIn(os.Args[0]) {
		return job.StandIn(os.Args, os.Stderr).Raise()
	}
	env := environment{stdin: os.Stdin, stdout: os.Stdout, stderr: os.Stderr, getenv: os.Getenv, lookup: names.System}
	return run(ctx, env, args)
}

// Command returns the command tree for generating documentation. Its defaults do not depend on the environment.
func Command() *cobra.Command {
	a := &app{environment: environment{getenv: func(string) string { return "" }}}
	return a.root()
}
