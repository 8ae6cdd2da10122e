package cluster

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"time"

	"golang.org/x/sync/errgroup"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/host/names"
	"rollcall/cmd/internal/job/policy"
	"rollcall/view"
	"rollcall/view/publish"
)

const (
	witnessesMax = 3    // witnessesMax is the number of nodes that a node without a view probes.
	probesMax    = 1024 // probesMax limits the number of simultaneous TCP probes.
)

// Inquire asks about nodes that are not in a valid view. It leaves a node out if the result is not certain.
// It may run concurrently with Observe.
func (c *Cluster) Inquire(ctx context.Context, questions []policy.Question) map[int]policy.Finding {
	if q := questions[0]; c.nodes[q.Node].Name == c.Self {
		return map[int]policy.Finding{q.Node: c.explainLapse(ctx, q)}
	}
	members, err := c.describe(ctx)                                   // Without an answer, the map is empty.
	isSlow := isBusy(err) || errors.Is(err, context.DeadlineExceeded) // A slow daemon may know of an announced outage.
	results := make([]policy.Finding, len(questions))
	var probes errgroup.Group
	probes.SetLimit(probesMax)
	for k, q := range questions {
		probes.Go(func() error {
			results[k] = c.explainAbsence(ctx, q, members[q.Node])
			return nil
		})
	}
	_ = probes.Wait()
	findings := make(map[int]policy.Finding, len(questions))
	for k, q := range questions {
		if results[k] > policy.Silent || results[k] == policy.Silent && !isSlow {
			findings[q.Node] = results[k]
		}
	}
	return findings
}

// describe returns the daemon's entries for the job's nodes.
func (c *Cluster) describe(ctx context.Context) (map[int]*publish.Member, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timing.Recheck())
	defer cancel()
	d, err := retryBusy(ctx, c.client.View)
	// The API shows a view a moment after the mapped view does.
	for v := c.reader.View(); err == nil && v != nil && d.Instance == v.Instance && d.Epoch < v.Epoch && interruptible.Sleep(ctx, time.Millisecond); {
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

// isAnnounced reports whether an outage is announced for a node. The entry m is nil if the daemon did not answer.
func isAnnounced(q policy.Question, m *publish.Member) bool {
	return m == nil && q.Last == policy.Announced || m != nil && m.Outage != nil
}

// explainAbsence asks about another node. The state `left` does not say whether the host still runs, so a TCP probe
// decides that too.
func (c *Cluster) explainAbsence(ctx context.Context, q policy.Question, m *publish.Member) policy.Finding {
	if isAnnounced(q, m) {
		return policy.Announced
	}
	finding := c.Probe(ctx, c.nodes[q.Node].Name)
	if finding == policy.Refused && m != nil && (m.State == view.Left || m.State == view.Planned) {
		return policy.Reachable
	}
	return finding
}

// explainLapse asks about the local node while it has no valid view.
func (c *Cluster) explainLapse(ctx context.Context, q policy.Question) policy.Finding {
	members, err := c.describe(ctx)
	if err == nil {
		_ = c.reader.Reopen() // A restarted daemon may publish in new pages.
	}
	switch {
	case isAnnounced(q, members[c.index[c.Self]]):
		return policy.Announced
	case c.hasWitnesses && c.reachesWitness(ctx):
		return policy.Reachable
	}
	return policy.Silent
}

// reachesWitness reports whether one of the job's next nodes answers a TCP probe, or whether the job has no other node.
func (c *Cluster) reachesWitness(ctx context.Context) bool {
	answers, asked := make(chan policy.Finding, witnessesMax), 0
	for k := 1; k < len(c.nodes) && asked < witnessesMax; k++ {
		if n := c.nodes[(c.index[c.Self]+k)%len(c.nodes)]; n.Watched && c.reader.Has(n.Name) {
			asked++
			go func() { answers <- c.Probe(ctx, n.Name) }()
		}
	}
	for range asked {
		if <-answers != policy.Silent {
			return true
		}
	}
	return asked == 0
}

// Probe connects to the RPC port of a node.
func (c *Cluster) Probe(ctx context.Context, name string) policy.Finding {
	ctx, cancel := context.WithTimeout(ctx, 2*c.Timing.Recheck())
	defer cancel()
	address, err := netip.ParseAddrPort(c.Address(ctx, name))
	if err != nil {
		return policy.Silent
	}
	if c.Private != nil {
		return probeWithWitness(address, c.Private.WitnessPort(), c.Timing.ProbeTimeout())
	}
	return probeAddress(address, c.Timing.ProbeTimeout())
}

// Address returns a node's RPC address. The daemon knows it only within its own group, so the name service is the
// fallback.
func (c *Cluster) Address(ctx context.Context, name string) string {
	if known, ok := c.addresses.Load(name); ok {
		return known.(string)
	}
	deadline, _ := ctx.Deadline()
	lookup := ctx
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)/2) // Leave time for the name service.
	defer cancel()
	d, err := retryBusy(ctx, func(ctx context.Context) (*publish.NodeDocument, error) { return c.client.Node(ctx, name) })
	host, port := name, c.Port
	if err == nil && d.RPC != "" {
		host, port, _ = net.SplitHostPort(d.RPC)
	}
	if _, err := netip.ParseAddr(host); err != nil {
		found, err := names.System(lookup, host)
		if err != nil || len(found) == 0 {
			return net.JoinHostPort(host, port)
		}
		host = found[0].String()
	}
	address := net.JoinHostPort(host, port)
	c.addresses.Store(name, address)
	return address
}
