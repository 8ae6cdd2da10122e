package cli

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rollcall/control"
	"rollcall/view"
	"rollcall/view/publish"
)

func (a *app) whyCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "why NODE",
		Short: "Tell why a node is gone, or what trouble it had last",
		Long: `Tell how a node fares and what its last trouble was: which rounds it missed, on which rail,
through whom else it was asked, who decided to remove it, and by which view. That is what this
node's daemons saw since its boot, and what the leader of that time recorded, if it still answers.
-o json has the event with all its evidence. Of a virtual machine it tells what vc show does.`,
		Example:           "  rollcall why cn007\n  rollcall why cn007 -o json",
		Args:              exactly(1),
		ValidArgsFunction: inTurn(a.offerNode),
		PreRunE:           a.noNodeset,
		RunE: func(c *cobra.Command, args []string) error {
			if args[0] == "" {
				return errors.New("an empty name: give a node's")
			}
			ctx, cancel := a.soon(c.Context())
			defer cancel()
			n, err := a.askNode(ctx, args[0])
			if err == nil {
				return a.printStory(storyOf(n))
			}
			if d, none := a.client().Virtual(ctx); none == nil {
				if c, m := machineNamed(d, args[0]); m != nil {
					return a.printMachine(c, m)
				}
			}
			return err
		},
	}
}

// story is why a node is in its state, or what its last trouble was.
type story struct {
	Node     string                 `json:"node"`
	State    view.State             `json:"state"`
	Since    time.Time              `json:"since,omitzero"`
	Expected *publish.Expected      `json:"expected,omitempty"`
	Outage   *publish.Expected      `json:"outage,omitempty"`
	Trouble  *publish.EventDocument `json:"trouble"`        // its last; null: none is recorded
	Back     *publish.EventDocument `json:"back,omitempty"` // what ended it

	answers string // that it gave of late
	own     *publish.StatusDocument
}

func storyOf(n *publish.NodeDocument) *story {
	s := &story{Node: n.Name, State: n.State, Since: n.Since, Expected: n.Expected, Outage: n.Outage, own: n.Own}
	if n.Own == nil {
		s.answers = answers(n)
	}
	for i := range n.Events {
		switch e := &n.Events[i]; {
		case slices.Contains(e.Joined, n.Name):
			if s.out() {
				s.Back = e
			}
		case e.Kind == control.EventRailBack.String():
			if s.Trouble != nil && s.Trouble.Rail == e.Rail {
				s.Back = e
			}
		case e.Kind == control.EventReadmitted.String():
		case !s.out(): // else it is about a node that is out already, or the cluster's view after the group's
			s.Trouble, s.Back = e, nil
		}
	}
	return s
}

// out reports whether the node was removed, as far as it is told, and did not come back.
func (s *story) out() bool {
	return s.Trouble != nil && s.Back == nil && slices.Contains(s.Trouble.Removed, s.Node)
}

func (a *app) printStory(s *story) error {
	if a.output == outputJSON {
		return a.json(s)
	}
	state := s.State.String()
	if !s.Since.IsZero() {
		state += " since " + publish.When(s.Since)
	}
	lines := [][2]string{{"node", s.Node}, {"state", state}, {"expected", expected(s.Expected)}, {"expected", expected(s.Outage)}, {"answers", s.answers}}
	if s.own != nil {
		lines = append(lines, [2]string{"awaiting", s.own.Awaiting})
		for _, w := range s.own.Warnings {
			lines = append(lines, [2]string{"warning", w})
		}
	}
	switch e := s.Trouble; {
	case e == nil:
		lines = append(lines, [2]string{"why", s.unseen()})
	case slices.Contains(e.Removed, s.Node):
		lines = append(lines, s.removal(e)...)
	default:
		lines = append(lines, [2]string{"trouble", trouble(e)})
	}
	switch e := s.Back; {
	case e == nil:
	case e.Rail != "":
		lines = append(lines, [2]string{"back", clock(e.At)})
	default:
		lines = append(lines, [2]string{"back", fmt.Sprintf("%s, with %s", clock(e.At), decided(e))})
	}
	return a.pairs(lines)
}

// unseen is what can be said of a node of which no trouble is recorded.
func (s *story) unseen() string {
	switch s.State {
	case view.Alive:
		return "no trouble that this node's daemon knows of"
	case view.Stale:
		return "its kernel answers, and its daemon is silent: look at that daemon"
	case view.Frozen:
		return "it is a virtual machine that is paused: its host answers for it, for five minutes at most"
	case view.Joining, view.Absent:
		return "it was in no view that this node had: rollcall status on it says what it waits for"
	case view.Unknown:
		return "this node cannot tell: rollcall status says what it waits for"
	}
	return "this node's daemon did not see it: ask on a node that was here before"
}

// removal tells of the view without a node, and what its leader went by.
func (s *story) removal(e *publish.EventDocument) [][2]string {
	i := slices.IndexFunc(e.Evidence, func(v publish.Evidence) bool { return v.Name == s.Node })
	if i < 0 {
		return [][2]string{{"removed", clock(e.At)}, {"why", cmp.Or(e.Why, "its leader did not tell why")}, {"view", decided(e)}}
	}
	v := &e.Evidence[i]
	lines := [][2]string{{"removed", clock(e.At)}, {"why", v.Why}}
	if !v.Left && v.Missed > 0 {
		lines = append(lines, [2]string{"missed", missed(v)}, [2]string{"rails", rails(v)})
		if v.Through != "" {
			lines = append(lines, [2]string{"asked", fmt.Sprintf("in round %d also through %s, in vain", v.Round, v.Through)})
		}
	}
	verdict := "by " + dash(e.Leader)
	if after := between(e.LastEvidenceNS, e.VerdictNS); after != "-" {
		verdict += fmt.Sprintf(", %s after the first round that was missed", after)
	}
	return append(lines, [2]string{"verdict", verdict}, [2]string{"view", decided(e)})
}

// missed tells which rounds a node left unanswered.
func missed(v *publish.Evidence) string {
	said := fmt.Sprintf("%d rounds", v.Missed)
	switch since := v.Round - v.Answered; {
	case v.Round == 0: // an earlier version did not record more
	case v.Answered == 0:
		said += ", and it answered none of this leader's"
	case uint64(v.Missed) == since:
		said = fmt.Sprintf("rounds %d to %d", v.Answered+1, v.Round)
	default:
		said += fmt.Sprintf(", and it answered last in %d of %d", v.Answered, v.Round)
	}
	if v.Relayed {
		said += "; the last answer came through another member"
	}
	return said
}

// rails tells for each of several rails when a node answered last by it.
func rails(v *publish.Evidence) string {
	var said []string
	for rail, round := range v.Rails {
		if round != 0 {
			said = append(said, fmt.Sprintf("rail %d answered last in round %d", rail, round))
		}
	}
	return strings.Join(said, ", ")
}

// decided names a view and how it came about.
func decided(e *publish.EventDocument) string {
	view := "epoch " + epochs(e)
	if !e.Top {
		view = fmt.Sprintf("view %d of group %d", e.To, e.Group)
	}
	if e.RoundsUsed > 0 {
		view += fmt.Sprintf(", decided in %d round", e.RoundsUsed)
		if e.RoundsUsed > 1 {
			view += "s"
		}
		if took := between(e.VerdictNS, e.CommitNS); took != "-" {
			view += " and " + took
		}
	}
	if e.Ballot != control.Ballot(0).String() { // of an epoch that others decided it is not known
		view += ", ballot " + e.Ballot
	}
	return view
}

// trouble tells of an event that removed nobody.
func trouble(e *publish.EventDocument) string {
	said := clock(e.At) + ": "
	switch e.Kind {
	case control.EventSuspect.String():
		return said + "it missed rounds"
	case control.EventRailLost.String():
		return said + "heard by other rails only, not by " + e.Rail
	}
	return said + strings.TrimSuffix(e.Kind+": "+e.Why, ": ")
}

// clock shows when an event was.
func clock(at time.Time) string { return at.Format(eventTime) }
