package scale

import (
	"fmt"
	"time"
)

// ColdStart describes how a cluster is switched on. All hosts have the same configuration and boot within a second of
// each other, in random order, unless a field says otherwise.
type ColdStart struct {
	Name string

	// FoundersAfter, if not 0, is the time by which the first founder boots later than the other hosts.
	FoundersAfter time.Duration
	FoundersApart time.Duration // FoundersApart is the time between the boots of those late founders.
	// PowerCycle means that the cluster ran before and lost power, so the founders have records.
	PowerCycle bool
	NoNames    bool // NoNames sets Options.NoNames.
	// Dead selects the hosts that stay off, by position in their group. Founders always boot.
	Dead func(position int) bool
}

// ColdStarts are the cases of the table.
var ColdStarts = []ColdStart{
	{Name: "first start, all nodes present"},
	{Name: "power returns, founders boot 10 s late", PowerCycle: true, FoundersAfter: 10 * time.Second},
	{Name: "first half of each group is dead", Dead: func(position int) bool { return position < 128 }},
	{Name: "node names do not resolve", NoNames: true},
}

// StartResult is the outcome of a cold start.
type StartResult struct {
	// Took is the time from the last boot until all hosts publish the same complete view. It is negative on a timeout.
	Took time.Duration
	// Callers counts the nodes that sent requests to founders or the root in another group.
	Callers     int
	Requests    int // Requests is the number of those requests.
	Connections int // Connections is the largest number of inbound connections that one daemon held.
}

// StartHeader begins the table of cold starts in Markdown.
const StartHeader = `| nodes | cold start | seconds | nodes that asked outside their group | their requests | most connections to one node |
|---|---|---|---|---|---|
`

// Row returns a row of the table that StartHeader begins.
func (r StartResult) Row(s Shape, c *ColdStart) string {
	return fmt.Sprintf("| %d | %s | %.1f | %d | %d | %d |\n", s.Nodes(), c.Name, r.Took.Seconds(), r.Callers, r.Requests, r.Connections)
}

// Run switches a cluster on, and waits for its complete view for at most the given time after the last boot.
func (c *ColdStart) Run(o Options, timeout time.Duration) (StartResult, error) {
	o.NoNames = c.NoNames
	w := New(o)
	if c.PowerCycle {
		w.Start()
		for i := range w.hosts {
			w.hosts[i].crash()
		}
		w.Run(sendTimeout, nil)
		w.meter.start()
	}
	w.starting = true
	last := c.boot(w)
	w.Run(last-w.Now, nil)
	r := StartResult{Took: -1}
	if w.watch.converged || w.Run(timeout, func() bool { return w.watch.converged }) {
		r.Took = w.watch.since - last
	}
	r.Callers, r.Requests, r.Connections = len(w.meter.outsiders), w.meter.outsideRequests, w.meter.connections
	return r, w.failure
}

// boot schedules the boots, and returns the time of the last one.
func (c *ColdStart) boot(w *World) (last time.Duration) {
	founder := c.FoundersAfter
	for i := range w.hosts {
		h, after := &w.hosts[i], time.Duration(w.rng.Int64N(int64(time.Second)))
		if w.isFounder(h) && c.FoundersAfter > 0 {
			after, founder = founder, founder+c.FoundersApart
		} else if !w.isFounder(h) && c.Dead != nil && c.Dead(i%w.PerGroup) {
			continue
		}
		w.After(after, h.boot)
		last = max(last, w.Now+after)
	}
	return last
}
