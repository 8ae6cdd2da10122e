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
	"rollcall/cmd/internal/daemon/part"
	"rollcall/cmd/internal/host/disk"
	"rollcall/cmd/internal/host/service"
	"rollcall/cmd/internal/packaging/version"
)

// These are the exit codes for errors.
const (
	exitFailed = 1
	exitUsage  = 2
)

// Main runs the command with the arguments of this process, and with the given parts. The caller must be locked to the
// main thread, on which the daemon restarts itself.
func Main(parts ...part.Part) {
	hooks.BecomeRunner()
	service.SurviveClosedLog()
	if err := commandWith(&scheduler{}, parts...).Execute(); err != nil {
		fmt.Fprintf(os.Stderr, "rollcalld: %v\n", err)
		if _, ok := errors.AsType[runtimeError](err); ok {
			os.Exit(exitFailed)
		}
		os.Exit(exitUsage)
	}
}

// runtimeError wraps an error that is not caused by the command line or the configuration. It leads to exitFailed.
type runtimeError struct{ error }

func (e runtimeError) Unwrap() error { return e.error }

// command returns a command that leaves the scheduling of the process unchanged.
func command() *cobra.Command { return commandWith(nil) }

func commandWith(s *scheduler, parts ...part.Part) *cobra.Command {
	var path string
	var check, reserve, showVersion, isPrivate bool
	c := &cobra.Command{
		Use:   "rollcalld",
		Short: "Run the Rollcall membership daemon on this node",
		Long: `Run the Rollcall membership daemon on this node. The daemon loads the BPF programs that answer
heartbeats, agrees with its peers on the view (the list of members), and publishes that view to
local programs.

SIGTERM and SIGINT stop the daemon. The kernel keeps answering heartbeats, so the node stays in
the cluster; use "rollcall leave" to take it out. SIGHUP reloads the key file.

As a systemd service (if NOTIFY_SOCKET is set), the daemon does not exit when something prevents
it from starting. It waits until the problem is fixed, and "systemctl status rollcalld" and
"rollcall status" show the reason.

Exit codes: 0 after a graceful stop, 1 after a failure, and 2 if the configuration or the command
line is invalid.`,
		Example:       "  rollcalld --check\n  rollcalld --config ./rollcall.toml --node cn001",
		Args:          cobra.NoArgs,
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	c.Flags().SortFlags = false
	c.Flags().StringVar(&path, "config", config.DefaultPath,
		"configuration `FILE`; its top-level keys are also flags, but those in [[group]] and [virtual] are not")
	c.Flags().BoolVar(&check, "check", false, "check the configuration, print a summary and exit")
	c.Flags().BoolVar(&reserve, "reserve-ports", false, "let systemd reserve the configured ports for root, and exit; used by rollcall-ports.service")
	c.Flags().BoolVar(&isPrivate, "private", false, "run as the daemon of one job; used by rollcall run --private")
	values := map[string]*string{}
	for _, k := range config.Keys {
		values[k.Name] = c.Flags().String(flagName(k.Name), k.Default(), k.Usage)
	}
	// Cobra's own version flag needs a template for this format. With text/template, the linker must keep every
	// exported method, which costs megabytes of locked memory.
	c.InitDefaultHelpFlag()
	c.Flags().BoolVarP(&showVersion, "version", "v", false, "version for rollcalld")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if showVersion {
			_, err := fmt.Fprintln(c.OutOrStdout(), "rollcalld", version.String())
			return err
		}
		if reserve {
			return reservePorts(path, c.ErrOrStderr())
		}
		set := map[string]string{}
		for key, value := range values {
			if c.Flags().Changed(flagName(key)) {
				set[key] = *value
			}
		}
		args := arguments{config: path, flags: set, isPrivate: isPrivate, parts: parts}
		if !check {
			args.scheduler = s
			return args.serve(c.Context())
		}
		p, _, err := args.loadPlan()
		if err == nil {
			fmt.Fprintln(c.OutOrStdout(), p)
		}
		return err
	}
	return c
}

// serve waits until the daemon can start, and then runs it until ctx ends.
func (a *arguments) serve(ctx context.Context) error {
	a.scheduler.start()
	runtime.UnlockOSThread() // No restart follows, and a locked loop would wake up more slowly.
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	if a.isPrivate { // Slurm sends these signals to all processes of a job, whose programs may still need the view.
		signal.Ignore(syscall.SIGTERM, syscall.SIGINT, syscall.SIGQUIT)
		disk.SkipSyncs() // The key exists only in memory, so no daemon of this cluster runs after a reboot.
	}
	hangups := make(chan os.Signal, 1) // Subscribe early, because an unhandled SIGHUP kills the process.
	signal.Notify(hangups, syscall.SIGHUP)
	defer signal.Stop(hangups)
	p, err := a.awaitPlan(ctx, hangups)
	switch {
	case err != nil && ctx.Err() != nil: // The daemon was stopped before it had started.
		return nil
	case err != nil:
		return err
	}
	p.hangups = hangups
	log, flush := newLog(os.Stderr, p.cfg.LogLevel, p.cfg.Node)
	defer flush.Close()
	if err := run(ctx, p, log); err != nil {
		return runtimeError{err}
	}
	return nil
}

func flagName(key string) string { return strings.ReplaceAll(key, "_", "-") }

// String returns the summary that --check prints.
func (p *plan) String() string {
	c := p.cfg
	var b strings.Builder
	fmt.Fprintf(&b, "%s: good\n%v\n", c.File, c)
	var at []string
	for _, own := range p.control.Self.Rails {
		at = append(at, own.UDP.String())
	}
	fmt.Fprintf(&b, "frames at %s, RPC at %s, API at %s\n", strings.Join(at, ", "), p.control.Self.RPC, c.Socket)
	if c.Founder() {
		fmt.Fprintf(&b, "founder: record of instance %d in %s\n", p.control.Record.Instance, c.StateDir)
	}
	fmt.Fprintf(&b, "founders %v, contacts %v", c.Founders, c.Contacts)
	return b.String()
}
