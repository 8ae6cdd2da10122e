package command

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"rollcall/view/publish"
)

// RefreshInterval is the polling interval of --watch for data that has no change notifications.
const RefreshInterval = time.Second

// ShowOrWatch calls show once or, with --watch, every second until the context ends.
func (a *App) ShowOrWatch(ctx context.Context, watch bool, show func(context.Context) error) error {
	if !watch {
		ctx, cancel := a.WithTimeout(ctx)
		defer cancel()
		return show(ctx)
	}
	ctx, cancel := a.WithOptionalTimeout(ctx)
	defer cancel()
	a.Streaming = true
	tick := time.NewTicker(RefreshInterval)
	defer tick.Stop()
	var answered LastAnswer
	explainPause := sync.OnceFunc(func() { a.Note("the daemon throttles this user's requests, so the output is refreshed less often") })
	for {
		err := show(ctx)
		if !answered.ShouldPoll(err) {
			return err
		}
		if IsThrottled(err) {
			explainPause()
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
		if a.Output != OutputJSON && err == nil {
			fmt.Fprintln(a.Stdout)
		}
	}
}

// LastAnswer is the time at which a polled daemon last answered.
type LastAnswer time.Time

// ShouldPoll records the result of a request and reports whether to poll again. It tolerates an unreachable daemon for
// restartTimeout, because the daemon may be restarting. It tolerates throttling for any time.
func (r *LastAnswer) ShouldPoll(err error) bool {
	if err == nil || IsThrottled(err) {
		*r = LastAnswer(time.Now())
		return true
	}
	return errors.Is(err, publish.ErrUnreachable) && time.Since(time.Time(*r)) < restartTimeout
}

// IsThrottled reports whether the daemon has refused a request because a limit was reached.
func IsThrottled(err error) bool {
	refused, ok := errors.AsType[*publish.APIError](err)
	return ok && refused.Status == http.StatusServiceUnavailable
}

// WatchFlag adds --watch to a command, with how as its help.
func WatchFlag(c *cobra.Command, watch *bool, how string) {
	c.Flags().BoolVar(watch, "watch", false, how)
}
