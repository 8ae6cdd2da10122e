// Package large forms a cluster of as many real daemons as a host can run, measures it at rest, and times four crashes.
//
// It reads the nodes' mapped views. A cluster.Watch would make every daemon encode every view as JSON, which at this
// size takes more CPU time than the protocol.
package large

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"rollcall/tests/lab/cluster"
)

// Plan describes a run.
type Plan struct {
	Options    cluster.Options
	Boot       time.Duration // Boot is the least time over which the daemons start.
	SideBySide bool          // SideBySide makes all groups grow simultaneously. Otherwise they boot one after another.
	Settle     time.Duration // Settle is the pause before each measurement, in which the daemons finish deferred work.
	Rest       time.Duration // Rest is the time for which the idle cluster is measured.
	Timeout    time.Duration // Timeout limits the whole run, except for the removal of the lab.
}

// A smaller cluster could lose a quorum in the crashes, because the crashed nodes stay down.
const (
	minGroups   = 4
	minPerGroup = 5
)

// run is the state of a Plan that is being carried out.
type run struct {
	Plan
	out     io.Writer
	cluster *cluster.Cluster
	views   mappedViews
	started chan *cluster.Node // started passes each node whose daemon is up to favorLeaders.
	alive   []string           // alive lists the nodes that have not been crashed.
}

// Run carries out the plan, writes the results to out, and removes the lab. It fails if the nodes do not agree, or if
// the formed cluster removes a healthy node.
func Run(ctx context.Context, out io.Writer, p Plan) (err error) {
	if p.Options.Groups < minGroups || p.Options.PerGroup < minPerGroup {
		return fmt.Errorf("%d groups of %d nodes may not survive the crashes: use at least %d groups of %d",
			p.Options.Groups, p.Options.PerGroup, minGroups, minPerGroup)
	}
	if p.Boot < 0 || p.Settle < 0 || p.Rest <= 0 || p.Timeout <= 0 {
		return errors.New("invalid time: --rest and --timeout must be positive, and --boot and --settle must not be negative")
	}
	ctx, cancel := context.WithTimeoutCause(ctx, p.Timeout, fmt.Errorf("timed out after %v; raise --timeout or use fewer nodes", p.Timeout))
	defer cancel()
	p.Options.DieWithParent = true
	p.Options.Extra += "\npriority = 0" // So many real-time daemons would starve everything else on the host.
	c, err := cluster.Build(p.Options)
	if err != nil {
		return err
	}
	r := &run{Plan: p, out: out, cluster: c, views: mappedViews{}, alive: c.Names(), started: make(chan *cluster.Node, len(c.Nodes()))}
	var favoring sync.WaitGroup
	favoring.Go(func() { favorLeaders(ctx, c, r.started) })
	defer func() {
		cancel()
		favoring.Wait()
		r.views.close()
		err = errors.Join(err, c.Down())
	}()
	if err := keepNeighbors(c); err != nil {
		return err
	}
	formed, err := r.form(ctx)
	if err != nil {
		return fmt.Errorf("form the cluster: %w", err)
	}
	if err := r.measureRest(ctx); err != nil {
		return fmt.Errorf("measure the cluster at rest: %w", err)
	}
	return r.crashAll(ctx, formed)
}
