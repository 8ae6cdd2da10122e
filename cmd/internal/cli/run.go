package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/version"
	"rollcall/view/publish"
)

// environment is what a run may touch of the process around it.
type environment struct {
	stdin          io.Reader // nil: there is none
	stdout, stderr io.Writer
	getenv         func(string) string
	lookup         func(ctx context.Context, host string) ([]netip.Addr, error)
}

// app is one run: its environment and the flags that all commands share.
type app struct {
	environment
	socket   string
	output   string
	noHeader bool
	timeout  time.Duration
	goesOn   bool // the command shows again what changed, until somebody interrupts it
}

// answerTime is how long a daemon may take to answer unless --timeout says otherwise.
const answerTime = 5 * time.Second

// run carries out one command line and returns the exit code.
func run(ctx context.Context, env environment, args []string) int {
	a := &app{environment: env}
	root := a.root()
	root.SetArgs(args)
	root.SetOut(env.stdout)
	root.SetErr(env.stderr)
	c, err := root.ExecuteContextC(ctx)
	if c.Annotations[pluginFor] != "" {
		return a.exitHealth(err)
	}
	if errors.Is(err, context.Canceled) && !a.goesOn { // a script must not take it for done
		err = errors.New("interrupted")
	}
	if err != nil && !errors.Is(err, context.Canceled) {
		fmt.Fprintf(env.stderr, "rollcall: %v\n", err)
	}
	return exitCode(err)
}

func (a *app) root() *cobra.Command {
	root := &cobra.Command{
		Use:   "rollcall",
		Short: "Show who is in the cluster, and change it",
		Long: `Rollcall shows what this node's daemon knows of its cluster, and gives it orders.

Exit codes: 0 ok, 1 error, 2 no valid view, 3 daemon unreachable, 4 timeout.`,
		Example:           "  rollcall view\n  rollcall view -o nodeset -s alive\n  rollcall wait 'cn[001-064]' alive -t 30s",
		SilenceUsage:      true,
		SilenceErrors:     true,
		Version:           version.String(),
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
		Args:              exactly(0),
		RunE:              func(c *cobra.Command, _ []string) error { return c.Help() },
		PersistentPreRunE: func(*cobra.Command, []string) error { return a.check() },
	}
	flags := root.PersistentFlags()
	flags.StringVar(&a.socket, "socket", cmp.Or(a.getenv("ROLLCALL_SOCKET"), publish.DefaultSocket), "the daemon's `path`; env ROLLCALL_SOCKET")
	flags.StringVarP(&a.output, "output", "o", outputTable, "`format`: "+strings.Join(outputs, " | "))
	flags.BoolVar(&a.noHeader, "no-header", false, "leave out the header of tables")
	flags.FuncP("timeout", "t", "longest `time` to take, such as 30s (default 5s; no limit for watch and wait)", a.setTimeout)
	completes(root, "output", oneOf(outputs...))
	completes(root, "socket", files)
	root.CompletionOptions.SetDefaultShellCompDirective(cobra.ShellCompDirectiveNoFileComp)
	for _, g := range []struct {
		id, title string
		commands  []*cobra.Command
	}{
		{"read", "Commands that read:", []*cobra.Command{
			a.viewCommand(), a.watchCommand(), a.statusCommand(), a.nodeCommand(), a.whyCommand(), a.groupCommand(), a.treeCommand(),
			a.diffCommand(), a.verifyCommand(), a.eventsCommand(), a.statsCommand(), a.waitCommand(), a.healthCommand(),
		}},
		{"change", "Commands that change the cluster:", []*cobra.Command{
			a.leaveCommand(), a.joinCommand(), a.expectCommand(), a.readmitCommand(), a.shutdownCommand(), a.foundCommand(), a.recoverCommand(),
			a.slurmCommand(),
			a.vcCommand(),
		}},
		{"set up", "Commands that set a node up:", []*cobra.Command{
			a.configCommand(), a.keygenCommand(), a.keyCommand(), a.doctorCommand(), a.pingCommand(), a.detachCommand(),
		}},
	} {
		root.AddGroup(&cobra.Group{ID: g.id, Title: g.title})
		for _, c := range g.commands {
			c.GroupID = g.id
			root.AddCommand(c)
		}
	}
	root.AddCommand(a.versionCommand(), a.completionCommand())
	return root
}

// restartTime is for how long a command that goes on waits for the next daemon, which the upgrade of a package brings.
const restartTime = time.Minute

// client asks the daemon, or the next one where it is being restarted.
func (a *app) client() *publish.Client { return publish.NewClient(a.socket).Patient(restartTime) }

// soon bounds a command that has one answer.
func (a *app) soon(ctx context.Context) (context.Context, context.CancelFunc) {
	if a.timeout > 0 {
		return context.WithTimeout(ctx, a.timeout)
	}
	return context.WithTimeout(ctx, answerTime)
}

// late bounds a command that goes on by itself, if it was asked to be bounded.
func (a *app) late(ctx context.Context) (context.Context, context.CancelFunc) {
	if a.timeout > 0 {
		return context.WithTimeout(ctx, a.timeout)
	}
	return context.WithCancel(ctx)
}

// note tells the user something that is not data.
func (a *app) note(format string, args ...any) {
	fmt.Fprintf(a.stderr, format+"\n", args...)
}

// The exit codes.
const (
	exitOK          = 0
	exitError       = 1
	exitNoView      = 2
	exitUnreachable = 3
	exitTimeout     = 4
)

// errNoView is what a view is answered with that cannot be trusted: none was installed, or
// its lease has ended.
var errNoView = errors.New("no valid view")

// exitCode says which of the promised codes an error is.
func exitCode(err error) int {
	switch {
	case err == nil, errors.Is(err, context.Canceled): // Ctrl-C ends a watch well
		return exitOK
	case errors.Is(err, errNoView):
		return exitNoView
	case errors.Is(err, publish.ErrTimeout), errors.Is(err, context.DeadlineExceeded), errors.Is(err, errNoReply):
		return exitTimeout
	case errors.Is(err, publish.ErrUnreachable):
		return exitUnreachable
	}
	return exitError
}
