package healthcli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/cli/describe"
	"rollcall/view/publish"
)

// errNoFindings means that the view is valid, but the daemon has no current list of findings.
var errNoFindings = &command.CodedError{Code: command.ExitNoView, Text: "the cluster's findings are unknown"}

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
		Args:    command.Exactly(0),
		RunE:    func(c *cobra.Command, _ []string) error { return a.ShowOrWatch(c.Context(), false, a.findings) },
	}
}

func (a *app) findings(ctx context.Context) error {
	d, err := a.Client().Findings(ctx)
	if err != nil {
		return err
	}
	if d.Omitted > 0 {
		a.Note("%d further faults are not listed; they appear when others have cleared", d.Omitted)
	}
	switch err := a.printFindings(d); {
	case err != nil:
		return err
	case !d.Valid:
		return fmt.Errorf("%w: the findings may be out of date; rollcall status shows why", command.ErrNoView)
	case d.Findings == nil:
		return fmt.Errorf("%w: this daemon has not received them recently; try again in a minute, or ask another node", errNoFindings)
	case d.BlockedBy != "":
		return fmt.Errorf("%w: they travel through %s, which accepts no TCP connections; check that host's firewall", errNoFindings, d.BlockedBy)
	}
	return nil
}

func (a *app) printFindings(d *publish.FindingsDocument) error {
	switch a.Output {
	case command.OutputJSON:
		return a.JSON(d)
	case command.OutputNodeset:
		return a.Nodeset(publish.DegradedNodes(d.Findings))
	}
	titles := []string{"SINCE", "SCOPE", "CODE", "FINDING"}
	if a.Output == command.OutputWide {
		titles = append(titles, "EVIDENCE", "NEXT-CHECK", "ID")
	}
	var rows [][]string
	for _, f := range d.Findings {
		text := f.String()
		if f.Check != "" && f.Evidence != "" && a.Output != command.OutputWide {
			text += ": " + f.Evidence
		}
		text += describe.Acknowledgment(f)
		row := []string{
			publish.When(f.Since), string(f.Scope), string(f.Code), text,
			command.Dash(f.Evidence), command.Dash(f.NextCheck), command.Dash(f.ID),
		}
		rows = append(rows, row[:len(titles)])
	}
	return a.Rows(titles, rows)
}
