package job

import (
	"context"
	"errors"
	"net"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"rollcall/cmd/internal/job/policy"
	"rollcall/view"
	"rollcall/view/publish"
)

const (
	witnessesMax = 3   // witnessesMax is the number of nodes that a node without a view probes.
	probesMax    = 256 // probesMax limits the number of simultaneous TCP probes.
)

// inquire finds out why nodes are not in a valid view. It may run concurrently with observe.
func (c *cluster) inquire(ctx context.Context, questions []policy.Question) map[int]policy.Finding {
	findings := make(map[int]policy.Finding, len(questions))
	if first := questions[0].Node; c.nodes[first].Name == c.self && !c.reader.Valid() {
		findings[first] = c.explainLapse(ctx)
		return findings
	}
	members, _ := c.describe(ctx) // Without an answer, the map is empty.
	results := make([]policy.Finding, len(questions))
	ctx, cancel := context.WithTimeout(ctx, c.timing.Recheck())
	defer cancel()
	var probes errgroup.Group
	probes.SetLimit(probesMax)
	for k, q := range questions {
		probes.Go(func() error {
			if m, self := members[q.Node], members[c.index[c.self]]; m != nil && self != nil {
				results[k] = c.explainAbsence(ctx, m, q.Last == policy.Reachable, m.Group == self.Group)
			} else {
				results[k] = c.explainWithoutDaemon(ctx, q)
			}
			return nil
		})
	}
	_ = probes.Wait()
	for k, q := range questions {
		findings[q.Node] = results[k]
	}
	return findings
}

// describe returns the daemon's entries for the job's nodes.
func (c *cluster) describe(ctx context.Context) (map[int]*publish.Member, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*c.timing.Recheck())
	defer cancel()
	d, err := retryBusy(ctx, c.client.View)
	// The API shows a view a moment after the mapped view does.
	for v := c.reader.View(); err == nil && v != nil && d.Instance == v.Instance && d.Epoch < v.Epoch && sleep(ctx, time.Millisecond); {
		d, err = retryBusy(ctx, c.client.View)
	}
	if err != nil {
		return nil, err
	}
	members := make(map[int]*publish.Member, len(c.nodes))
	for k := range d.Members {
		if i, listed := c.index[d.Members[k].Name]; listed {
			members[i] = &d.Members[k]
		}
	}
	return members, nil
}

// explainAbsence judges another node that a valid view lacks. The state `left` does not say whether the host still
// runs, so a TCP probe decides that.
func (c *cluster) explainAbsence(ctx context.Context, m *publish.Member, wasReachable, inOwnGroup bool) policy.Finding {
	switch {
	case m.Outage != nil:
		return policy.Announced
	case m.Incarnation != "": // The node is back.
		return policy.Unexplained
	case m.State == view.Left || m.State == view.Planned || wasReachable:
		if c.probe(ctx, m.Name) != noAnswer {
			return policy.Reachable
		}
		return policy.Silent
	}
	if !inOwnGroup { // Only a node's own group knows that it has left. The other groups show it as gone.
		if c.probeWithin(ctx, m.Name, c.timing.Recovery()/4) != noAnswer {
			return policy.Reachable
		}
		return policy.Removed
	}
	switch c.probeWithin(ctx, m.Name, 5*time.Millisecond) {
	case refused: // The host runs without a daemon, and only the daemon answers heartbeats on the socket data plane.
		return policy.Reachable
	case accepted: // The node is about to rejoin, or is in quarantine.
		return policy.Unexplained
	}
	return policy.Removed
}

// explainWithoutDaemon judges another node that a valid view lacks if the local daemon does not answer.
func (c *cluster) explainWithoutDaemon(ctx context.Context, q policy.Question) policy.Finding {
	switch {
	case q.Last == policy.Announced:
		return policy.Announced
	case c.probe(ctx, c.nodes[q.Node].Name) != noAnswer:
		return policy.Reachable
	}
	return policy.Unexplained
}

// probeWithin is like probe, but waits only for the given time or a tenth of the grace period, whichever is longer.
func (c *cluster) probeWithin(ctx context.Context, name string, timeout time.Duration) answer {
	ctx, cancel := context.WithTimeout(ctx, max(timeout, c.timing.Grace/10))
	defer cancel()
	return c.probe(ctx, name)
}

// explainLapse judges the local node while it has no valid view.
func (c *cluster) explainLapse(ctx context.Context) policy.Finding {
	members, err := c.describe(ctx)
	m := members[c.index[c.self]]
	switch {
	case err == nil:
		_ = c.reader.Reopen() // A restarted daemon may publish in new pages.
	case isBusy(err):
		return policy.Unexplained
	}
	switch {
	case m != nil && m.Outage != nil:
		return policy.Announced
	case m != nil && m.State != view.Left && m.State != view.Planned:
		return policy.Unexplained
	case c.reachesWitness(ctx):
		return policy.Reachable
	}
	return policy.Silent
}

// reachesWitness reports whether one of the job's other nodes answers a TCP probe. It replaces the lease on a node
// that has left or has no daemon. A follower must reach the outer wrapper's node, because the job restarts there.
func (c *cluster) reachesWitness(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, c.timing.Recheck())
	defer cancel()
	if c.outer != "" {
		return c.outer == c.self || c.probe(ctx, c.outer) != noAnswer
	}
	answers, asked := make(chan answer, witnessesMax), 0
	for k := 1; k < len(c.nodes) && asked < witnessesMax; k++ {
		if n := c.nodes[(c.index[c.self]+k)%len(c.nodes)]; n.Watched && c.reader.Has(n.Name) {
			asked++
			go func() { answers <- c.probe(ctx, n.Name) }()
		}
	}
	for range asked {
		if <-answers != noAnswer {
			return true
		}
	}
	return asked == 0
}

// answer is the result of a TCP probe. Even a refusal shows that the host's kernel runs.
type answer int

const (
	noAnswer answer = iota
	refused
	accepted
)

// probe connects to the RPC port of a node.
func (c *cluster) probe(ctx context.Context, name string) answer {
	var d net.Dialer
	conn, err := d.DialContext(ctx, "tcp", c.address(ctx, name))
	switch {
	case err == nil:
		conn.Close()
		return accepted
	case errors.Is(err, syscall.ECONNREFUSED):
		return refused
	}
	return noAnswer
}

// address returns a node's RPC address. The daemon knows it only within its own group, so the name service is the
// fallback.
func (c *cluster) address(ctx context.Context, name string) string {
	if known, ok := c.addresses.Load(name); ok {
		return known.(string)
	}
	deadline, _ := ctx.Deadline()
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)/2) // Leave time for the probe.
	defer cancel()
	d, err := retryBusy(ctx, func(ctx context.Context) (*publish.NodeDocument, error) { return c.client.Node(ctx, name) })
	if err != nil || d.RPC == "" {
		return net.JoinHostPort(name, c.port)
	}
	c.addresses.Store(name, d.RPC)
	return d.RPC
}
