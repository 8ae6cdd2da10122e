package large

import (
	"context"
	"fmt"
	"time"

	"rollcall/tests/lab/cost"
	"rollcall/view"
)

// form starts the daemons, and returns the first view of all nodes on which they agree.
func (r *run) form(ctx context.Context) (*view.View, error) {
	o := r.cluster.Options()
	fmt.Fprintf(r.out, "Starting %d daemons in %d groups, at %v x %d.\n", o.Nodes, o.Groups, o.Interval, o.Rounds)
	began := time.Now()
	if err := r.startDaemons(ctx); err != nil {
		return nil, err
	}
	fmt.Fprintf(r.out, "The last daemon was up after %.1f s.\n", time.Since(began).Seconds())
	v, err := r.views.await(ctx, r.alive)
	if err != nil {
		return nil, err
	}
	took := time.Since(began)
	used, err := cost.Totals(cost.DaemonPIDs(r.cluster))
	if err != nil {
		return nil, err
	}
	fmt.Fprintf(r.out, "All nodes agreed after %.1f s, on epoch %d of instance %d. A daemon had used %v of CPU time on average.\n",
		took.Seconds(), v.Epoch, v.Instance, (sumCPU(used) / time.Duration(o.Nodes)).Round(time.Millisecond))
	return v, nil
}

// startDaemons starts the daemons at even intervals. The groups take turns, like racks that boot side by side.
//
// A daemon starts only when the previous one is up. Real nodes verify their BPF programs on their own CPUs, but here
// hundreds of verifiers would leave a leader a hundredth of a CPU.
func (r *run) startDaemons(ctx context.Context) error {
	o, began, every := r.cluster.Options(), time.Now(), r.Boot/time.Duration(len(r.alive))
	for i := range r.alive {
		if err := sleep(ctx, time.Until(began.Add(time.Duration(i)*every))); err != nil {
			return err
		}
		n := r.cluster.Nodes()[i%o.Groups*o.PerGroup+i/o.Groups]
		if err := r.cluster.Start(n.Name); err != nil {
			return err
		}
		if err := r.views.open(ctx, n); err != nil {
			return fmt.Errorf("start daemon %d of %d: %w", i+1, o.Nodes, err)
		}
	}
	return nil
}
