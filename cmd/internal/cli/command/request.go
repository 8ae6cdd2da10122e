package command

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"

	"rollcall/view/publish"
)

// StatusAndView fetches the node's status and its view within one timeout.
func (a *App) StatusAndView(ctx context.Context, daemon *publish.Client) (*publish.StatusDocument, *publish.Document, error) {
	ctx, cancel := a.WithTimeout(ctx)
	defer cancel()
	s, err := daemon.Status(ctx)
	if err != nil {
		return nil, nil, err
	}
	d, err := daemon.View(ctx)
	return s, d, err
}

// RequestTimeout is the default timeout of a command that changes the daemon's state. It exceeds the time for which the
// daemon waits for its peers and its disk, because the daemon's error is more specific.
const RequestTimeout = 30 * time.Second

// SimpleCommand completes c so that it sends a verb without arguments to the daemon and then prints done.
func (a *App) SimpleCommand(verb publish.Verb, c *cobra.Command, done string) *cobra.Command {
	return a.RequestCommand(func() (publish.Order, error) { return publish.Order{Verb: verb}, nil }, c, done)
}

// RequestCommand is like SimpleCommand, but builds the request after the flags are parsed.
func (a *App) RequestCommand(request func() (publish.Order, error), c *cobra.Command, done string) *cobra.Command {
	c.Args = Exactly(0)
	c.RunE = func(c *cobra.Command, _ []string) error {
		o, err := request()
		if err != nil {
			return err
		}
		return a.SendRequest(c.Context(), o, done)
	}
	return c
}

// SendRequest sends a request to the daemon, and prints done once the daemon has accepted it.
func (a *App) SendRequest(ctx context.Context, o publish.Order, done string) error {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(a.Timeout, RequestTimeout))
	defer cancel()
	if err := a.Client().Do(ctx, o); err != nil {
		return err
	}
	a.Note("%s", done)
	return nil
}
