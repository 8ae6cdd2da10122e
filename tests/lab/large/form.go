package large

import (
	"context"
	"fmt"
	"slices"
	"time"

	"rollcall/tests/lab/cost"
	"rollcall/view"
)

// form starts the daemons, and returns the first view of all nodes on which they agree.
func (r *run) form(ctx context.Context) (*view.View, error) {
	o := r.cluster.Options()
	fmt.Fprintf(r.out, "Starting %d daemons in %d groups, at %v x %d.\n", o.Nodes, o.Groups, o.Interval, o.Rounds)
	began := time.Now()
	p := &progress{out: r.out, views: r.views, nodes: o.Nodes, began: began, printedAt: began}
	if err := r.startDaemons(ctx, p.sleep); err != nil {
		return nil, err
	}
	fmt.Fprintf(r.out, "The last daemon was up after %.1f s.\n", time.Since(began).Seconds())
	v, err := r.views.await(ctx, r.alive, p.sleep)
	if err != nil {
		return nil, err
	}
	took := time.Since(began)
	used, err := cost.Totals(cost.DaemonPIDs(r.cluster))
	if err != nil {
		return nil, err
	}
	fmt.Fprintf(r.out, "All nodes agreed after %.1f s, on epoch %d of instance %d with the root %s. A daemon had used %v of CPU time on average.\n",
		took.Seconds(), v.Epoch, v.Instance, v.Leader, (sumCPU(used) / time.Duration(o.Nodes)).Round(time.Millisecond))
	return v, nil
}

// The cluster grows in steps, because starting and waiting daemons take their CPU time from the leaders, which they
// could not do on real hosts. A leader with a hundredth of a CPU answers no request in time.
const (
	startsMax  = 4  // startsMax is the number of daemons that start simultaneously.
	waitingMax = 48 // waitingMax is the number of daemons that may wait for their first view.
)

// startDaemons starts the daemons in small batches, at even intervals or as fast as the cluster admits them.
func (r *run) startDaemons(ctx context.Context, pause sleeper) error {
	began, every := time.Now(), r.Boot/time.Duration(len(r.alive))
	var waiting []string
	for batch := range slices.Chunk(bootOrder(r.cluster.Groups(), r.SideBySide), startsMax) {
		err := pause(ctx, time.Until(began.Add(time.Duration(len(r.views))*every)))
		for err == nil && len(waiting)+len(batch) > waitingMax {
			err = pause(ctx, pollInterval)
			waiting = slices.DeleteFunc(waiting, func(name string) bool { return r.views[name].View() != nil })
		}
		if err == nil {
			err = r.start(ctx, batch)
		}
		if err != nil {
			return fmt.Errorf("start daemon %d of %d: %w", len(r.views)+1, len(r.alive), err)
		}
		waiting = append(waiting, batch...)
	}
	return nil
}

// start starts daemons, and waits until they serve their mapped views.
func (r *run) start(ctx context.Context, names []string) error {
	if err := r.cluster.Start(names...); err != nil {
		return err
	}
	for _, name := range names {
		n, err := r.cluster.Node(name)
		if err == nil {
			err = r.views.open(ctx, n)
		}
		if err != nil {
			return err
		}
		r.started <- n
	}
	return nil
}

// bootOrder lists the first node of each group, because the founders are among them, and then the other nodes.
func bootOrder(groups [][]string, sideBySide bool) (names []string) {
	inTurn := 1
	if sideBySide {
		inTurn = len(groups[0])
	}
	for i := range inTurn {
		for _, group := range groups {
			names = append(names, group[i])
		}
	}
	for _, group := range groups {
		names = append(names, group[inTurn:]...)
	}
	return names
}
