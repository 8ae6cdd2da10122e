package large

import (
	"context"
	"fmt"

	"rollcall/dataplane/plane"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/crashes"
	"rollcall/view"
	"rollcall/view/hostlist"
)

// crashAll applies each fault in turn. formed is the view in which the cluster formed.
func (r *run) crashAll(ctx context.Context, formed *view.View) error {
	fmt.Fprintln(r.out, "\nTime from a crash until the last survivor has installed a view without the crashed nodes,\n"+
		"and until this program, which competes for the CPUs, has found all those views valid:")
	for _, f := range crashes.GroupFaults {
		if err := r.crash(ctx, f, formed); err != nil {
			return fmt.Errorf("crash %s: %w", f.Name, err)
		}
	}
	fmt.Fprintln(r.out, "\nNo healthy node was removed after the cluster had formed.")
	return nil
}

// crash applies one fault, and prints how long the survivors take to agree.
func (r *run) crash(ctx context.Context, f crashes.GroupFault, formed *view.View) error {
	if err := cluster.Sleep(ctx, r.Settle); err != nil {
		return err
	}
	before, err := r.views.await(ctx, r.alive, cluster.Sleep)
	if err != nil {
		return err
	}
	victims, err := f.Victims(ctx, r.cluster, before.Leader, r.alive)
	if err != nil {
		return fmt.Errorf("%w; raise --settle", err)
	}
	r.alive = cluster.Without(r.alive, victims...)
	at, err := r.cluster.Halt(victims...)
	if err != nil {
		return err
	}
	v, err := r.views.await(ctx, r.alive, cluster.Sleep)
	if err != nil {
		return err
	}
	found := plane.Now()
	if names := rejoined(formed, v); len(names) > 0 {
		return fmt.Errorf("the healthy nodes %s were removed and have rejoined; check whether the host is overloaded", hostlist.Fold(names))
	}
	installed, err := r.lastRemoval(ctx, victims, at)
	if err != nil {
		return err
	}
	fmt.Fprintf(r.out, "  %-18s %5.2f s  %5.2f s  (%s, epoch %d, root %s)\n",
		f.Name, installed.Since(at).Seconds(), found.Since(at).Seconds(), hostlist.Fold(victims), v.Epoch, v.Leader)
	return nil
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
