package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"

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

-o wide adds the evidence and the next thing to check. -o nodeset lists the degraded nodes.

The exit code is 0 even if there are findings. It is 2 if the list may be out of date, because this
node has no valid view or its daemon has not received the findings recently.`,
		Example: "  rollcall findings\n  rollcall findings -o wide\n  rollcall findings -o nodeset",
		Args:    exactly(0),
		RunE:    func(c *cobra.Command, _ []string) error { return a.showOrWatch(c.Context(), false, a.findings) },
	}
}

func (a *app) findings(ctx context.Context) error {
	d, err := a.client().Findings(ctx)
	if refused := new(publish.APIError); errors.As(err, &refused) && refused.Status == http.StatusNotFound {
		return errors.New("list findings: the running daemon is of release 0.4 or older, which has none; upgrade and restart rollcalld")
	}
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
		titles = append(titles, "EVIDENCE", "NEXT-CHECK")
	}
	var rows [][]string
	for _, f := range d.Findings {
		row := []string{publish.When(f.Since), string(f.Scope), string(f.Code), f.String(), dash(f.Evidence), dash(f.NextCheck)}
		rows = append(rows, row[:len(titles)])
	}
	return a.rows(titles, rows)
}

// summarizeFindings returns one line for each finding.
func summarizeFindings(findings []publish.Finding) (lines [][2]string) {
	for _, f := range findings {
		lines = append(lines, [2]string{f.Label(), fmt.Sprintf("%v, since %s", f, publish.When(f.Since))})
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
