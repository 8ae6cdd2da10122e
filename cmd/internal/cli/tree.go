package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/view"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

func (a *app) treeCommand() *cobra.Command {
	var down, summary, watch bool
	c := &cobra.Command{
		Use:   "tree",
		Short: "Show the cluster by group, with the nodes that are down",
		Long: `Show the cluster leader (root), the top-level voters (seats), and each group with its leader and
its number of members. Nodes that are down, stale or degraded are listed below their group.
Groups that are full, off, lost or unknown share one line for each state, unless you give -o wide.
The leaders of other groups are omitted if the top level does not answer.

A group is full, degraded (some nodes are down, or a finding blames one) or lost (all nodes are
down). It is partly off or off instead if those nodes all left, were announced or are normally off.
It is unknown if this node has no valid view, or if the group may still be re-formed. The exit code
is 2 without a valid view.`,
		Example: "  rollcall tree\n  rollcall tree --down\n  rollcall tree --summary --watch",
		Args:    command.Exactly(0),
		RunE: func(c *cobra.Command, _ []string) error {
			return a.ShowOrWatch(c.Context(), watch, func(ctx context.Context) error { return a.tree(ctx, down, summary) })
		},
	}
	c.Flags().BoolVar(&down, "down", false, "show only groups with nodes that are down")
	c.Flags().BoolVar(&summary, "summary", false, "show only the summary line for the cluster")
	command.WatchFlag(c, &watch, "refresh the output every second")
	return c
}

func (a *app) tree(ctx context.Context, down, summary bool) error {
	t, err := a.Inquirer().Tree(ctx)
	if err != nil {
		return err
	}
	a.NoteUnansweredGroups(t.UnansweredGroups, func(group uint16) []string { return labelsOf(t, group) })
	switch a.Output {
	case command.OutputJSON:
		err = a.JSON(t)
	case command.OutputNodeset:
		var names []string
		for i := range t.Groups {
			for _, m := range t.Groups[i].Down {
				names = append(names, m.Name)
			}
		}
		err = a.Nodeset(names)
	default:
		lines := []string{treeHeading(t)}
		if !summary {
			lines = append(lines, renderGroups(t, down, a.Output == command.OutputWide)...)
		}
		_, err = fmt.Fprintln(a.Stdout, strings.Join(lines, "\n"))
	}
	if err == nil && !t.Valid {
		err = fmt.Errorf("%w: rollcall status shows what this node is waiting for", command.ErrNoView)
	}
	return err
}

// labelsOf returns the label of a group, or nil if the tree lacks that group.
func labelsOf(t *publish.TreeDocument, group uint16) (labels []string) {
	for i := range t.Groups {
		if b := &t.Groups[i]; b.Group == group {
			labels = append(labels, publish.GroupLabel(b.Name, b.Group))
		}
	}
	return labels
}

// describeBranch returns the word for the state of a group or cluster, given its nodes that are down and those that
// findings blame. Nodes that are down on purpose make it neither degraded nor lost.
func describeBranch(state publish.BranchState, down, faulty []publish.Member) string {
	isMissing := func(m publish.Member) bool { return !m.Off && m.State != view.Left && m.State != view.Planned }
	switch {
	case len(faulty) > 0 && state != publish.Unseen:
		return string(publish.Degraded)
	case len(down) == 0, slices.ContainsFunc(down, isMissing):
	case state == publish.Degraded:
		return "partly off"
	case state == publish.Lost:
		return "off"
	}
	return string(state)
}

func treeHeading(t *publish.TreeDocument) string {
	stale := 0
	var down, faulty []publish.Member
	for i := range t.Groups {
		stale += len(t.Groups[i].Stale)
		down = append(down, t.Groups[i].Down...)
		faulty = append(faulty, t.Groups[i].Faulty...)
	}
	line := fmt.Sprintf("%s: %s  %d/%d nodes", t.Cluster, describeBranch(t.State, down, faulty), t.Here, t.Nodes)
	if stale > 0 {
		line += fmt.Sprintf(", %d stale", stale)
	}
	line += fmt.Sprintf("  epoch %d  root %s", t.Epoch, command.Dash(t.Leader))
	if len(t.Seats) > 0 {
		line += "  seats " + hostlist.Fold(t.Seats)
	}
	return line
}

// treeRow is one line of the tree and the lines below it. It covers one group, or several groups in the same state.
type treeRow struct {
	groups    []*publish.TreeBranch
	labels    []string
	leaders   []string
	here      int
	nodes     int
	unhealthy []publish.Member // unhealthy holds the members that are down or stale.
}

func (r *treeRow) add(b *publish.TreeBranch) {
	r.groups, r.labels = append(r.groups, b), append(r.labels, publish.GroupLabel(b.Name, b.Group))
	r.here, r.nodes, r.unhealthy = r.here+b.Here, r.nodes+b.Nodes, append(append(r.unhealthy, b.Stale...), b.Down...)
	if b.Leader != "" {
		r.leaders = append(r.leaders, b.Leader)
	}
}

func (r *treeRow) line() string {
	first := r.groups[0]
	line := fmt.Sprintf("%s: %s  %d/%d", hostlist.Fold(r.labels), describeBranch(first.State, first.Down, first.Faulty), r.here, r.nodes)
	if len(r.leaders) > 0 {
		line += "  led by " + hostlist.Fold(r.leaders)
	}
	if len(r.groups) == 1 && first.Generation > 1 { // The group was re-formed.
		line += fmt.Sprintf("  generation %d", first.Generation)
	}
	return line
}

// below lists the nodes that are down or stale, by state, and then those that findings blame.
func (r *treeRow) below() (lines []string) {
	for s := range view.States {
		var names []string
		for _, m := range r.unhealthy {
			if m.State == s {
				names = append(names, m.Name)
			}
		}
		if len(names) > 0 {
			lines = append(lines, fmt.Sprintf("%s  %d  %s%s", s, len(names), hostlist.Fold(names), publish.Since(r.unhealthy, s)))
		}
	}
	var faulty []string
	for _, m := range r.groups[0].Faulty { // Such a group has its own row.
		faulty = append(faulty, m.Name)
	}
	if len(faulty) > 0 {
		lines = append(lines, fmt.Sprintf("degraded  %d  %s  see rollcall findings", len(faulty), hostlist.Fold(faulty)))
	}
	return lines
}

// renderGroups renders the groups below the cluster's line. A group that is degraded or has stale nodes gets its own
// row. The other groups share one row for each state, at the position of the first such group, unless all is true.
func renderGroups(t *publish.TreeDocument, onlyDown, all bool) []string {
	var rows []*treeRow
	folded := map[string]*treeRow{}
	for i := range t.Groups {
		b := &t.Groups[i]
		if b.State == publish.Full && onlyDown {
			continue
		}
		alone := all || b.State == publish.Degraded || len(b.Stale) > 0 || len(b.Faulty) > 0
		state := describeBranch(b.State, b.Down, b.Faulty)
		row := folded[state]
		if row == nil || alone {
			row = new(treeRow)
			rows = append(rows, row)
		}
		if !alone {
			folded[state] = row
		}
		row.add(b)
	}
	return drawRows(rows)
}

func drawRows(rows []*treeRow) []string {
	var lines []string
	for i, row := range rows {
		branch, trunk := "├─ ", "│  "
		if i == len(rows)-1 {
			branch, trunk = "└─ ", "   "
		}
		lines = append(lines, branch+row.line())
		down := row.below()
		for j, line := range down {
			leaf := "├─ "
			if j == len(down)-1 {
				leaf = "└─ "
			}
			lines = append(lines, trunk+leaf+line)
		}
	}
	return lines
}
