package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rollcall/tests/lab/cluster"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// runWithin bounds the whole demonstration.
const runWithin = 55 * time.Second

func runCommand() *cobra.Command {
	o := cluster.Options{Tied: true}
	c := &cobra.Command{
		Use:   "run",
		Short: "Show a cluster lose a node and its leader, and get them back",
		Long: `Show a cluster lose a node and its leader, and get them back; with --groups, a member, the leader
of a group, the leader of the cluster and a whole group, one after the other.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if o.Groups > 1 {
				return runGroups(c.Context(), c.OutOrStdout(), o)
			}
			ctx, cancel := context.WithTimeoutCause(c.Context(), runWithin, fmt.Errorf("not within %v", runWithin))
			defer cancel()
			return run(ctx, c.OutOrStdout(), o)
		},
	}
	optionFlags(c.Flags(), &o)
	nameFlag(c.Flags(), &o.Lab, "run")
	return c
}

// demonstrate makes a cluster, shows it, tells a story of it and takes it down again.
func demonstrate(ctx context.Context, out io.Writer, o cluster.Options, tell func(*story) error) (err error) {
	began := time.Now()
	c, d, err := stand(ctx, out, o)
	if err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, c.Down())
		if err == nil {
			fmt.Fprintf(out, "\nAll is gone again; it took %v.\n", time.Since(began).Round(time.Millisecond))
		}
	}()
	if err := publish.Table(out, d); err != nil {
		return err
	}
	w, err := c.Watch(c.Names()...)
	if err != nil {
		return err
	}
	defer w.Stop()
	return tell(&story{cluster: c, watch: w, out: out, first: d, alive: c.Names()})
}

// run is the demonstration with one group; its error says what did not happen.
func run(ctx context.Context, out io.Writer, o cluster.Options) error {
	if o.Nodes < 4 {
		return fmt.Errorf("--nodes %d: at least 4, two of which crash", o.Nodes)
	}
	return demonstrate(ctx, out, o, func(s *story) error {
		leader, member := s.first.Leader, s.alive[len(s.alive)-1]
		if member == leader {
			member = s.alive[len(s.alive)-2]
		}
		if err := s.lose(ctx, member, leader, 1); err != nil {
			return fmt.Errorf("crash of member %s: %w", member, err)
		}
		if err := s.lose(ctx, leader, leader, 2); err != nil {
			return fmt.Errorf("crash of leader %s: %w", leader, err)
		}
		if err := s.rejoin(ctx, member, leader); err != nil {
			return fmt.Errorf("boot of %s and %s: %w", member, leader, err)
		}
		return nil
	})
}

// story is a demonstration under way.
type story struct {
	cluster *cluster.Cluster
	watch   *cluster.Watch
	out     io.Writer
	first   *publish.Document // before anything happened
	alive   []string
}

// lose crashes a node and shows how the others remove it, in the given number of rounds.
func (s *story) lose(ctx context.Context, victim, leader string, rounds int) error {
	frames, err := s.cluster.Record()
	if err != nil {
		return err
	}
	survivors := without(s.alive, victim)
	fault, err := s.cluster.Halt(victim)
	if err != nil {
		return errors.Join(err, frames.Stop())
	}
	r, err := s.watch.Removed(ctx, fault, []string{victim}, survivors)
	if err = errors.Join(err, frames.Stop()); err != nil {
		return err
	}
	if err := s.cluster.Kill(victim); err != nil {
		return err
	}
	s.alive = survivors
	x := frames.Exchange(r.Record.Ballot, r.Record.To)
	role := "a member"
	if victim == leader {
		role = "the leader"
	}
	fmt.Fprintf(s.out, "\nCrash of %s, %s:\n\n", victim, role)
	if err := timeline(s.out, r, x); err != nil {
		return err
	}
	switch {
	case !slices.Equal(r.Record.Removed, []string{victim}):
		return fmt.Errorf("removed %s, and not just %s", strings.Join(r.Record.Removed, ","), victim)
	case r.Record.RoundsUsed != rounds:
		return fmt.Errorf("took %d rounds, not %d", r.Record.RoundsUsed, rounds)
	case x.Rounds != rounds:
		return fmt.Errorf("frames of %d rounds crossed the bridge, not of %d", x.Rounds, rounds)
	}
	_, err = s.watch.Agreed(ctx, s.alive...)
	return err
}

// rejoin boots crashed nodes and shows the view with them.
func (s *story) rejoin(ctx context.Context, names ...string) error {
	began := time.Now()
	if err := s.cluster.Boot(names...); err != nil {
		return err
	}
	s.alive = append(s.alive, names...)
	d, err := s.watch.AllAlive(ctx, s.alive...)
	if err != nil {
		return err
	}
	for _, m := range d.Members {
		if slices.Contains(names, m.Name) && m.Incarnation == incarnation(s.first, m.Name) {
			return fmt.Errorf("%s has its old incarnation %s", m.Name, m.Incarnation)
		}
	}
	fmt.Fprintf(s.out, "\nBack after %v, with new incarnations: %s\n\n",
		time.Since(began).Round(time.Millisecond), strings.Join(names, " and "))
	return publish.Table(s.out, d)
}

// incarnation finds that of a node in a view.
func incarnation(d *publish.Document, name string) string {
	for _, m := range d.Members {
		if m.Name == name {
			return m.Incarnation
		}
	}
	return ""
}

// without are all names but some.
func without(names []string, some ...string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(n string) bool { return slices.Contains(some, n) })
}

// groupsWithin bounds each fault of the demonstration, and the return of who crashed.
const groupsWithin = 60 * time.Second

// runGroups is the demonstration with several groups: a member, a group's leader, the leader of
// the cluster and a whole group crash in turn, and come back. Its error says what did not happen.
func runGroups(ctx context.Context, out io.Writer, o cluster.Options) error {
	if o.Groups < 3 || o.PerGroup < 3 {
		return fmt.Errorf("--groups %d --per-group %d: at least 3 of 3, so that more than half of all that vote stay whoever crashes", o.Groups, o.PerGroup)
	}
	return demonstrate(ctx, out, o, func(s *story) error {
		for _, f := range s.faults() {
			if err := s.suffer(ctx, f); err != nil {
				return fmt.Errorf("crash of %s: %w", f.what, err)
			}
		}
		return nil
	})
}

// faults are those of a cluster of groups.
func (s *story) faults() []fault {
	return []fault{
		{"a member", 1, 1, s.member},
		{"a group's leader", 2, 1, s.groupLeader},
		{"the leader of the cluster", 2, 2, s.root},
		{"a whole group", 0, 1, s.group},
	}
}

// fault is a crash of some nodes of a cluster of groups.
type fault struct {
	what          string
	inGroup, atop int // in how many rounds it is to be decided at most, in the group and at the top
	victims       func(context.Context) ([]string, error)
}

// suffer crashes nodes, shows how the others remove them, and brings them back.
func (s *story) suffer(ctx context.Context, f fault) error {
	ctx, cancel := context.WithTimeoutCause(ctx, groupsWithin, fmt.Errorf("not within %v", groupsWithin))
	defer cancel()
	r, victims, before, err := s.crash(ctx, f)
	if err != nil {
		return err
	}
	survivors := without(s.alive, victims...)
	fmt.Fprintf(s.out, "\nCrash of %s, %s:\n\n", hostlist.Fold(victims), f.what)
	if err := groupsTimeline(s.out, r); err != nil {
		return err
	}
	if _, err := s.watch.Agreed(ctx, survivors...); err != nil {
		return err
	}
	gone := slices.Sorted(slices.Values(r.Epoch.Removed))
	switch {
	case !slices.Equal(gone, victims):
		return fmt.Errorf("removed %s, and not just %s", hostlist.Fold(gone), hostlist.Fold(victims))
	case f.inGroup > 0 && (r.Record.RoundsUsed == 0 || r.Record.RoundsUsed > f.inGroup):
		// the cluster's leader may lead its group, or not: then one round does
		return fmt.Errorf("took %d rounds in the group, not %d", r.Record.RoundsUsed, f.inGroup)
	case r.Epoch.RoundsUsed > f.atop:
		return fmt.Errorf("took %d rounds at the top, not %d", r.Epoch.RoundsUsed, f.atop)
	}
	_, err = s.comeBack(ctx, before, victims)
	return err
}

// crash does what the fault is, and waits until the others have removed the victims. It tells what they had before.
func (s *story) crash(ctx context.Context, f fault) (r *cluster.Removal, victims []string, before *publish.Document, err error) {
	if err = s.cluster.WaitForSeats(ctx); err != nil {
		return nil, nil, nil, err
	}
	if victims, err = f.victims(ctx); err != nil {
		return nil, nil, nil, err
	}
	if before, err = s.watch.Agreed(ctx, s.alive...); err != nil {
		return nil, nil, nil, err
	}
	r, err = timeCrash(ctx, s.cluster, s.watch, victims, without(s.alive, victims...))
	return r, victims, before, err
}

// comeBack boots crashed nodes, waits until all see each other alive again, and tells after how long they agreed.
func (s *story) comeBack(ctx context.Context, before *publish.Document, names []string) (time.Duration, error) {
	_, took, err := back(ctx, s.cluster, s.watch, names...)
	if err != nil {
		return 0, err
	}
	d, err := s.watch.AllAlive(ctx, s.alive...)
	if err != nil {
		return 0, err
	}
	for _, name := range names {
		if incarnation(d, name) == incarnation(before, name) {
			return 0, fmt.Errorf("%s has its old incarnation", name)
		}
	}
	_, err = fmt.Fprintf(s.out, "  back in epoch %d, with new incarnations, after %v\n", d.Epoch, took.Round(time.Millisecond))
	return took, err
}

// root is the leader of the cluster.
func (s *story) root(ctx context.Context) ([]string, error) {
	d, err := s.watch.Agreed(ctx, s.alive...)
	if err != nil {
		return nil, err
	}
	return []string{d.Leader}, nil
}

// elsewhere gives the names of a group that the cluster's leader is not in, and its leader.
func (s *story) elsewhere(ctx context.Context) (names []string, leader string, err error) {
	root, err := s.root(ctx)
	if err != nil {
		return nil, "", err
	}
	groups := s.cluster.Groups()
	names = groups[len(groups)-1]
	if slices.Contains(names, root[0]) {
		names = groups[len(groups)-2]
	}
	n, err := s.cluster.Node(names[0])
	if err != nil {
		return nil, "", err
	}
	d, err := n.Client().Status(ctx)
	if err != nil {
		return nil, "", err
	}
	return names, d.Leader, nil
}

func (s *story) member(ctx context.Context) ([]string, error) {
	names, leader, err := s.elsewhere(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(names, func(n string) bool { return n != leader })
	return names[i : i+1], nil
}

func (s *story) groupLeader(ctx context.Context) ([]string, error) {
	_, leader, err := s.elsewhere(ctx)
	return []string{leader}, err
}

func (s *story) group(ctx context.Context) ([]string, error) {
	names, _, err := s.elsewhere(ctx)
	return names, err
}
