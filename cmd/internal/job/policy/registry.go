package policy

import "time"

// Registry is the ledger of a launcher. The launcher keeps it in memory, and answers its guards from it.
type Registry struct {
	timing   Timing
	plan     Plan
	stopping bool
	ended    bool
	guards   map[string]guardRecord // guards maps the ID of each connected guard to its record.
	// permitEnds holds the end of each node's last permit. It outlasts the guard's connection.
	permitEnds []time.Duration
}

type guardRecord struct {
	node int  // node is the index of the guard's node, or -1 if the launcher does not know that node.
	last Sync // last is the guard's last request.
}

// NewRegistry returns an empty ledger for a job.
func NewRegistry(c Config) *Registry {
	return &Registry{timing: c.Timing, guards: map[string]guardRecord{}, permitEnds: make([]time.Duration, len(c.Nodes))}
}

// Answer records the request of a guard on a node, and returns the snapshot for that guard.
func (r *Registry) Answer(guard string, node int, s Sync, now time.Duration) Ledger {
	r.guards[guard] = guardRecord{node, s}
	if s.Restarts == r.plan.Restarts {
		if r.stopping = r.stopping || s.Stopping; s.Permit && !r.stopping && node >= 0 {
			r.permitEnds[node] = now + withDrift(r.timing.Term()) + signalMargin
		}
	}
	return r.Summary()
}

// Summary returns the part of the ledger that guards need.
func (r *Registry) Summary() Ledger {
	return Ledger{Plan: &Plan{Restarts: r.plan.Restarts}, Stopping: r.stopping, Ended: r.ended}
}

// Drop forgets a guard that has exited.
func (r *Registry) Drop(guard string) { delete(r.guards, guard) }

// End records that the launcher exits.
func (r *Registry) End() { r.ended = true }

// Sync carries out the launcher's own request, and returns a snapshot whose ReadAt is not set. A plan with a refusal is
// returned but not stored, because the guards must not follow it.
func (r *Registry) Sync(s Sync, now time.Duration) *Ledger {
	r.stopping = r.stopping || s.Stopping && s.Restarts == r.plan.Restarts
	if p := s.Proposal; p != nil && p.Refusal != "" {
		return &Ledger{Plan: p}
	} else if p != nil && p.Restarts > r.plan.Restarts {
		r.plan, r.stopping = *p, false
	}
	guards, running := make([]int, len(r.permitEnds)), make([]int, len(r.permitEnds))
	for _, g := range r.guards {
		if g.node < 0 {
			continue
		}
		if guards[g.node]++; !g.last.Stopped || g.last.Restarts != r.plan.Restarts {
			running[g.node]++
		}
	}
	snapshot := &Ledger{Plan: new(r.plan), Stopping: r.stopping}
	for i, end := range r.permitEnds {
		if guards[i] == 0 {
			snapshot.Unguarded = append(snapshot.Unguarded, i)
		} else if running[i] == 0 {
			snapshot.Stopped = append(snapshot.Stopped, i)
		}
		if now < end {
			snapshot.Permitted = append(snapshot.Permitted, i)
		}
	}
	return snapshot
}
