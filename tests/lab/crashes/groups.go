package crashes

import (
	"context"
	"fmt"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/view/publish"
)

// GroupTimeout is the time to allow for one GroupFault, including the victims' return.
const GroupTimeout = 60 * time.Second

// Groups crashes nodes of a cluster with several groups. All nodes must be running when Crash is called.
type Groups struct {
	Cluster *cluster.Cluster
	Watch   *cluster.Watch
}

// Crash crashes the fault's victims and waits until the other nodes have removed them. It also returns the view from
// before the crash.
func (g *Groups) Crash(ctx context.Context, f GroupFault) (r *cluster.Removal, victims []string, before *publish.Document, err error) {
	if err = g.Cluster.WaitForSeats(ctx); err != nil {
		return nil, nil, nil, err
	}
	if before, err = g.Watch.Agreed(ctx, g.Cluster.Names()...); err != nil {
		return nil, nil, nil, err
	}
	if victims, err = f.Victims(ctx, g.Cluster, before.Leader, g.Cluster.Names()); err != nil {
		return nil, nil, nil, err
	}
	r, err = Measure(ctx, g.Cluster, g.Watch, victims, cluster.Without(g.Cluster.Names(), victims...))
	return r, victims, before, err
}

// Rejoin reboots crashed nodes, waits until all nodes report each other as alive, and checks that the rebooted nodes
// have new incarnations. It returns the view and the time that the nodes took to agree.
func (g *Groups) Rejoin(ctx context.Context, before *publish.Document, names []string) (*publish.Document, time.Duration, error) {
	_, took, err := Reboot(ctx, g.Cluster, g.Watch, names...)
	if err != nil {
		return nil, 0, err
	}
	d, err := g.Watch.AllAlive(ctx, g.Cluster.Names()...)
	if err != nil {
		return nil, 0, err
	}
	for _, name := range names {
		if cluster.Incarnation(d, name) == cluster.Incarnation(before, name) {
			return nil, 0, fmt.Errorf("%s still has its old incarnation", name)
		}
	}
	return d, took, nil
}
