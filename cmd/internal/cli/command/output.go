package command

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"rollcall/view/hostlist"
)

// The values of --output.
const (
	OutputTable   = "table"
	OutputWide    = "wide"
	OutputJSON    = "json"
	OutputNodeset = "nodeset"
)

var outputs = []string{OutputTable, OutputWide, OutputJSON, OutputNodeset}

// checkGlobalFlags validates the global flags before any command runs.
func (a *App) checkGlobalFlags() error {
	if !slices.Contains(outputs, a.Output) {
		return fmt.Errorf("unknown output format %q; use one of %s", a.Output, strings.Join(outputs, ", "))
	}
	return nil
}

// setTimeout parses --timeout. A number without a unit means seconds, as it does for ping and curl.
func (a *App) setTimeout(s string) error {
	d, err := time.ParseDuration(s)
	if err != nil {
		d, err = time.ParseDuration(s + "s")
	}
	if err != nil || d < 0 {
		return errors.New("give a positive duration such as 30s")
	}
	a.Timeout = d
	return nil
}

// NoNodeset rejects -o nodeset for a command that lists no nodes.
func (a *App) NoNodeset(c *cobra.Command, _ []string) error {
	if a.Output == OutputNodeset {
		return fmt.Errorf("%s does not support -o nodeset; use table, wide or json", c.Name())
	}
	return nil
}

// JSON writes a document on one line, as the API sends it.
func (a *App) JSON(v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("write json: %w", err)
	}
	_, err = a.Stdout.Write(append(b, '\n'))
	return err
}

// Nodeset prints the names as one hostlist. For an empty set it prints nothing, so that scripts can count lines. A
// streaming command prints an empty line instead, to show that the set became empty.
func (a *App) Nodeset(names []string) error {
	if len(names) == 0 && !a.Streaming {
		return nil
	}
	_, err := fmt.Fprintln(a.Stdout, hostlist.Fold(names))
	return err
}

// Pairs prints aligned "key value" lines, and omits those with an empty value.
func (a *App) Pairs(lines [][2]string) error {
	var rows [][]string
	for _, l := range lines {
		if l[1] != "" {
			rows = append(rows, l[:])
		}
	}
	return a.Rows(nil, rows)
}

// Rows writes aligned columns under a header.
func (a *App) Rows(header []string, rows [][]string) error {
	var b bytes.Buffer
	w := tabwriter.NewWriter(&b, 0, 8, 2, ' ', 0)
	if header != nil && !a.NoHeader {
		fmt.Fprintln(w, strings.Join(header, "\t"))
	}
	for _, r := range rows {
		fmt.Fprintln(w, strings.Join(r, "\t"))
	}
	w.Flush()
	for line := range strings.Lines(b.String()) {
		if _, err := fmt.Fprintln(a.Stdout, strings.TrimRight(line, " \n")); err != nil {
			return err
		}
	}
	return nil
}

// listMax limits a list of nodes, in bytes, because Nagios may truncate a line that is longer than 4 KiB.
const listMax = 1024

// TruncateList shortens a list of nodes to listMax bytes.
func TruncateList(list string) string {
	if len(list) > listMax {
		return strings.ToValidUTF8(list[:listMax], "") + "…"
	}
	return list
}

// Dash returns s, or a dash for an empty cell of a table.
func Dash(s string) string { return cmp.Or(s, "-") }
