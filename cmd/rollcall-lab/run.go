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

// runTimeout limits the demo with one group.
const runTimeout = 55 * time.Second

func runCommand() *cobra.Command {
	o := cluster.Options{Tied: true}
	c := &cobra.Command{
		Use:   "run",
		Short: "Demonstrate how a cluster handles the crash of a member and of its leader",
		Long:  "Start a cluster, crash a member and then the leader, and reboot both. For each crash, print a\ntimeline of the node's removal. The lab is removed at the end.\n\n" + "With --groups, crash and reboot a member, a group leader, the cluster leader and a whole group,\none after another.",
		Args:  cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if o.Groups > 1 {
				return runGroups(c.Context(), c.OutOrStdout(), o)
			}
			ctx, cancel := context.WithTimeoutCause(c.Context(), runTimeout, fmt.Errorf("timed out after %v", runTimeout))
			defer cancel()
			return runOneGroup(ctx, c.OutOrStdout(), o)
		},
	}
	optionFlags(c.Flags(), &o)
	nameFlag(c.Flags(), &o.Lab, "run")
	return c
}

// withSession creates a cluster, prints its view, calls steps, and removes the cluster.
func withSession(ctx context.Context, out io.Writer, o cluster.Options, steps func(*session) error) (err error) {
	began := time.Now()
	c, d, err := Launch(ctx, out, o)
	if err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, c.Down())
		if err == nil {
			fmt.Fprintf(out, "\nDone in %v. All lab processes and namespaces have been removed.\n", time.Since(began).Round(time.Millisecond))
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
	return steps(&session{cluster: c, watch: w, out: out, first: d, alive: c.Names()})
}

// runOneGroup crashes a member and then the leader, and reboots both.
func runOneGroup(ctx context.Context, out io.Writer, o cluster.Options) error {
	if o.Nodes < 4 {
		return fmt.Errorf("invalid --nodes %d: the demo crashes two nodes, so it requires at least 4", o.Nodes)
	}
	return withSession(ctx, out, o, func(s *session) error {
		leader, member := s.first.Leader, s.alive[len(s.alive)-1]
		if member == leader {
			member = s.alive[len(s.alive)-2]
		}
		if err := s.crashNode(ctx, member, leader, 1); err != nil {
			return fmt.Errorf("crash of member %s: %w", member, err)
		}
		if err := s.crashNode(ctx, leader, leader, 2); err != nil {
			return fmt.Errorf("crash of leader %s: %w", leader, err)
		}
		if err := s.rejoin(ctx, member, leader); err != nil {
			return fmt.Errorf("boot of %s and %s: %w", member, leader, err)
		}
		return nil
	})
}

// session is the state of a running demo.
type session struct {
	cluster *cluster.Cluster
	watch   *cluster.Watch
	out     io.Writer
	first   *publish.Document // first is the view before any fault.
	alive   []string
}

// crashNode crashes a node and prints the timeline of its removal, which must take the given number of consensus
// rounds.
func (s *session) crashNode(ctx context.Context, victim, leader string, rounds int) error {
	frames, err := s.cluster.Record()
	if err != nil {
		return err
	}
	survivors := Without(s.alive, victim)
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
	fmt.Fprintf(s.out, "\nCrashed %s, %s. Times are measured from the crash:\n\n", victim, role)
	if err := printTimeline(s.out, r, x); err != nil {
		return err
	}
	switch {
	case !slices.Equal(r.Record.Removed, []string{victim}):
		return fmt.Errorf("the cluster removed %s, but should have removed only %s", strings.Join(r.Record.Removed, ","), victim)
	case r.Record.RoundsUsed != rounds:
		return fmt.Errorf("the leader used %d consensus rounds instead of %d", r.Record.RoundsUsed, rounds)
	case x.Rounds != rounds:
		return fmt.Errorf("the capture shows %d consensus rounds instead of %d", x.Rounds, rounds)
	}
	_, err = s.watch.Agreed(ctx, s.alive...)
	return err
}

// rejoin boots crashed nodes and prints the view that includes them again.
func (s *session) rejoin(ctx context.Context, names ...string) error {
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
		if slices.Contains(names, m.Name) && m.Incarnation == Incarnation(s.first, m.Name) {
			return fmt.Errorf("%s still has its old incarnation %s", m.Name, m.Incarnation)
		}
	}
	fmt.Fprintf(s.out, "\nRebooted %[2]s. After %[1]v, all nodes agreed on a view with the new incarnations:\n\n",
		time.Since(began).Round(time.Millisecond), strings.Join(names, " and "))
	return publish.Table(s.out, d)
}

// Incarnation returns a node's incarnation in a view, or "" if the node is not a member.
func Incarnation(d *publish.Document, name string) string {
	for _, m := range d.Members {
		if m.Name == name {
			return m.Incarnation
		}
	}
	return ""
}

// Without returns a copy of names that lacks the excluded names.
func Without(names []string, excluded ...string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(n string) bool { return slices.Contains(excluded, n) })
}

// GroupTimeout is the time to allow for one GroupFault, including the victims' return.
const GroupTimeout = 60 * time.Second

// runGroups crashes and reboots a member, a group leader, the cluster leader and a whole group, one after another.
func runGroups(ctx context.Context, out io.Writer, o cluster.Options) error {
	if o.Groups < 3 || o.PerGroup < 3 {
		return fmt.Errorf("invalid --groups %d --per-group %d: both must be at least 3, so that a majority of voters survives each crash", o.Groups, o.PerGroup)
	}
	return withSession(ctx, out, o, func(s *session) error {
		for _, f := range s.Faults() {
			if err := s.showGroupFault(ctx, f); err != nil {
				return fmt.Errorf("crash of %s: %w", f.Name, err)
			}
		}
		return nil
	})
}

// Faults returns the kinds of crash for a cluster with several groups.
func (s *session) Faults() []GroupFault {
	return []GroupFault{
		{"a member", 1, 1, s.member},
		{"a group leader", 2, 1, s.groupLeader},
		{"the cluster leader", 2, 2, s.root},
		{"a whole group", 0, 1, s.group},
	}
}

// GroupFault is a kind of crash in a cluster with several groups.
type GroupFault struct {
	Name string
	// GroupRounds and TopRounds are the most consensus rounds that the removal may take in the group and at the top
	// level. GroupRounds is 0 if no member of the group survives.
	GroupRounds, TopRounds int
	victims                func(context.Context) ([]string, error)
}

// showGroupFault crashes the fault's victims, prints the timeline of their removal, and reboots them.
func (s *session) showGroupFault(ctx context.Context, f GroupFault) error {
	ctx, cancel := context.WithTimeoutCause(ctx, GroupTimeout, fmt.Errorf("timed out after %v", GroupTimeout))
	defer cancel()
	r, victims, before, err := s.Crash(ctx, f)
	if err != nil {
		return err
	}
	survivors := Without(s.alive, victims...)
	fmt.Fprintf(s.out, "\nCrashed %s, %s. Times are measured from the crash:\n\n", hostlist.Fold(victims), f.Name)
	if err := printGroupsTimeline(s.out, r); err != nil {
		return err
	}
	if _, err := s.watch.Agreed(ctx, survivors...); err != nil {
		return err
	}
	gone := slices.Sorted(slices.Values(r.Epoch.Removed))
	switch {
	case !slices.Equal(gone, victims):
		return fmt.Errorf("the cluster removed %s, but should have removed exactly %s", hostlist.Fold(gone), hostlist.Fold(victims))
	case f.GroupRounds > 0 && (r.Record.RoundsUsed == 0 || r.Record.RoundsUsed > f.GroupRounds):
		// This is only an upper limit. If the cluster leader does not lead its own group, one round is enough.
		return fmt.Errorf("the group used %d consensus rounds instead of 1 to %d", r.Record.RoundsUsed, f.GroupRounds)
	case r.Epoch.RoundsUsed > f.TopRounds:
		return fmt.Errorf("the top level used %d consensus rounds instead of at most %d", r.Epoch.RoundsUsed, f.TopRounds)
	}
	_, err = s.Rejoin(ctx, before, victims)
	return err
}

// Crash crashes the fault's victims and waits until the other nodes have removed them. It also returns the view from
// before the crash.
func (s *session) Crash(ctx context.Context, f GroupFault) (r *cluster.Removal, victims []string, before *publish.Document, err error) {
	if err = s.cluster.WaitForSeats(ctx); err != nil {
		return nil, nil, nil, err
	}
	if victims, err = f.victims(ctx); err != nil {
		return nil, nil, nil, err
	}
	if before, err = s.watch.Agreed(ctx, s.alive...); err != nil {
		return nil, nil, nil, err
	}
	r, err = Measure(ctx, s.cluster, s.watch, victims, Without(s.alive, victims...))
	return r, victims, before, err
}

// Rejoin reboots crashed nodes, waits until all nodes report each other as alive, and checks that the rebooted nodes
// have new incarnations. It returns the view and the time that the nodes took to agree.
func (s *session) Rejoin(ctx context.Context, before *publish.Document, names []string) (time.Duration, error) {
	_, took, err := Reboot(ctx, s.cluster, s.watch, names...)
	if err != nil {
		return 0, err
	}
	d, err := s.watch.AllAlive(ctx, s.alive...)
	if err != nil {
		return 0, err
	}
	for _, name := range names {
		if Incarnation(d, name) == Incarnation(before, name) {
			return 0, fmt.Errorf("%s still has its old incarnation", name)
		}
	}
	_, err = fmt.Fprintf(s.out, "\nRebooted %[3]s. After %[2]v, all nodes agreed on epoch %[1]d with the new incarnations.\n", d.Epoch, took.Round(time.Millisecond))
	return took, err
}

// root returns the cluster leader.
func (s *session) root(ctx context.Context) ([]string, error) {
	d, err := s.watch.Agreed(ctx, s.alive...)
	if err != nil {
		return nil, err
	}
	return []string{d.Leader}, nil
}

// otherGroup returns the members and the leader of a group that does not contain the cluster leader.
func (s *session) otherGroup(ctx context.Context) (names []string, leader string, err error) {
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

func (s *session) member(ctx context.Context) ([]string, error) {
	names, leader, err := s.otherGroup(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(names, func(n string) bool { return n != leader })
	return names[i : i+1], nil
}

func (s *session) groupLeader(ctx context.Context) ([]string, error) {
	_, leader, err := s.otherGroup(ctx)
	return []string{leader}, err
}

func (s *session) group(ctx context.Context) ([]string, error) {
	names, _, err := s.otherGroup(ctx)
	return names, err
}
