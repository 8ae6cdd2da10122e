package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/cli/describe"
	"rollcall/view/publish"
)

func (a *app) nodeCommand() *cobra.Command {
	watch := false
	c := &cobra.Command{
		Use:   "node [NODE]",
		Short: "Show the details of one node",
		Long: `Show what this node and a node's group leader know about that node: its identity, addresses,
heartbeat replies, keys and events. The default is this node, for which the output also lists the
host checks, and counts rejected frames and RPCs.`,
		Example:           "  rollcall node\n  rollcall node cn007 -o wide",
		Args:              command.AtMost(1),
		ValidArgsFunction: command.Positional(a.CompleteNode),
		RunE: func(c *cobra.Command, args []string) error {
			name, err := command.OptionalName(args)
			if err != nil {
				return err
			}
			return a.ShowOrWatch(c.Context(), watch, func(ctx context.Context) error { return a.node(ctx, name) })
		},
	}
	command.WatchFlag(c, &watch, "refresh the output every second")
	return c
}

// fetchNode requests a node's details. It also accepts the name in another case or with another domain.
func (a *app) fetchNode(ctx context.Context, name string) (*publish.NodeDocument, error) {
	n, err := a.Inquirer().Node(ctx, name)
	if refused, ok := errors.AsType[*publish.APIError](err); ok && refused.Status == http.StatusNotFound {
		var resolved []string
		if resolved, err = a.ResolveNames(ctx, []string{name}); err == nil {
			n, err = a.Inquirer().Node(ctx, resolved[0])
		}
	}
	if err == nil && n.Unanswered {
		a.Note("%s", command.UnansweredNote("the group of "+n.Name))
	}
	return n, err
}

func (a *app) node(ctx context.Context, name string) error {
	n, err := a.fetchNode(ctx, name)
	if err != nil {
		return err
	}
	switch a.Output {
	case command.OutputJSON:
		return a.JSON(n)
	case command.OutputNodeset:
		_, err := fmt.Fprintln(a.Stdout, n.Name)
		return err
	}
	since := ""
	if !n.Since.IsZero() {
		since = publish.When(n.Since)
	}
	lines := [][2]string{
		{"node", n.Name},
		{"cluster", n.Cluster},
		{"state", n.State.String()},
		{"since", since},
		{"expected", describeAnnouncement(n.Expected)},
		{"expected", describeAnnouncement(n.Outage)},
		{"role", n.Role},
		{"place", fmt.Sprintf("group %d, slot %d", n.Group, n.Slot)},
		{"incarnation", n.Incarnation},
		{"boot", n.Boot},
		{"addresses", strings.Join(n.Addresses, ", ")},
		{"daemon", n.RPC},
		{"answers", describeReplies(n)},
		{"lost rails", strings.Join(n.LostRails, ", ")},
		{"keys", heldKeys(n)},
	}
	lines = append(lines, summarizeFindings(n.Findings)...)
	if a.Output == command.OutputWide && n.Wire[0] != 0 {
		lines = append(lines, [2]string{"wire", fmt.Sprintf("%d to %d", n.Wire[0], n.Wire[1])},
			[2]string{"accepted", strconv.FormatUint(n.Accepted, 10)}, [2]string{"committed", strconv.FormatUint(n.Committed, 10)})
	}
	if own := n.Own; own != nil {
		lines = append(lines,
			[2]string{"awaiting", own.Awaiting},
			[2]string{"view", describeView(own)},
			[2]string{"rounds", describeTiming(own)},
			[2]string{"frames", describe.DataPlane(own)})
		lines = slices.Concat(lines, a.explainUnknownFindings(ctx, own), describeChecks(own))
	}
	if n.Denied != nil {
		lines = append(lines, [2]string{"refused", describeRejections(n.Denied)})
	}
	if err := a.Pairs(lines); err != nil || len(n.Events) == 0 {
		return err
	}
	fmt.Fprintln(a.Stdout)
	return a.printEvents(n.Events, true)
}

// describeAnnouncement describes an announcement, or returns "" if there is none.
func describeAnnouncement(e *publish.Expected) string {
	if e == nil {
		return ""
	}
	what := "down"
	if e.Outage {
		what = "network outage"
	}
	return fmt.Sprintf("%s until %s: %s (%s)", what, describeEnd(e), e.Why, e.By)
}

// heldKeys lists the keys of a node. For this node, it also marks the signing key.
func heldKeys(n *publish.NodeDocument) string {
	if n.Own != nil {
		return describeKeys(n.Own)
	}
	return strings.Join(n.Keys, ", ")
}

// describeRejections formats the counts of rejected frames, by reason, and of rejected RPCs.
func describeRejections(d *publish.Denied) string {
	var counts []string
	for _, reason := range slices.Sorted(maps.Keys(d.Frames)) {
		counts = append(counts, fmt.Sprintf("%s %d", reason, d.Frames[reason]))
	}
	if d.Calls > 0 {
		counts = append(counts, fmt.Sprintf("calls %d", d.Calls))
	}
	return strings.Join(counts, ", ")
}

// describeReplies describes a node's last heartbeat reply. It returns "" if this node has received none.
func describeReplies(n *publish.NodeDocument) string {
	if n.EchoAgeMS < 0 {
		return ""
	}
	text := fmt.Sprintf("%s ago, %d missed since", age(n.EchoAgeMS), n.Missed)
	if n.Relayed {
		text += ", through another member"
	}
	if n.RTTNS != 0 {
		text += ", round trip " + time.Duration(n.RTTNS).Round(time.Microsecond).String()
	}
	if n.AgentExited {
		return text + ", daemon exited"
	}
	return text + ", daemon silent for " + age(n.AgentAgeMS)
}
