package cli

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
	"rollcall/view/publish"
)

func (a *app) whyCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "why NODE",
		Short: "Explain why a node is gone or degraded, or show its last incident",
		Long: `Show a node's state and its last incident: which heartbeat rounds it missed, on which rails, which
other members probed it, which leader removed it, and in which view. The answer combines the events
that this node and the node's group have recorded since they booted.

For each finding about the node, its group or the whole network, the command also shows the
evidence and the next thing to check.

-o json includes the event with all its evidence. For a VM, the output is that of rollcall vc show.`,
		Example:           "  rollcall why cn007\n  rollcall why cn007 -o json",
		Args:              command.Exactly(1),
		ValidArgsFunction: command.Positional(a.CompleteNode),
		PreRunE:           a.NoNodeset,
		RunE: func(c *cobra.Command, args []string) error {
			if args[0] == "" {
				return errors.New("the name is empty; give the name of a node")
			}
			ctx, cancel := a.WithTimeout(c.Context())
			defer cancel()
			n, err := a.fetchNode(ctx, args[0])
			if err == nil {
				return a.printExplanation(explain(n))
			}
			if isVM, err := a.vms.Show(ctx, args[0]); isVM {
				return err
			}
			return err
		},
	}
}

// explanation is the JSON output of `rollcall why`. It says why a node is in its state, or describes its last incident.
type explanation struct {
	Node     string            `json:"node"`
	State    view.State        `json:"state"`
	Since    time.Time         `json:"since,omitzero"`
	Expected *publish.Expected `json:"expected,omitempty"`
	Outage   *publish.Expected `json:"outage,omitempty"`
	// Incident is the last incident, or null if none is recorded.
	Incident *publish.EventDocument `json:"trouble"`
	Recovery *publish.EventDocument `json:"back,omitempty"` // Recovery is the event that ended the incident.

	Findings []publish.Finding      `json:"findings,omitempty"`
	Cleared  *publish.EventDocument `json:"cleared,omitempty"` // Cleared is the event of the last finding that cleared.

	// Exclusion is the event that put the node in quarantine or on probation, while it is in that state.
	Exclusion *publish.EventDocument `json:"exclusion,omitempty"`
	// Unanswered is true if the node's group did not answer, so that State may lack what only that group knows.
	Unanswered bool `json:"unanswered,omitempty"`

	answers string // answers describes the node's last heartbeat reply.
	own     *publish.StatusDocument
}

func explain(n *publish.NodeDocument) *explanation {
	x := &explanation{Node: n.Name, State: n.State, Since: n.Since, Expected: n.Expected, Outage: n.Outage, own: n.Own}
	x.Findings, x.Cleared, x.Unanswered = n.Findings, n.Cleared, n.Unanswered
	if n.Own == nil {
		x.answers = describeReplies(n)
	}
	for i := range n.Events {
		switch e := &n.Events[i]; {
		case slices.Contains(e.Joined, n.Name):
			if x.isRemoved() {
				x.Recovery = e
			}
		case e.Kind == protocol.EventRailBack.String():
			if x.Incident != nil && x.Incident.Rail == e.Rail {
				x.Recovery = e
			}
		case e.Kind == protocol.EventReadmitted.String():
		case e.Kind == protocol.EventQuarantined.String() && n.State == view.Quarantined,
			e.Kind == protocol.EventProbation.String() && n.State == view.Probation:
			x.Exclusion = e
		// Later events about a removed node add nothing. They include the cluster's view that follows the group's.
		case !x.isRemoved():
			x.Incident, x.Recovery = e, nil
		}
	}
	return x
}

// isRemoved reports whether the recorded events show that the node was removed and has not rejoined.
func (x *explanation) isRemoved() bool {
	return x.Incident != nil && x.Recovery == nil && slices.Contains(x.Incident.Removed, x.Node)
}

func (a *app) printExplanation(x *explanation) error {
	if a.Output == command.OutputJSON {
		return a.JSON(x)
	}
	state := x.State.String()
	if !x.Since.IsZero() {
		state += " since " + publish.When(x.Since)
	}
	lines := [][2]string{
		{"node", x.Node}, {"state", state}, {"expected", describeAnnouncement(x.Expected)},
		{"expected", describeAnnouncement(x.Outage)}, {"answers", x.answers},
	}
	if x.own != nil {
		lines = append(lines, [2]string{"awaiting", x.own.Awaiting})
		for _, w := range x.own.Warnings {
			lines = append(lines, [2]string{"warning", w})
		}
	}
	lines = append(lines, explainFindings(x.Findings)...)
	if e := x.Cleared; e != nil {
		lines = append(lines, [2]string{"cleared", formatEventTime(e.At) + ": " + e.Why})
	}
	lines = append(lines, [2]string{"cause", x.causeOfState()})
	switch e := x.Incident; {
	case e == nil && x.causeOfState() != "":
	case e == nil && x.State == view.Alive && (len(x.Findings) > 0 || x.Cleared != nil):
	case e == nil:
		lines = append(lines, [2]string{"why", x.reasonWithoutIncident()})
	case slices.Contains(e.Removed, x.Node):
		lines = append(lines, x.describeRemoval(e)...)
	default:
		lines = append(lines, [2]string{"incident", describeIncident(e)})
	}
	switch e := x.Recovery; {
	case e == nil:
	case e.Rail != "":
		lines = append(lines, [2]string{"back", formatEventTime(e.At)})
	default:
		lines = append(lines, [2]string{"back", fmt.Sprintf("%s, with %s", formatEventTime(e.At), describeDecision(e))})
	}
	return a.Pairs(lines)
}

// causeOfState explains a state that no removal accounts for, whatever the last incident was. It returns "" for any
// other state.
func (x *explanation) causeOfState() string {
	switch {
	case x.State == view.Stale:
		return "its kernel answers, but its daemon is silent; check rollcalld on that node"
	case x.State == view.Frozen:
		return "it is a paused VM; its host answers for it for up to five minutes"
	case x.Exclusion != nil:
		return x.Exclusion.Why
	case x.State == view.Quarantined:
		return "it was removed too often; `rollcall readmit " + x.Node + "` ends the quarantine early"
	case x.State == view.Probation:
		return "it asks to rejoin, and its leader is testing its link"
	}
	return ""
}

// reasonWithoutIncident explains the state of a node for which no incident is recorded.
func (x *explanation) reasonWithoutIncident() string {
	switch x.State {
	case view.Alive:
		if x.Unanswered {
			return "this node has recorded no incident, but only the node's group knows whether its daemon runs"
		}
		return "no incident is recorded"
	case view.Joining, view.Absent:
		return "this node has never seen it in a view; run rollcall status there to see what it is waiting for"
	case view.Unknown:
		return "unknown on this node; run rollcall status to see what this node is waiting for"
	}
	return "this node's daemon did not see the change; run this command on a node that has been a member for longer"
}

// describeRemoval describes the view change that removed the node, and the leader's evidence.
func (x *explanation) describeRemoval(e *publish.EventDocument) [][2]string {
	i := slices.IndexFunc(e.Evidence, func(v publish.Evidence) bool { return v.Name == x.Node })
	if i < 0 {
		return [][2]string{{"removed", formatEventTime(e.At)}, {"why", cmp.Or(e.Why, "its leader reported no reason")}, {"view", describeDecision(e)}}
	}
	v := &e.Evidence[i]
	lines := [][2]string{{"removed", formatEventTime(e.At)}, {"why", v.Why}}
	if !v.Left && v.Missed > 0 {
		lines = append(lines, [2]string{"missed", describeMissedRounds(v)}, [2]string{"rails", describeLastRoundByRail(v)})
		if v.Through != "" {
			lines = append(lines, [2]string{"asked", fmt.Sprintf("in round %d also through %s, without a reply", v.Round, v.Through)})
		}
	}
	verdict := "by " + command.Dash(cmp.Or(v.Leader, e.Leader))
	if after := formatElapsed(e.LastEvidenceNS, e.VerdictNS); after != "-" && v.Leader == "" { // The times of an epoch are the root's.
		verdict += fmt.Sprintf(", %s after the first missed round", after)
	}
	return append(lines, [2]string{"verdict", verdict}, [2]string{"view", describeDecision(e)})
}

// describeMissedRounds describes the rounds that a node did not answer.
func describeMissedRounds(v *publish.Evidence) string {
	text := fmt.Sprintf("%d rounds", v.Missed)
	switch since := v.Round - v.Answered; {
	case v.Round == 0: // The leader recorded only the count.
	case v.Answered == 0:
		text += ", and it never answered this leader"
	case uint64(v.Missed) == since:
		text = fmt.Sprintf("rounds %d to %d", v.Answered+1, v.Round)
	default:
		text += fmt.Sprintf(", and it last answered in round %d of %d", v.Answered, v.Round)
	}
	if v.Relayed {
		text += "; the last answer came through another member"
	}
	return text
}

// describeLastRoundByRail lists the last round that the node answered on each rail.
func describeLastRoundByRail(v *publish.Evidence) string {
	var text []string
	for rail, round := range v.Rails {
		if round != 0 {
			text = append(text, fmt.Sprintf("rail %d last answered in round %d", rail, round))
		}
	}
	return strings.Join(text, ", ")
}

// describeDecision names a view and describes how it was decided.
func describeDecision(e *publish.EventDocument) string {
	view := "epoch " + formatEpochs(e)
	if !e.Top {
		view = fmt.Sprintf("view %d of group %d", e.To, e.Group)
	}
	if e.RoundsUsed > 0 {
		view += fmt.Sprintf(", decided in %d round", e.RoundsUsed)
		if e.RoundsUsed > 1 {
			view += "s"
		}
		if took := formatElapsed(e.VerdictNS, e.CommitNS); took != "-" {
			view += " and " + took
		}
	}
	if e.Ballot != rules.Ballot(0).String() { // The ballot is unknown if other nodes decided the epoch.
		view += ", ballot " + e.Ballot
	}
	return view
}

// describeIncident describes an event that removed no node.
func describeIncident(e *publish.EventDocument) string {
	text := formatEventTime(e.At) + ": "
	switch e.Kind {
	case protocol.EventSuspect.String():
		return text + "it missed rounds"
	case protocol.EventRailLost.String():
		return text + "it answered on other rails, but not on " + e.Rail
	}
	return text + strings.TrimSuffix(e.Kind+": "+e.Why, ": ")
}

// formatEventTime formats the time of an event.
func formatEventTime(at time.Time) string { return at.Format(eventTime) }
