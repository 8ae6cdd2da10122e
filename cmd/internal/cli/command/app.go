package command

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"time"

	"github.com/spf13/cobra"

	"rollcall/view/publish"
)

// Environment holds the parts of the process that commands use, so that tests can replace them.
type Environment struct {
	Stdin          io.Reader // Stdin is nil if there is no input.
	Stdout, Stderr io.Writer
	Getenv         func(string) string
	Lookup         func(ctx context.Context, host string) ([]netip.Addr, error)
}

// App holds the environment and the global flags of one invocation.
type App struct {
	Environment
	Socket    string
	Output    string
	NoHeader  bool
	Timeout   time.Duration
	Streaming bool // Streaming is true if the command prints updates until it is interrupted.

	exitHandlers map[*cobra.Command]func(error) int // exitHandlers holds the arguments of HandleExit.
}

// defaultTimeout is the time that the daemon has to answer unless --timeout is given.
const defaultTimeout = 5 * time.Second

// restartTimeout is how long a running command waits for the daemon to restart, as it does during an upgrade.
const restartTimeout = time.Minute

// Client returns an API client that tolerates a restart of the daemon.
func (a *App) Client() *publish.Client { return publish.NewClient(a.Socket).Patient(restartTimeout) }

// WithTimeout applies --timeout, or defaultTimeout if that flag is not given.
func (a *App) WithTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if a.Timeout > 0 {
		return context.WithTimeout(ctx, a.Timeout)
	}
	return context.WithTimeout(ctx, defaultTimeout)
}

// WithOptionalTimeout applies --timeout if it is given, and sets no deadline otherwise.
func (a *App) WithOptionalTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if a.Timeout > 0 {
		return context.WithTimeout(ctx, a.Timeout)
	}
	return context.WithCancel(ctx)
}

// Note prints a message to standard error.
func (a *App) Note(format string, args ...any) {
	fmt.Fprintf(a.Stderr, format+"\n", args...)
}

// Interruptible returns the results of f, or the error of ctx if that ends first. The process catches SIGINT and
// SIGTERM, so work that takes no context, such as reading and parsing a file, would otherwise ignore them. f must be
// safe to abandon at any point.
func Interruptible[T any](ctx context.Context, f func() (T, error)) (none T, _ error) {
	var result T
	done := make(chan error, 1)
	go func() {
		var err error
		result, err = f()
		done <- err
	}()
	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
		return none, ctx.Err()
	}
}
