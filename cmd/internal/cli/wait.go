package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/view"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

func (a *app) waitCommand() *cobra.Command {
	anyNode := false
	c := &cobra.Command{
		Use:   "wait NODESET STATE",
		Short: "Wait until nodes reach a state",
		Long: `Wait until a valid view shows every node of the set in the given state. Nodes in quarantine or on
probation also count as gone, but a node that left gracefully does not. An unknown node name is an
immediate error. A node of another group counts as alive only once that group has answered.

The STATE lost is the safe reason to give a node up. As for rollcall run, a node is lost if it has
rebooted, or has been out of the view for the grace period and does not answer. Only the time after
the start of the command counts.

With --any, one node in that state is enough, and standard output lists the nodes that are in it.

If --timeout expires first, the exit code is 4, and standard error lists the nodes that are in
another state.`,
		Example: "  rollcall wait 'cn[001-064]' alive -t 30s\n" +
			"  rollcall wait cn007 gone -t 5s && echo cn007 is out\n" +
			"  lost=$(rollcall wait --any \"$SLURM_JOB_NODELIST\" lost)",
		Args:              command.Exactly(2),
		ValidArgsFunction: command.Positional(a.CompleteNodes(), command.OneOf(append(command.StateNames(), stateLost)...)),
		RunE: func(c *cobra.Command, args []string) error {
			nodes, err := command.ExpandNonEmpty(args[0])
			if err != nil {
				return err
			}
			if strings.EqualFold(args[1], stateLost) {
				return a.jobs.WaitLost(c.Context(), nodes, anyNode)
			}
			state, err := command.ParseState(args[1])
			if err != nil {
				return fmt.Errorf("%w, %s", err, stateLost)
			}
			return a.wait(c.Context(), nodes, state, anyNode)
		},
	}
	c.Flags().BoolVar(&anyNode, "any", false, "wait for at least one node of the set instead of all")
	return c
}

// stateLost is the STATE that stands for the rule of rollcall run.
const stateLost = "lost"

func (a *app) wait(ctx context.Context, nodes []string, want view.State, anyNode bool) error {
	ctx, cancel := a.WithOptionalTimeout(ctx)
	defer cancel()
	isAwaited := func(name string) bool { return slices.Contains(nodes, name) }
	var last *publish.Document
	for d, err := range a.watcherOf(ctx, nodes, want).Watch(ctx) {
		if errors.Is(err, publish.ErrTimeout) && last != nil {
			a.NoteUnanswered(last, isAwaited)
			return fmt.Errorf("wait for %s: %w after %v: %s", want, publish.ErrTimeout, a.Timeout, describeMismatches(last, nodes, want))
		}
		if err != nil {
			return err
		}
		if last == nil {
			if nodes, err = command.Resolve(nodes, command.MemberNames(d)); err != nil {
				return fmt.Errorf("wait for %s: %w", want, err)
			}
		}
		last = d
		if anyNode {
			if reached := nodesInState(d, nodes, want); d.Valid && len(reached) > 0 {
				a.NoteUnanswered(d, isAwaited)
				_, err := fmt.Fprintln(a.Stdout, hostlist.Fold(reached))
				return err
			}
		} else if describeMismatches(d, nodes, want) == "" {
			a.NoteUnanswered(d, isAwaited)
			return nil
		}
	}
	return nil
}

// watcherOf returns the client with which to wait for a state. It asks the groups only if this node cannot know that
// state, because every node may wait for itself while it boots, and a job may wait for a removal for days.
func (a *app) watcherOf(ctx context.Context, nodes []string, want view.State) *publish.Client {
	if slices.Contains([]view.State{view.Gone, view.Left, view.Planned, view.Absent, view.Unknown}, want) {
		return a.Client()
	}
	if len(nodes) > 1 {
		return a.Inquirer()
	}
	own, err := a.Client().Stats(ctx)
	if err != nil { // Watch reports an unreachable daemon.
		return a.Inquirer()
	}
	if _, err := command.Resolve(nodes, []string{own.Node}); err != nil {
		return a.Inquirer()
	}
	return a.Client()
}

// statesByName returns the state of each node in d. Looking up any other name yields the state unknown. A node that
// seems alive is unknown if its group is silent.
func statesByName(d *publish.Document) map[string]view.State {
	isSilent := map[uint16]bool{}
	for _, group := range d.UnansweredGroups {
		isSilent[group] = true
	}
	states := make(map[string]view.State, len(d.Members))
	for _, m := range d.Members {
		if m.State == view.Alive && isSilent[m.Group] {
			m.State = view.Unknown
		}
		states[m.Name] = m.State
	}
	return states
}

// countsAs reports whether a node in the state s satisfies a wait for want.
func countsAs(s, want view.State) bool {
	return s == want || want == view.Gone && s.Removed()
}

// nodesInState returns the nodes that are in the wanted state.
func nodesInState(d *publish.Document, nodes []string, want view.State) []string {
	states := statesByName(d)
	return slices.DeleteFunc(slices.Clone(nodes), func(n string) bool { return !countsAs(states[n], want) })
}

// describeMismatches describes the nodes that are not in the wanted state, with their actual states. It returns "" if
// there is nothing left to wait for.
func describeMismatches(d *publish.Document, nodes []string, want view.State) string {
	states := statesByName(d)
	byActualState := make(map[view.State][]string)
	for _, n := range nodes {
		if s := states[n]; !countsAs(s, want) {
			byActualState[s] = append(byActualState[s], n)
		}
	}
	var parts []string
	for _, s := range slices.Sorted(maps.Keys(byActualState)) {
		parts = append(parts, hostlist.Fold(byActualState[s])+" "+s.String())
	}
	if !d.Valid {
		parts = append(parts, "the view is not valid")
	}
	return strings.Join(parts, ", ")
}
