package policy

import (
	"slices"
	"time"
)

// Registry is the ledger of a launcher. The launcher keeps it in memory, and answers its guards from it.
type Registry struct {
	timing   Timing
	plan     Plan
	stopping bool
	ended    bool
	guards   map[string]guardRecord // guards maps the ID of each connected guard to its record.
	// permitEnds holds the end of each node's last permit. It outlasts the guard's connection.
	permitEnds []time.Duration
	// incarnations holds the Sync.Incarnation of the last request from each node.
	incarnations []uint64
	mandate      mandate
	// needsMandate is false if no guard can requeue the job, and if a lost quorum may never return. A dead guard would
	// then pause the other ranks permanently, and the pause would protect no other start.
	needsMandate bool
	// deserted is true if a guard of the plan has exited after the end of the mandate. That guard may have lost the
	// launcher.
	deserted bool
}

type guardRecord struct {
	node int  // node is the index of the guard's node, or -1 if the launcher does not know that node.
	last Sync // last is the guard's last request.
}

// NewRegistry returns an empty ledger for a job.
func NewRegistry(c Config) *Registry {
	return &Registry{
		timing: c.Timing, plan: c.FirstPlan(), guards: map[string]guardRecord{}, needsMandate: c.Scheduled || !c.HasOwnCluster,
		permitEnds: make([]time.Duration, len(c.Nodes)), incarnations: make([]uint64, len(c.Nodes)),
	}
}

// Observe reads a view whose only node is the launcher's. It must precede each call of Answer, Drop and Sync, with
// the same time. That time must be read before the view.
func (r *Registry) Observe(v View, now time.Duration) {
	m := &r.mandate
	if m.observe(v, r.timing.Term(), now); !m.isLeased && !r.deserted && !r.hasGuards() { // No guard can have lost it.
		m.vouched, m.end = m.current, now+r.timing.Term()
		m.observe(v, r.timing.Term(), now)
	}
}

// Answer records the request of a guard on a node, and returns the snapshot for that guard.
func (r *Registry) Answer(guard string, node int, s Sync, now time.Duration) Ledger {
	if r.guards[guard] = (guardRecord{node, s}); node >= 0 {
		r.incarnations[node] = s.Incarnation
	}
	if s.Poll == r.mandate.poll {
		r.mandate.excuse(guard, r.timing.Term())
	}
	if s.Restarts == r.plan.Restarts {
		mayStop := node < 0 || r.isInPlan(guard) // A guard outside the plan has no ranks, and does not requeue on its own.
		if r.stopping = r.stopping || s.Stopping && mayStop || r.deserted; s.Permit && !r.stopping && node >= 0 {
			r.permitEnds[node] = now + withDrift(r.timing.Term()) + signalMargin
		}
	}
	if !r.mandate.isLeased { // Only requests start polls, so a job whose guards need nothing sends nothing.
		r.pollIfDue(now)
	}
	snapshot := r.Summary()
	snapshot.Unpolled = !r.isInPlan(guard)
	if r.needsMandate {
		snapshot.Shortfall = r.shortfall(now)
	}
	return snapshot
}

// shortfall returns the age of the mandate's evidence, but at most Term.
func (r *Registry) shortfall(now time.Duration) time.Duration {
	return r.timing.Term() - max(r.mandate.end-now, 0)
}

// confirm returns the age of the evidence that no guard has lost the launcher, and seeks newer evidence.
func (r *Registry) confirm(now time.Duration) time.Duration {
	if r.mandate.isLeased {
		return 0
	}
	if r.poll(now); r.deserted {
		return r.timing.Term()
	}
	return r.shortfall(now)
}

// pollIfDue calls poll, unless the last poll is recent.
func (r *Registry) pollIfDue(now time.Duration) {
	if m := &r.mandate; m.poll == 0 || now >= m.polledAt+r.timing.Recheck()/2 {
		r.poll(now)
	}
}

// poll starts a poll, unless the last one is incomplete.
func (r *Registry) poll(now time.Duration) {
	m := &r.mandate
	if r.stopping || len(m.awaited) > 0 {
		return
	}
	guards := map[string]bool{}
	for id := range r.guards {
		if r.isInPlan(id) {
			guards[id] = true
		}
	}
	m.startPoll(guards, now)
}

// isInPlan reports whether a guard is connected, and runs on a node of the current plan.
func (r *Registry) isInPlan(guard string) bool {
	g, isKnown := r.guards[guard]
	_, found := slices.BinarySearch(r.plan.Nodes, g.node)
	return isKnown && found
}

func (r *Registry) hasGuards() bool {
	for id := range r.guards {
		if r.isInPlan(id) {
			return true
		}
	}
	return false
}

// setPlan replaces the plan, and stops waiting for the guards of other nodes.
func (r *Registry) setPlan(p Plan) {
	if p.Restarts > r.plan.Restarts {
		r.stopping, r.deserted = false, false
	}
	r.plan = p
	for id := range r.mandate.awaited {
		if !r.isInPlan(id) {
			r.mandate.excuse(id, r.timing.Term())
		}
	}
}

// Summary returns the part of the ledger that guards need.
func (r *Registry) Summary() Ledger {
	return Ledger{Plan: &Plan{Restarts: r.plan.Restarts}, Stopping: r.stopping, Ended: r.ended, Poll: r.mandate.poll}
}

// Drop forgets a guard that has exited.
func (r *Registry) Drop(guard string, now time.Duration) {
	r.deserted = r.deserted || r.isInPlan(guard) && now >= r.mandate.end
	r.mandate.excuse(guard, r.timing.Term())
	delete(r.guards, guard)
}

// End records that the launcher exits.
func (r *Registry) End() { r.ended = true }

// Sync carries out the launcher's own request, and returns a snapshot whose ReadAt is not set. A plan with a refusal is
// returned but not stored, because the guards must not follow it.
func (r *Registry) Sync(s Sync, now time.Duration) *Ledger {
	r.stopping = r.stopping || s.Stopping && s.Restarts == r.plan.Restarts
	if p := s.Proposal; p != nil && p.Refusal != "" {
		return &Ledger{Plan: p}
	} else if p != nil && p.Restarts >= r.plan.Restarts {
		r.setPlan(*p)
	}
	guards, running := make([]int, len(r.permitEnds)), make([]int, len(r.permitEnds))
	for _, g := range r.guards {
		if g.node < 0 || hasRebooted(g.last.Incarnation, r.incarnations[g.node]) {
			continue
		}
		if guards[g.node]++; !g.last.Stopped || g.last.Restarts != r.plan.Restarts {
			running[g.node]++
		}
	}
	snapshot := &Ledger{Plan: new(r.plan), Stopping: r.stopping, Incarnations: slices.Clone(r.incarnations)}
	if s.Confirm {
		snapshot.Shortfall = r.confirm(now)
	}
	m := &r.mandate
	haveAnswered := m.poll > 0 && len(m.awaited) == 0 && now < m.polledAt+r.timing.Term()
	if s.Ready && !haveAnswered {
		r.pollIfDue(now)
	}
	for i, end := range r.permitEnds {
		if haveAnswered && guards[i] > 0 {
			snapshot.Ready = append(snapshot.Ready, i)
		}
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
