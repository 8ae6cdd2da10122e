package cli

import (
	"context"
	"os"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/host/names"
)

// Run executes a command line with the process's standard streams and environment, and returns the exit code.
func Run(ctx context.Context, args []string) int {
	env := environment{stdin: os.Stdin, stdout: os.Stdout, stderr: os.Stderr, getenv: os.Getenv, lookup: names.System, host: realHost{}}
	return run(ctx, env, args)
}

// Command returns the command tree for generating documentation. Its defaults do not depend on the environment.
func Command() *cobra.Command {
	a := &app{environment: environment{getenv: func(string) string { return "" }}}
	return a.root()
}
