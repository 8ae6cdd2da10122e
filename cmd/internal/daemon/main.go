// Rollcalld is the daemon of a node: it attaches the kernel's part, decides with its peers
// who is in the group, and publishes the view.
//
// It exits with 0 after SIGTERM or SIGINT, with 2 when its configuration or command line is
// wrong, and with 1 when something else failed. Under a service manager, which is who set
// NOTIFY_SOCKET, it does not end because something keeps it from beginning, but waits until
// that is mended. However it ends, what it attached stays and answers for
// the node; leaving the cluster is an order of its own (rollcall leave), and removing what was
// attached is `rollcall detach`.
//
// The loop is its heart: it alone drives the host of package control, and the plane. What it shows to others is on a
// board (package snapshot), by which the API and the other daemons are answered. The folders:
//
//   - api: the answers, over the socket and HTTP, and the metrics
//   - calls, survey: other daemons, and what they are asked for
//   - history, expected, machines: what happened; who will be down; virtual machines
//   - statedir: what is kept on disk
//   - hooks: the programs that are run when the view changes
package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/hooks"
	"rollcall/cmd/internal/garbage"
	"rollcall/cmd/internal/schedule"
	"rollcall/cmd/internal/version"
)

// The exit codes.
const (
	exitFailed = 1
	exitUsage  = 2
)

// Main runs the command with the arguments of this process.
func Main() {
	hooks.BecomeRunner()
	garbage.CollectWhenGrown()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	if err := command().ExecuteContext(ctx); err != nil {
		fmt.Fprintf(os.Stderr, "rollcalld: %v\n", err)
		var failed failure
		if errors.As(err, &failed) {
			os.Exit(exitFailed)
		}
		os.Exit(exitUsage)
	}
}

// failure is an error of a daemon whose configuration is right.
type failure struct{ error }

func (f failure) Unwrap() error { return f.error }

func command() *cobra.Command {
	var path string
	var check bool
	c := &cobra.Command{
		Use:   "rollcalld",
		Short: "The daemon of a node: serves frames, decides the group's view, publishes it",
		Long: `The daemon of a node: has the kernel answer the cluster's frames, decides with its peers who is
in the view, and publishes that. It runs until SIGTERM or SIGINT; the kernel goes on answering
for the node. SIGHUP has it read the key file again.

Exit codes: 0 stopped in order, 1 failed, 2 configuration or command line is wrong. As a service
(with NOTIFY_SOCKET set) it does not end because something keeps it from beginning: it waits until
that is mended, and systemctl status and rollcall status say what it is.`,
		Example:       "  rollcalld --check\n  rollcalld --config ./rollcall.toml --node cn001",
		Version:       version.String(),
		Args:          cobra.NoArgs,
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	c.SetVersionTemplate("rollcalld {{.Version}}\n")
	c.Flags().SortFlags = false
	c.Flags().StringVar(&path, "config", config.DefaultPath, "configuration `file`; every key of it but [[group]] is a flag too")
	c.Flags().BoolVar(&check, "check", false, "check the configuration, say what would run, and end")
	values := map[string]*string{}
	for _, k := range config.Keys {
		values[k.Name] = c.Flags().String(flagName(k.Name), k.Default(), k.Usage)
	}
	c.RunE = func(c *cobra.Command, _ []string) error {
		set := map[string]string{}
		for key, value := range values {
			if c.Flags().Changed(flagName(key)) {
				set[key] = *value
			}
		}
		begin := start{path, set}
		if !check {
			return begin.serve(c.Context())
		}
		p, _, err := begin.look()
		if err == nil {
			fmt.Fprintln(c.OutOrStdout(), p)
		}
		return err
	}
	return c
}

// serve is the daemon from when it is started until it is stopped.
func (s *start) serve(ctx context.Context) error {
	runtime.GOMAXPROCS(1) // until there is a plan: see processors
	back := raise()
	defer back()
	hangups := make(chan os.Signal, 1) // from now on, since they end a process that does not expect them
	signal.Notify(hangups, syscall.SIGHUP)
	defer signal.Stop(hangups)
	p, err := s.whenThere(ctx, hangups)
	switch {
	case err != nil && ctx.Err() != nil: // it was stopped before there was anything to stop
		return nil
	case err != nil:
		return err
	}
	if p.cfg.Priority == 0 {
		back()
	}
	p.hangups = hangups
	log, flush := newLog(os.Stderr, p.cfg.LogLevel, p.cfg.Node)
	defer flush.Close()
	if err := run(ctx, p, log); err != nil {
		return failure{err}
	}
	return nil
}

// raise keeps the daemon from waiting for a processor while it reads which priority it is to have: on a node that is
// full of other work that may take longer than a daemon may be away. Back undoes it. Where the host does not allow it,
// nothing happens; that is told when the configured priority is refused as well.
func raise() (back func()) {
	was, err := schedule.Current()
	if err != nil || preferThreads(config.DefaultPriority) != nil {
		return func() {}
	}
	return func() { _ = was.Process() }
}

func flagName(key string) string { return strings.ReplaceAll(key, "_", "-") }

// String says what would run.
func (p *plan) String() string {
	c := p.cfg
	var b strings.Builder
	fmt.Fprintf(&b, "%s: good\n%v\n", c.File, c)
	var at []string
	for _, own := range p.control.Self.Rails {
		at = append(at, own.UDP.String())
	}
	fmt.Fprintf(&b, "frames at %s, daemons at %s, API at %s\n", strings.Join(at, ", "), p.control.Self.RPC, c.Socket)
	if c.Founder() {
		fmt.Fprintf(&b, "founder: record of instance %d in %s\n", p.control.Record.Instance, c.StateDir)
	}
	fmt.Fprintf(&b, "founders %v, asks first %v", c.Founders, c.Contacts)
	return b.String()
}
