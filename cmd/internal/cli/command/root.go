package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/packaging/version"
	"rollcall/view/publish"
)

// CommandSet returns the subcommands of rollcall, bound to one invocation.
type CommandSet func(*App) []*cobra.Command

// Run executes one command line and returns the exit code.
func Run(ctx context.Context, env Environment, commands CommandSet, args []string) int {
	a := &App{Environment: env}
	root := a.root(commands)
	root.SetArgs(args)
	root.SetOut(env.Stdout)
	root.SetErr(env.Stderr)
	c, err := root.ExecuteContextC(ctx)
	if exit := a.exitHandlers[c]; exit != nil {
		return exit(err)
	}
	if code, ok := errors.AsType[SilentExit](err); ok {
		return int(code)
	}
	// A script must not mistake an interrupted command for a successful one.
	if errors.Is(err, context.Canceled) && !a.Streaming {
		err = ErrInterrupted
	}
	if err != nil && !errors.Is(err, context.Canceled) {
		fmt.Fprintf(env.Stderr, "rollcall: %v\n", err)
	}
	return exitCode(err)
}

// Tree returns the command tree for generating documentation. Its defaults do not depend on the environment.
func Tree(commands CommandSet) *cobra.Command {
	a := &App{Environment: Environment{Getenv: func(string) string { return "" }}}
	return a.root(commands)
}

// The values of a command's GroupID, which select its heading in the help.
const (
	GroupInspect = "read"
	GroupChange  = "change"
	GroupJobs    = "jobs"
	GroupSetUp   = "set up"
)

// InGroup lists commands under the heading of a group, and returns them.
func InGroup(id string, commands ...*cobra.Command) []*cobra.Command {
	for _, c := range commands {
		c.GroupID = id
	}
	return commands
}

// root returns the command rollcall with its global flags and its subcommands.
func (a *App) root(commands CommandSet) *cobra.Command {
	root := &cobra.Command{
		Use:   "rollcall",
		Short: "Inspect and manage a Rollcall cluster",
		Long: `Rollcall is a membership service: it tells every node of a cluster which nodes are alive.

This program shows the cluster as this node's daemon sees it, and sends commands to that daemon.
Any user may inspect the cluster. Only root and the group rollcall may change it.

The view is the list of members on which all nodes agree, and its number is the epoch. A NODESET is
a hostlist such as 'cn[001-064],login1'. Case and domain do not matter if only one node matches.

Results go to standard output and other messages to standard error. Commands that keep running
survive a restart of the daemon if it is back within a minute.

Exit codes: 0 success, 1 error, 2 no valid view, 3 daemon unreachable, 4 timeout. Commands that
migrate VMs exit with 5 if a guest did not keep running.`,
		Example:           "  rollcall view\n  rollcall view -o nodeset -s alive\n  rollcall wait 'cn[001-064]' alive -t 30s",
		SilenceUsage:      true,
		SilenceErrors:     true,
		Version:           version.String(),
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
		Args:              Exactly(0),
		RunE:              func(c *cobra.Command, _ []string) error { return c.Help() },
		PersistentPreRunE: func(*cobra.Command, []string) error { return a.checkGlobalFlags() },
	}
	flags := root.PersistentFlags()
	flags.StringVar(&a.Socket, "socket", cmp.Or(a.Getenv("ROLLCALL_SOCKET"), publish.DefaultSocket),
		"`PATH` of the daemon's socket; overrides ROLLCALL_SOCKET")
	flags.StringVarP(&a.Output, "output", "o", OutputTable, "output `FORMAT`: "+strings.Join(outputs, ", "))
	flags.BoolVar(&a.NoHeader, "no-header", false, "omit table headers")
	flags.FuncP("timeout", "t", "give up after `DURATION`, such as 30s (default 5s for most commands; no limit for watch and wait)", a.setTimeout)
	CompleteFlag(root, "output", OneOf(outputs...))
	CompleteFlag(root, "socket", Files)
	root.CompletionOptions.SetDefaultShellCompDirective(cobra.ShellCompDirectiveNoFileComp)
	root.AddGroup(
		&cobra.Group{ID: GroupInspect, Title: "Inspect the cluster:"},
		&cobra.Group{ID: GroupChange, Title: "Change the cluster:"},
		&cobra.Group{ID: GroupJobs, Title: "Run jobs:"},
		&cobra.Group{ID: GroupSetUp, Title: "Set up a node:"},
	)
	root.AddCommand(commands(a)...)
	root.AddCommand(a.completionCommand())
	return root
}
