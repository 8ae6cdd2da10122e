// Package stability runs the three failure experiments of Rapid's paper on real daemons, and measures how the view
// settles. The paper is Suresh et al., "Stable and Consistent Membership at Scale with Rapid", USENIX ATC 2018.
package stability

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"regexp"
	"slices"
	"time"

	"rollcall/dataplane/plane"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/netlab"
)

// Plan describes a run.
type Plan struct {
	Options     cluster.Options
	Faulty      int            // Faulty is the number of nodes that each experiment applies its fault to.
	Seed        uint64         // Seed selects these nodes.
	Experiments *regexp.Regexp // Experiments selects experiments by name.
}

// experiment is a fault that lasts until the end of the measurement.
type experiment struct {
	name  string
	apply func(ctx context.Context, c *cluster.Cluster, faulty []string) error
}

const (
	crashTime = 20 * time.Second
	lossTime  = 2 * time.Minute
	// A flip-flop drops all frames to the nodes for flipTime, and then passes them for flipTime.
	flipTime = 20 * time.Second
	flips    = 4
)

var experiments = []experiment{
	{"crash", func(ctx context.Context, c *cluster.Cluster, faulty []string) error {
		_, err := c.Halt(faulty...)
		return errors.Join(err, cluster.Sleep(ctx, crashTime))
	}},
	{"flip-flop", func(ctx context.Context, c *cluster.Cluster, faulty []string) (err error) {
		for i := 0; i < flips && err == nil; i++ {
			err = errors.Join(c.Cut(netlab.ClosedIn, faulty...), cluster.Sleep(ctx, flipTime), c.Heal(faulty...), cluster.Sleep(ctx, flipTime))
		}
		return err
	}},
	{"80% loss", func(ctx context.Context, c *cluster.Cluster, faulty []string) error {
		return errors.Join(c.SetLoss(0, 800, faulty...), cluster.Sleep(ctx, lossTime))
	}},
}

// Run runs each selected experiment on a new cluster, and prints a Markdown table. It returns an error if a healthy
// node was removed or blamed.
func Run(ctx context.Context, out io.Writer, p Plan) (err error) {
	fmt.Fprint(out, header)
	for _, e := range experiments {
		if !p.Experiments.MatchString(e.name) {
			continue
		}
		r, failed := e.run(ctx, p)
		if failed != nil {
			return fmt.Errorf("%s: %w", e.name, failed)
		}
		r.print(out, e.name)
		err = errors.Join(err, r.check(e.name))
	}
	return err
}

func (e experiment) run(ctx context.Context, p Plan) (r *result, err error) {
	c, _, err := cluster.Launch(ctx, io.Discard, p.Options)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.Down()) }()
	names := slices.Clone(c.Names())
	if p.Faulty < 1 || 2*p.Faulty >= len(names) {
		return nil, fmt.Errorf("invalid number of faulty nodes %d: must be at least 1, and a minority of %d", p.Faulty, len(names))
	}
	rand.New(rand.NewPCG(p.Seed, 0)).Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	faulty, observer := names[:p.Faulty], names[p.Faulty]
	if c.Options().Groups > 1 {
		settling, cancel := cluster.WithStartupTimeout(ctx, len(names))
		defer cancel()
		if err := c.WaitForSeats(settling); err != nil {
			return nil, err
		}
	}
	w, err := c.Watch(observer)
	if err != nil {
		return nil, err
	}
	defer w.Stop()
	began := plane.Now()
	if err := e.apply(ctx, c, faulty); err != nil {
		return nil, err
	}
	state := w.State(observer)
	if state.View == nil || !state.View.Valid {
		return nil, fmt.Errorf("the healthy node %s has no valid view at the end", observer)
	}
	return measure(state.Events, began, faulty), nil
}
