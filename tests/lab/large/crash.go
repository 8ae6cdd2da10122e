package large

import (
	"context"
	"fmt"
	"slices"

	"rollcall/dataplane"
	"rollcall/tests/lab/cluster"
	"rollcall/view"
	"rollcall/view/hostlist"
)

// targets holds the nodes from which the victims of a crash are chosen.
type targets struct {
	root   string
	group  []string // group lists the running nodes of the last group that does not contain the root.
	leader string   // leader leads that group.
}

// fault is a kind of crash.
type fault struct {
	name    string
	victims func(targets) []string
}

var faults = []fault{
	{"a member", func(t targets) []string { return cluster.Without(t.group, t.leader)[len(t.group)-2:] }},
	{"a group leader", func(t targets) []string { return []string{t.leader} }},
	{"the root", func(t targets) []string { return []string{t.root} }},
	{"a whole group", func(t targets) []string { return t.group }},
}

// crashAll applies each fault in turn. formed is the view in which the cluster formed.
func (r *run) crashAll(ctx context.Context, formed *view.View) error {
	fmt.Fprintln(r.out, "\nTime from a crash until the last survivor has installed a view without the crashed nodes,\n"+
		"and until this program, which competes for the CPUs, has found all those views valid:")
	for _, f := range faults {
		if err := r.crash(ctx, f, formed); err != nil {
			return fmt.Errorf("crash %s: %w", f.name, err)
		}
	}
	fmt.Fprintln(r.out, "\nNo healthy node was removed after the cluster had formed.")
	return nil
}

// crash applies one fault, and prints how long the survivors take to agree.
func (r *run) crash(ctx context.Context, f fault, formed *view.View) error {
	if err := cluster.Sleep(ctx, r.Settle); err != nil {
		return err
	}
	t, err := r.findTargets(ctx)
	if err != nil {
		return err
	}
	victims := f.victims(t)
	r.alive = cluster.Without(r.alive, victims...)
	at, err := r.cluster.Halt(victims...)
	if err != nil {
		return err
	}
	v, err := r.views.await(ctx, r.alive, cluster.Sleep)
	if err != nil {
		return err
	}
	found := dataplane.Now()
	if names := rejoined(formed, v); len(names) > 0 {
		return fmt.Errorf("the healthy nodes %s were removed and have rejoined; check whether the host is overloaded", hostlist.Fold(names))
	}
	installed, err := r.lastRemoval(ctx, victims, at)
	if err != nil {
		return err
	}
	fmt.Fprintf(r.out, "  %-15s %5.2f s  %5.2f s  (%s, epoch %d, root %s)\n",
		f.name, installed.Since(at).Seconds(), found.Since(at).Seconds(), hostlist.Fold(victims), v.Epoch, v.Leader)
	return nil
}

// findTargets looks up the current leaders.
func (r *run) findTargets(ctx context.Context) (t targets, err error) {
	v, err := r.views.await(ctx, r.alive, cluster.Sleep)
	if err != nil {
		return t, err
	}
	t.root = v.Leader
	for _, names := range r.cluster.Groups() {
		if !slices.Contains(names, t.root) {
			t.group = slices.DeleteFunc(names, func(name string) bool { return v.Member(name) == nil })
		}
	}
	n, err := r.cluster.Node(t.group[0])
	if err != nil {
		return t, err
	}
	status, err := n.Client().Status(ctx)
	if err != nil {
		return t, err
	}
	if t.leader = status.Leader; !slices.Contains(t.group, t.leader) || v.Member(t.root) == nil {
		return t, fmt.Errorf("the leader %q or the root %q is not running; raise --settle", t.leader, t.root)
	}
	return t, nil
}

// rejoined returns the members of after that were not in before with the same incarnation.
func rejoined(before, after *view.View) (names []string) {
	for _, m := range after.Members {
		if was := before.Member(m.Name); was == nil || was.Incarnation != m.Incarnation {
			names = append(names, m.Name)
		}
	}
	return names
}
