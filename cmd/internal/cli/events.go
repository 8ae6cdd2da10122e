package cli

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/control/protocol"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// eventsFlags selects the events to show.
type eventsFlags struct {
	follow    bool
	since     uint64
	kinds     []string
	selection command.Selection
}

func (a *app) eventsCommand() *cobra.Command {
	var f eventsFlags
	c := &cobra.Command{
		Use:        "events",
		SuggestFor: []string{"log", "history"},
		Short:      "Show the history of view changes and other events",
		Long: `Show the events since this host booted, oldest first. They include view changes, elections, lost
quorums and findings. A view change lists the nodes that joined (+) or were removed (-), the
reason, and the number of rounds that the decision took. A ? marks suspected nodes. With -o json,
each event is one line with all timestamps and evidence.

In a cluster of several groups, G:N in the EPOCH column means view N of group G, which is not an
epoch of the cluster. An epoch of the cluster says which groups changed, and which nodes joined or
left the top level.

The reason, evidence and timing of a change are fetched from the leader that decided it. With
--watch, epochs are shown immediately, with only the details that this node has.`,
		Example: `  rollcall events
  rollcall events --kind installed -o wide
  rollcall events --watch -o json | jq --unbuffered -c '[.to, .removed, .rounds_used]'`,
		Args:    command.Exactly(0),
		PreRunE: a.NoNodeset,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := f.parse(c); err != nil {
				return err
			}
			return a.events(c.Context(), &f)
		},
	}
	command.WatchFlag(c, &f.follow, "keep running and show new events as they happen")
	c.Flags().Uint64Var(&f.since, "since", 0, "show only events after event `NUMBER`")
	c.Flags().StringSliceVar(&f.kinds, "kind", nil, "show only events of these `KINDS`, such as installed,elected")
	f.selection.NodesFlag(a.App, c, "show only events about the nodes in `NODESET`")
	command.CompleteFlag(c, "kind", command.SomeOf(eventKinds()...))
	return c
}

// parse validates the flags.
func (f *eventsFlags) parse(c *cobra.Command) error {
	all := eventKinds()
	if c.Flags().Changed("kind") && len(f.kinds) == 0 {
		f.kinds = []string{""}
	}
	for _, kind := range f.kinds {
		if !slices.Contains(all, kind) {
			return fmt.Errorf("unknown kind %q; use one of %s", kind, strings.Join(all, ", "))
		}
	}
	return f.selection.Parse(c)
}

func eventKinds() (all []string) {
	for k := protocol.EventInstalled; k < protocol.EventKinds; k++ {
		all = append(all, k.String())
	}
	return append(all, publish.EventDegraded, publish.EventCleared)
}

func (f *eventsFlags) matches(e *publish.EventDocument) bool {
	if f.kinds != nil && !slices.Contains(f.kinds, e.Kind) {
		return false
	}
	return f.selection.Requested == nil || slices.ContainsFunc(nodesOfEvent(e), func(name string) bool { return f.selection.Nodes[name] })
}

// nodesOfEvent returns the nodes that an event is about.
func nodesOfEvent(e *publish.EventDocument) []string {
	return slices.Concat(e.Joined, e.Removed, e.Suspected, e.Nodes)
}

// resolveNodes resolves the selected node names, including nodes that appear only in past events.
func (f *eventsFlags) resolveNodes(ctx context.Context, a *app) error {
	if f.selection.Requested == nil {
		return nil
	}
	ctx, cancel := a.WithTimeout(ctx)
	defer cancel()
	list, err := a.Client().Events(ctx, 0)
	if err != nil {
		return err
	}
	var past []string
	for i := range list {
		past = append(past, nodesOfEvent(&list[i])...)
	}
	return a.ResolveSelection(ctx, &f.selection, past...)
}

func (a *app) events(ctx context.Context, f *eventsFlags) error {
	if err := f.resolveNodes(ctx, a); err != nil {
		return err
	}
	if !f.follow {
		ctx, cancel := a.WithTimeout(ctx)
		defer cancel()
		list, err := a.Client().Events(ctx, f.since)
		if err != nil {
			return err
		}
		list = slices.DeleteFunc(list, func(e publish.EventDocument) bool { return !f.matches(&e) })
		return a.printEvents(list, true)
	}
	ctx, cancel := a.WithOptionalTimeout(ctx)
	defer cancel()
	a.Streaming = true
	first := true
	for e, err := range a.Client().Follow(ctx, f.since) {
		if err != nil {
			return err
		}
		if !f.matches(e) {
			continue
		}
		if err := a.printEvents([]publish.EventDocument{*e}, first); err != nil {
			return err
		}
		first = false
	}
	return nil
}

func (a *app) printEvents(list []publish.EventDocument, header bool) error {
	if a.Output == command.OutputJSON {
		for i := range list {
			if err := a.JSON(list[i]); err != nil {
				return err
			}
		}
		return nil
	}
	var titles []string
	if header {
		titles = []string{"NUMBER", "TIME", "KIND", "EPOCH", "ROUNDS", "LEADER", "CHANGE", "WHY"}
		if a.Output == command.OutputWide {
			titles = append(titles, "BALLOT", "MISSED-VERDICT", "VERDICT-COMMIT", "COMMIT-INSTALL", "EVIDENCE")
		}
	}
	var rows [][]string
	for i := range list {
		rows = append(rows, a.eventRow(&list[i]))
	}
	return a.Rows(titles, rows)
}

// eventTime is the format of an event's timestamp.
const eventTime = "2006-01-02T15:04:05.000Z07:00"

func (a *app) eventRow(e *publish.EventDocument) []string {
	number := "-" // Another daemon has recorded the event.
	if e.Number != 0 {
		number = strconv.FormatUint(e.Number, 10)
	}
	row := []string{
		number, e.At.Format(eventTime), e.Kind,
		formatEpochs(e), "-", command.Dash(e.Leader), describeChange(e), command.Dash(e.Why),
	}
	if e.Level > 0 && e.Kind == protocol.EventRemoved.String() { // The node is still in the cluster's view.
		row[7] = "top-level membership only: " + e.Why
	}
	if e.RoundsUsed > 0 {
		row[4] = strconv.Itoa(e.RoundsUsed)
	}
	if a.Output == command.OutputWide {
		row = append(row, command.Dash(e.Ballot), formatElapsed(e.LastEvidenceNS, e.VerdictNS), formatElapsed(e.VerdictNS, e.CommitNS),
			formatElapsed(e.CommitNS, e.InstallNS), describeEvidence(e))
	}
	return row
}

// formatEpochs formats the view numbers before and after an event. The numbers of a group below the top level are not
// epochs, so they get the group's id as a prefix.
func formatEpochs(e *publish.EventDocument) string {
	of := ""
	if !e.Top {
		of = fmt.Sprintf("%d:", e.Group)
	}
	switch {
	case e.From != 0 && e.To != 0:
		return fmt.Sprintf("%s%d>%d", of, e.From, e.To)
	case e.To != 0:
		return fmt.Sprintf("%s%d", of, e.To)
	case e.From != 0:
		return fmt.Sprintf("%s%d", of, e.From)
	}
	return command.Dash(of)
}

// describeChange lists the nodes that an event concerns, marked + if they joined, - if removed and ? if suspected.
func describeChange(e *publish.EventDocument) string {
	var parts []string
	if len(e.Joined) > 0 {
		parts = append(parts, "+"+hostlist.Fold(e.Joined))
	}
	if len(e.Removed) > 0 {
		parts = append(parts, "-"+hostlist.Fold(e.Removed))
	}
	if len(e.Suspected) > 0 {
		parts = append(parts, "?"+hostlist.Fold(e.Suspected))
	}
	if e.Rail != "" {
		parts = append(parts, e.Rail+":")
	}
	if len(e.Nodes) > 0 {
		parts = append(parts, hostlist.Fold(e.Nodes))
	}
	return command.Dash(strings.Join(parts, " "))
}

// formatElapsed formats the time between two timestamps in nanoseconds. It returns "-" if either is 0, meaning unknown.
func formatElapsed(from, to uint64) string {
	if from == 0 || to == 0 {
		return "-"
	}
	return time.Duration(to - from).Round(time.Microsecond).String()
}

func describeEvidence(e *publish.EventDocument) string {
	if e.Finding != nil {
		return command.Dash(e.Finding.Evidence)
	}
	var parts []string
	for _, v := range e.Evidence {
		parts = append(parts, v.Name+": "+v.Why)
	}
	return command.Dash(strings.Join(parts, "; "))
}
