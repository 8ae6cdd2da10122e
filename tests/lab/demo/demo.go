// Package demo implements the commands run, machines and mpi of rollcall-lab. Each demo starts a cluster, injects
// failures, prints a timeline of each one, and checks that the cluster behaved as documented.
package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/crashes"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// runTimeout limits the demo with one group.
const runTimeout = 55 * time.Second

// Run demonstrates how a cluster removes crashed nodes and admits them again. It returns an error if the cluster does
// not behave as expected.
func Run(ctx context.Context, out io.Writer, o cluster.Options) error {
	if o.Groups > 1 {
		return runGroups(ctx, out, o)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, runTimeout, fmt.Errorf("timed out after %v", runTimeout))
	defer cancel()
	return runOneGroup(ctx, out, o)
}

// introduction explains the terms in the output to a new user.
const introduction = `This demo runs a Rollcall cluster on this host, one network namespace per node, and injects failures.

  view         the list of members that all nodes agree on; it stays valid while heartbeats arrive
  epoch        the version number of the view
  round        one heartbeat from the leader to every member, and the replies
  incarnation  a random ID that a node gets each time it joins

`

// withSession creates a cluster, prints its view, calls steps, and removes the cluster.
func withSession(ctx context.Context, out io.Writer, o cluster.Options, steps func(*session) error) (err error) {
	fmt.Fprint(out, introduction)
	began := time.Now()
	c, d, err := cluster.Launch(ctx, out, o)
	if err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, c.Down())
		if err == nil {
			printDone(out, began)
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

func printDone(out io.Writer, began time.Time) {
	fmt.Fprintf(out, "\nDone in %v. All lab processes and namespaces have been removed.\n", time.Since(began).Round(time.Millisecond))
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
	survivors := cluster.Without(s.alive, victim)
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
		if slices.Contains(names, m.Name) && m.Incarnation == cluster.Incarnation(s.first, m.Name) {
			return fmt.Errorf("%s still has its old incarnation %s", m.Name, m.Incarnation)
		}
	}
	fmt.Fprintf(s.out, "\nRebooted %[2]s. After %[1]v, all nodes agreed on a view with the new incarnations:\n\n",
		time.Since(began).Round(time.Millisecond), strings.Join(names, " and "))
	return publish.Table(s.out, d)
}

// runGroups crashes and reboots a member, a group leader, the cluster leader and a whole group, one after another.
func runGroups(ctx context.Context, out io.Writer, o cluster.Options) error {
	if o.Groups < 3 || o.PerGroup < 3 {
		return fmt.Errorf("invalid --groups %d --per-group %d: both must be at least 3, so that a majority of voters survives each crash",
			o.Groups, o.PerGroup)
	}
	return withSession(ctx, out, o, func(s *session) error {
		groups := &crashes.Groups{Cluster: s.cluster, Watch: s.watch}
		for _, f := range crashes.GroupFaults {
			if err := s.showGroupFault(ctx, groups, f); err != nil {
				return fmt.Errorf("crash of %s: %w", f.Name, err)
			}
		}
		return nil
	})
}

// showGroupFault crashes the fault's victims, prints the timeline of their removal, and reboots them.
func (s *session) showGroupFault(ctx context.Context, groups *crashes.Groups, f crashes.GroupFault) error {
	ctx, cancel := context.WithTimeoutCause(ctx, crashes.GroupTimeout, fmt.Errorf("timed out after %v", crashes.GroupTimeout))
	defer cancel()
	r, victims, before, err := groups.Crash(ctx, f)
	if err != nil {
		return err
	}
	survivors := cluster.Without(s.alive, victims...)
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
	d, took, err := groups.Rejoin(ctx, before, victims)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(s.out, "\nRebooted %s. All nodes agreed on epoch %d after %v.\n",
		hostlist.Fold(victims), d.Epoch, took.Round(time.Millisecond))
	return err
}
