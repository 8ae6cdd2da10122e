package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"rollcall/view/publish"
)

// errNoFindings means that the view is valid, but the daemon has no current list of findings.
var errNoFindings = errors.New("the cluster's findings are unknown")

func (a *app) findingsCommand() *cobra.Command {
	return &cobra.Command{
		Use:        "findings",
		SuggestFor: []string{"degraded", "faults"},
		Short:      "List degraded nodes and other faults that remove no node",
		Long: `List the findings of the whole cluster. A finding names a fault that can stop a job although all
nodes stay in the view, such as a lossy link, a cut between two groups or a hung disk. It clears by
itself when the fault ends. A node is degraded while a finding with the scope "node" names it.

-o wide adds the evidence, the next thing to check, and the ID for rollcall expect --finding.
-o nodeset lists the degraded nodes.

The exit code is 0 even if there are findings. It is 2 if the list may be out of date, because this
node has no valid view, its daemon has not received the findings recently, or they travel through a
leader that accepts no TCP connections.`,
		Example: "  rollcall findings\n  rollcall findings -o wide\n  rollcall findings -o nodeset",
		Args:    exactly(0),
		RunE:    func(c *cobra.Command, _ []string) error { return a.showOrWatch(c.Context(), false, a.findings) },
	}
}

func (a *app) findings(ctx context.Context) error {
	d, err := a.client().Findings(ctx)
	if err != nil {
		return err
	}
	if d.Omitted > 0 {
		a.note("%d further faults are not listed; they appear when others have cleared", d.Omitted)
	}
	switch err := a.printFindings(d); {
	case err != nil:
		return err
	case !d.Valid:
		return fmt.Errorf("%w: the findings may be out of date; rollcall status shows why", errNoView)
	case d.Findings == nil:
		return fmt.Errorf("%w: this daemon has not received them recently; try again in a minute, or ask another node", errNoFindings)
	case d.BlockedBy != "":
		return fmt.Errorf("%w: they travel through %s, which accepts no TCP connections; check that host's firewall", errNoFindings, d.BlockedBy)
	}
	return nil
}

func (a *app) printFindings(d *publish.FindingsDocument) error {
	switch a.output {
	case outputJSON:
		return a.json(d)
	case outputNodeset:
		return a.nodeset(publish.DegradedNodes(d.Findings))
	}
	titles := []string{"SINCE", "SCOPE", "CODE", "FINDING"}
	if a.output == outputWide {
		titles = append(titles, "EVIDENCE", "NEXT-CHECK", "ID")
	}
	var rows [][]string
	for _, f := range d.Findings {
		text := f.String()
		if f.Check != "" && f.Evidence != "" && a.output != outputWide {
			text += ": " + f.Evidence
		}
		text += describeAcknowledgment(f)
		row := []string{publish.When(f.Since), string(f.Scope), string(f.Code), text, dash(f.Evidence), dash(f.NextCheck), dash(f.ID)}
		rows = append(rows, row[:len(titles)])
	}
	return a.rows(titles, rows)
}

// describeAcknowledgment returns the text that follows an acknowledged finding, or "" for any other finding.
func describeAcknowledgment(f publish.Finding) string {
	if f.Acknowledged == nil {
		return ""
	}
	return fmt.Sprintf(" (acknowledged until %s: %s)", publish.When(f.Acknowledged.Until), f.Acknowledged.Why)
}

// findingsUnknown describes a daemon that has a valid view but no current list of findings.
const findingsUnknown = "the cluster's findings are unknown here; if that lasts, check TCP between this node and its leader"

// findingsPending replaces findingsUnknown while the first list may still arrive.
const findingsPending = "the cluster's findings are not known yet, which is normal in a node's first minute"

// explainUnknownFindings returns a line if a node with a valid view has no findings. The line gives advice only if they
// should have arrived since the node started and joined.
func (a *app) explainUnknownFindings(ctx context.Context, s *publish.StatusDocument) [][2]string {
	if !s.FindingsUnknown || !s.Valid {
		return nil
	}
	isNew := time.Since(s.Started) <= findingsWait
	if !isNew {
		self, err := a.client().Node(ctx, "")
		isNew = err == nil && time.Since(self.Since) <= findingsWait
	}
	if isNew {
		return [][2]string{{"finding", findingsPending}}
	}
	return [][2]string{{"finding", findingsUnknown}}
}

// describeCheck describes the last result of a host check, optionally with its time.
func describeCheck(r publish.CheckResult, withTime bool) string {
	text := r.Name + ": " + r.Result
	if withTime && !r.At.IsZero() {
		text += " at " + publish.When(r.At)
	}
	if r.Message != "" {
		text += ": " + r.Message
	}
	return text
}

// describeChecks returns one line for each host check of this node.
func describeChecks(s *publish.StatusDocument) (lines [][2]string) {
	for _, r := range s.Checks {
		lines = append(lines, [2]string{"check", describeCheck(r, true)})
	}
	return lines
}

// summarizeFindings returns one line for each finding.
func summarizeFindings(findings []publish.Finding) (lines [][2]string) {
	for _, f := range findings {
		lines = append(lines, [2]string{f.Label(), fmt.Sprintf("%v, since %s%s", f, publish.When(f.Since), describeAcknowledgment(f))})
	}
	return lines
}

// explainFindings returns the lines of summarizeFindings, each followed by its evidence and the next thing to check.
func explainFindings(findings []publish.Finding) (lines [][2]string) {
	for i, summary := range summarizeFindings(findings) {
		lines = append(lines, summary, [2]string{"evidence", findings[i].Evidence}, [2]string{"next check", findings[i].NextCheck})
	}
	return lines
}
