package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/job/loss"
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
		Args:              exactly(2),
		ValidArgsFunction: positional(a.completeNodes(), oneOf(append(stateNames(), stateLost)...)),
		RunE: func(c *cobra.Command, args []string) error {
			nodes, err := expandNonEmpty(args[0])
			if err != nil {
				return err
			}
			if strings.EqualFold(args[1], stateLost) {
				return a.waitLost(c.Context(), nodes, anyNode)
			}
			state, err := parseState(args[1])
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

func (a *app) waitLost(ctx context.Context, nodes []string, anyNode bool) error {
	ctx, cancel := a.withOptionalTimeout(ctx)
	defer cancel()
	var lost []string
	w, err := loss.NewWatch(ctx, a.socket, nodes)
	if err == nil {
		lost, err = w.Wait(ctx, !anyNode)
	}
	switch {
	case w != nil && errors.Is(err, context.DeadlineExceeded):
		others := slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return slices.Contains(lost, node) })
		return fmt.Errorf("wait for lost: %w after %v: %s not lost", publish.ErrTimeout, a.timeout, hostlist.Fold(others))
	case err != nil:
		return fmt.Errorf("wait for lost: %w", err)
	case anyNode:
		_, err = fmt.Fprintln(a.stdout, hostlist.Fold(lost))
	}
	return err
}

// reportLossCommand returns the command that the libraries for Go and C start. It is not meant for users.
func (a *app) reportLossCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "report-loss NODESET",
		Short:   "Report a lost node to the program that has started this command",
		Long:    "Report a lost node to the libraries for Go and C. Scripts use rollcall wait instead.",
		Example: "  rollcall report-loss 'cn[001-064]'",
		Hidden:  true,
		Args:    exactly(1),
		Run: func(_ *cobra.Command, args []string) {
			loss.Report(a.socket, args[0], a.stdin, a.stdout)
		},
	}
}

func (a *app) wait(ctx context.Context, nodes []string, want view.State, anyNode bool) error {
	ctx, cancel := a.withOptionalTimeout(ctx)
	defer cancel()
	isAwaited := func(name string) bool { return slices.Contains(nodes, name) }
	var last *publish.Document
	for d, err := range a.watcherOf(ctx, nodes, want).Watch(ctx) {
		if errors.Is(err, publish.ErrTimeout) && last != nil {
			a.noteUnanswered(last, isAwaited)
			return fmt.Errorf("wait for %s: %w after %v: %s", want, publish.ErrTimeout, a.timeout, describeMismatches(last, nodes, want))
		}
		if err != nil {
			return err
		}
		if last == nil {
			if nodes, err = resolve(nodes, memberNames(d)); err != nil {
				return fmt.Errorf("wait for %s: %w", want, err)
			}
		}
		last = d
		if anyNode {
			if reached := nodesInState(d, nodes, want); d.Valid && len(reached) > 0 {
				a.noteUnanswered(d, isAwaited)
				_, err := fmt.Fprintln(a.stdout, hostlist.Fold(reached))
				return err
			}
		} else if describeMismatches(d, nodes, want) == "" {
			a.noteUnanswered(d, isAwaited)
			return nil
		}
	}
	return nil
}

// watcherOf returns the client with which to wait for a state. It asks the groups only if this node cannot know that
// state, because every node may wait for itself while it boots, and a job may wait for a removal for days.
func (a *app) watcherOf(ctx context.Context, nodes []string, want view.State) *publish.Client {
	if slices.Contains([]view.State{view.Gone, view.Left, view.Planned, view.Absent, view.Unknown}, want) {
		return a.client()
	}
	if len(nodes) > 1 {
		return a.inquirer()
	}
	own, err := a.client().Stats(ctx)
	if err != nil { // Watch reports an unreachable daemon.
		return a.inquirer()
	}
	if _, err := resolve(nodes, []string{own.Node}); err != nil {
		return a.inquirer()
	}
	return a.client()
}

// statesByName returns the state of each node in d. Looking up any other name yields the state unknown. A node that seems
// alive is unknown if its group is silent.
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
