package cli

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/view/publish"
)

func (a *app) groupCommand() *cobra.Command {
	var (
		of    command.Selection
		watch bool
	)
	c := &cobra.Command{
		Use:   "group [NAME]",
		Short: "Show the members of a group in detail",
		Long: `Show the group with the given name or id, by default this node's, as its leader sees it. Each line
is a slot (a member's number in the group). ECHO is the age of the last heartbeat reply, and AGENT
is how long the member's daemon has been silent.`,
		Example:           "  rollcall group\n  rollcall group rack7\n  rollcall group -o wide -s suspect",
		Args:              command.AtMost(1),
		ValidArgsFunction: command.Positional(a.CompleteGroup),
		RunE: func(c *cobra.Command, args []string) error {
			which, err := command.OptionalName(args)
			if err != nil {
				return err
			}
			if err := of.Parse(c); err != nil {
				return err
			}
			return a.ShowOrWatch(c.Context(), watch, func(ctx context.Context) error { return a.group(ctx, which, &of) })
		},
	}
	of.Flags(a.App, c)
	command.WatchFlag(c, &watch, "refresh the output every second")
	return c
}

func (a *app) group(ctx context.Context, which string, of *command.Selection) error {
	g, err := a.Inquirer().Group(ctx, which)
	if err != nil {
		return err
	}
	if err := a.ResolveSelection(ctx, of); err != nil {
		return err
	}
	if g.Unanswered {
		a.Note("%s", command.UnansweredNote(publish.GroupLabel(g.Name, g.Group)))
	}
	var members []publish.GroupEntry
	var names []string
	for _, m := range g.Members {
		if of.Matches(m.Name, m.State) {
			members = append(members, m)
			names = append(names, m.Name)
		}
	}
	switch a.Output {
	case command.OutputJSON:
		g.Members = members
		return a.JSON(g)
	case command.OutputNodeset:
		return a.Nodeset(names)
	}
	if !a.NoHeader {
		fmt.Fprintf(a.Stdout, "cluster %s, instance %d, level %d, group %d%s: %s\n",
			g.Cluster, g.Instance, g.Level, g.Group, inBrackets(g.Name), groupHeading(g))
	}
	if g.Role == publish.RoleOther && g.Committed == 0 {
		return nil
	}
	header := []string{"SLOT", "NAME", "STATE", "MISSED", "ECHO", "AGENT", "RTT", "ACCEPTED", "COMMITTED"}
	if a.Output == command.OutputWide {
		header = append(header, "INCARNATION", "ADDRESSES")
	}
	header = append(header, "SINCE") // SINCE comes last so that the columns that scripts read keep their positions.
	var rows [][]string
	for i := range members {
		rows = append(rows, a.groupRow(&members[i]))
	}
	return a.Rows(header, rows)
}

func groupHeading(g *publish.GroupDocument) string {
	switch {
	case g.Role != publish.RoleOther:
		return fmt.Sprintf("%s; leader %s, ballot %s, round %d, accepted %d, committed %d, quorum %d",
			g.Role, command.Dash(g.Leader), g.Ballot, g.Round, g.Accepted, g.Committed, g.Quorum)
	case g.Committed == 0:
		return "not in the cluster view; rollcall tree shows its nodes"
	}
	return fmt.Sprintf("%s; leader %s, ballot %s, committed %d, quorum %d", g.Role, command.Dash(g.Leader), g.Ballot, g.Committed, g.Quorum)
}

func (a *app) groupRow(m *publish.GroupEntry) []string {
	row := []string{
		strconv.Itoa(int(m.Slot)), m.Name, m.State.String(), "-", age(m.EchoAgeMS), describeDaemonSilence(m), "-", "-", "-",
	}
	if m.EchoAgeMS >= 0 || m.Missed > 0 {
		row[3] = strconv.Itoa(m.Missed)
	}
	if m.RTTNS != 0 {
		row[6] = time.Duration(m.RTTNS).Round(time.Microsecond).String()
	}
	if m.Committed != 0 || m.Accepted != 0 {
		row[7], row[8] = strconv.FormatUint(m.Accepted, 10), strconv.FormatUint(m.Committed, 10)
	}
	if a.Output == command.OutputWide {
		row = append(row, command.Dash(m.Incarnation), command.Dash(strings.Join(m.Addresses, ",")))
	}
	return append(row, publish.When(m.Since))
}

// describeDaemonSilence formats what a node's kernel last reported about its daemon.
func describeDaemonSilence(m *publish.GroupEntry) string {
	if m.AgentExited {
		return "exited"
	}
	return age(m.AgentAgeMS)
}

// age formats a number of milliseconds. A negative number means that nothing was received.
func age(ms int64) string {
	if ms < 0 {
		return "-"
	}
	return (time.Duration(ms) * time.Millisecond).String()
}

func inBrackets(name string) string {
	if name == "" {
		return ""
	}
	return " (" + name + ")"
}
