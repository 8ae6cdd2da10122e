package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// The values of --output.
const (
	outputTable   = "table"
	outputWide    = "wide"
	outputJSON    = "json"
	outputNodeset = "nodeset"
)

var outputs = []string{outputTable, outputWide, outputJSON, outputNodeset}

// checkGlobalFlags validates the global flags before any command runs.
func (a *app) checkGlobalFlags() error {
	if !slices.Contains(outputs, a.output) {
		return fmt.Errorf("unknown output format %q; use one of %s", a.output, strings.Join(outputs, ", "))
	}
	return nil
}

// setTimeout parses --timeout. A number without a unit means seconds, as it does for ping and curl.
func (a *app) setTimeout(s string) error {
	d, err := time.ParseDuration(s)
	if err != nil {
		d, err = time.ParseDuration(s + "s")
	}
	if err != nil || d < 0 {
		return errors.New("give a positive duration such as 30s")
	}
	a.timeout = d
	return nil
}

// noNodeset rejects -o nodeset for a command that lists no nodes.
func (a *app) noNodeset(c *cobra.Command, _ []string) error {
	if a.output == outputNodeset {
		return fmt.Errorf("%s does not support -o nodeset; use table, wide or json", c.Name())
	}
	return nil
}

// json writes a document on one line, as the API sends it.
func (a *app) json(v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("write json: %w", err)
	}
	_, err = a.stdout.Write(append(b, '\n'))
	return err
}

// nodeset prints the names as one hostlist. For an empty set it prints nothing, so that scripts can count lines. A
// streaming command prints an empty line instead, to show that the set became empty.
func (a *app) nodeset(names []string) error {
	if len(names) == 0 && !a.streaming {
		return nil
	}
	_, err := fmt.Fprintln(a.stdout, hostlist.Fold(names))
	return err
}

// pairs prints aligned "key value" lines, and omits those with an empty value.
func (a *app) pairs(lines [][2]string) error {
	var rows [][]string
	for _, l := range lines {
		if l[1] != "" {
			rows = append(rows, l[:])
		}
	}
	return a.rows(nil, rows)
}

// rows writes aligned columns under a header.
func (a *app) rows(header []string, rows [][]string) error {
	var b bytes.Buffer
	w := tabwriter.NewWriter(&b, 0, 8, 2, ' ', 0)
	if header != nil && !a.noHeader {
		fmt.Fprintln(w, strings.Join(header, "\t"))
	}
	for _, r := range rows {
		fmt.Fprintln(w, strings.Join(r, "\t"))
	}
	w.Flush()
	for line := range strings.Lines(b.String()) {
		if _, err := fmt.Fprintln(a.stdout, strings.TrimRight(line, " \n")); err != nil {
			return err
		}
	}
	return nil
}

// refreshInterval is the polling interval of --watch for data that has no change notifications.
const refreshInterval = time.Second

// showOrWatch calls show once or, with --watch, every second until the context ends.
func (a *app) showOrWatch(ctx context.Context, watch bool, show func(context.Context) error) error {
	if !watch {
		ctx, cancel := a.withTimeout(ctx)
		defer cancel()
		return show(ctx)
	}
	ctx, cancel := a.withOptionalTimeout(ctx)
	defer cancel()
	a.streaming = true
	tick := time.NewTicker(refreshInterval)
	defer tick.Stop()
	var answered lastAnswer
	explainPause := sync.OnceFunc(func() { a.note("the daemon throttles this user's requests, so the output is refreshed less often") })
	for {
		err := show(ctx)
		if !answered.shouldPoll(err) {
			return err
		}
		if isThrottled(err) {
			explainPause()
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
		if a.output != outputJSON && err == nil {
			fmt.Fprintln(a.stdout)
		}
	}
}

// lastAnswer is the time at which a polled daemon last answered.
type lastAnswer time.Time

// shouldPoll records the result of a request and reports whether to poll again. It tolerates an unreachable daemon for
// restartTimeout, because the daemon may be restarting. It tolerates throttling for any time.
func (r *lastAnswer) shouldPoll(err error) bool {
	if err == nil || isThrottled(err) {
		*r = lastAnswer(time.Now())
		return true
	}
	return errors.Is(err, publish.ErrUnreachable) && time.Since(time.Time(*r)) < restartTimeout
}

// isThrottled reports whether the daemon has refused a request because a limit was reached.
func isThrottled(err error) bool {
	var refused *publish.APIError
	return errors.As(err, &refused) && refused.Status == http.StatusServiceUnavailable
}

func watchFlag(c *cobra.Command, watch *bool, how string) {
	c.Flags().BoolVar(watch, "watch", false, how)
}
