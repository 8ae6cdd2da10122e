package publish

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"rollcall/view"
	"rollcall/view/hostlist"
)

// Text formats a view for people. The output is a headline followed by a table with one row per state, in which the
// nodes appear as a hostlist. If Wide is set, the table has one row per node instead. Any findings follow the table.
type Text struct {
	Wide bool
	// NoHeader omits the headline, the column names and the findings.
	NoHeader bool
}

// Table writes d in the default format of Text.
func Table(w io.Writer, d *Document) error { return Text{}.Write(w, d) }

// Write formats d and writes it to w with a single call.
func (t Text) Write(w io.Writer, d *Document) error {
	var b bytes.Buffer
	if !t.NoHeader {
		fmt.Fprintln(&b, Headline(d))
	}
	rows := rowsByState(d, !t.NoHeader)
	if t.Wide {
		rows = rowsByNode(d)
	}
	if t.NoHeader {
		rows = rows[1:]
	}
	columns := tabwriter.NewWriter(&b, 0, 8, 2, ' ', 0)
	for _, row := range rows {
		fmt.Fprintln(columns, strings.Join(row, "\t"))
	}
	columns.Flush()
	if !t.NoHeader {
		writeFindings(&b, d)
	}
	if _, err := w.Write(b.Bytes()); err != nil {
		return fmt.Errorf("write the view: %w", err)
	}
	return nil
}

// findingsShown is the number of findings that Text lists.
const findingsShown = 10

func writeFindings(b *bytes.Buffer, d *Document) {
	shown := d.Findings[:min(len(d.Findings), findingsShown)]
	for _, f := range shown {
		fmt.Fprintf(b, "%s: %v, since %s\n", f.Label(), f, When(f.Since))
	}
	if more := len(d.Findings) - len(shown) + d.FindingsOmitted; more > 0 {
		fmt.Fprintf(b, "findings: %d more; run rollcall findings\n", more)
	}
}

// Headline returns one line that identifies the view and says whether it is valid.
func Headline(d *Document) string {
	if d.Instance == 0 {
		return fmt.Sprintf("cluster %s  no view yet", d.Cluster)
	}
	leader, valid := d.Leader, "NOT VALID"
	if leader == "" {
		leader = "none known"
	}
	switch {
	case d.Valid && d.LeaseMS == 0:
		valid = "valid for less than 1ms"
	case d.Valid:
		valid = fmt.Sprintf("valid for %v", time.Duration(d.LeaseMS)*time.Millisecond)
	}
	return fmt.Sprintf("cluster %s  instance %d  epoch %d  hash %s  leader %s  %s%s",
		d.Cluster, d.Instance, d.Epoch, d.Hash, leader, valid, EpochSuffix(d.Epoch))
}

// epochsPerGeneration is the size of the range of epoch numbers that each generation of a cluster uses.
const epochsPerGeneration = 1_000_000_000_000

// EpochSuffix returns the text that ends a line for people if its epoch has jumped. Otherwise it returns "".
func EpochSuffix(epoch uint64) string {
	if epoch <= epochsPerGeneration {
		return ""
	}
	return " (epochs jump to the next trillion at each recovery)"
}

// rowsByState returns one row for each state that has nodes. If since is true, it appends the time of the last change.
// That time is meant for people only, because scripts expect exactly three columns.
func rowsByState(d *Document, since bool) [][]string {
	rows := [][]string{{"STATE", "NNODES", "NODELIST"}}
	for s := range view.States {
		if names := d.Names(s); len(names) > 0 {
			list := hostlist.Fold(names)
			if since {
				list += Since(d.Members, s)
			}
			rows = append(rows, []string{s.String(), fmt.Sprint(len(names)), list})
		}
	}
	return rows
}

// Since returns a suffix for a list of the members in state s, which gives the latest time at which one of them entered
// that state. It returns "" if no such time is known.
func Since(members []Member, s view.State) string {
	latest, n := time.Time{}, 0
	for i := range members {
		if m := &members[i]; m.State == s {
			n++
			if m.Since.After(latest) {
				latest = m.Since
			}
		}
	}
	switch {
	case latest.IsZero():
		return ""
	case n == 1:
		return "  since " + When(latest)
	}
	return "  latest " + When(latest)
}

// When formats t for a table in RFC 3339 format, or as "-" if t is zero.
func When(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.Format(time.RFC3339)
}

func rowsByNode(d *Document) [][]string {
	rows := [][]string{{"NAME", "STATE", "GROUP", "SLOT", "INCARNATION", "SINCE"}}
	members := slices.Clone(d.Members)
	slices.SortStableFunc(members, func(a, b Member) int { return hostlist.Compare(a.Name, b.Name) })
	for _, m := range members {
		incarnation := m.Incarnation
		if incarnation == "" {
			incarnation = "-"
		}
		rows = append(rows, []string{m.Name, m.State.String(), fmt.Sprint(m.Group), fmt.Sprint(m.Slot), incarnation, When(m.Since)})
	}
	return rows
}

// Names returns the names of the nodes that are in any of the given states. Without arguments, it returns the names of
// the members of the view.
func (d *Document) Names(states ...view.State) []string {
	var names []string
	for _, m := range d.Members {
		if slices.Contains(states, m.State) || len(states) == 0 && m.Incarnation != "" {
			names = append(names, m.Name)
		}
	}
	return names
}
