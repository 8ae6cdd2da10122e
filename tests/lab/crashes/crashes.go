// Package crashes crashes lab nodes, times their removal, and reboots them. The demos and the benchmarks share it.
package crashes

import (
	"context"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/cost"
	"rollcall/view/publish"
)

// Measure waits until the daemons are idle, halts the victims, and waits until the survivors have removed them.
func Measure(ctx context.Context, c *cluster.Cluster, w *cluster.Watch, victims, survivors []string) (*cluster.Removal, error) {
	defer w.EventsOnly()()
	if err := cost.WaitIdle(ctx, c); err != nil {
		return nil, err
	}
	fault, err := c.Halt(victims...)
	if err != nil {
		return nil, err
	}
	return w.Removed(ctx, fault, victims, survivors)
}

// Reboot boots crashed nodes. It returns the view on which all nodes then agree, and the time from the boot until they
// do.
func Reboot(ctx context.Context, c *cluster.Cluster, w *cluster.Watch, victims ...string) (*publish.Document, time.Duration, error) {
	if err := c.Kill(victims...); err != nil {
		return nil, 0, err
	}
	began := time.Now()
	if err := c.Boot(victims...); err != nil {
		return nil, 0, err
	}
	d, err := w.Agreed(ctx, c.Names()...)
	return d, time.Since(began), err
}
