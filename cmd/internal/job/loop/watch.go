package loop

import (
	"context"

	"rollcall/cmd/internal/job/cluster"
	"rollcall/cmd/internal/job/policy"
)

// Watch applies only the machine's rule for a lost node, and controls no process. It passes the names of the lost nodes
// to isDone after each step, until that function returns true. It fails only if ctx is done first.
func Watch(ctx context.Context, c *cluster.Cluster, config policy.Config, isDone func(lost []string) bool) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	l := New(nil)
	l.Follow(ctx, c)
	machine := policy.New(config, 0)
	for in := (policy.Input{}); err == nil; {
		in.Now = l.Now()
		in.View = c.Observe(in.Now)
		out, lost := machine.Watch(in)
		if isDone(lost) {
			return nil
		}
		l.request(ctx, in.Now, &out)
		in, err = l.await(ctx, out.Wake)
	}
	return err
}
