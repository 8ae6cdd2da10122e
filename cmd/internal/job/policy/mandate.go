package policy

import "time"

// mandate is the time for which a launcher may confirm that its plan is current. Guards that lose the launcher end
// their ranks and can requeue the job, and a launcher that is cut off does not learn of that. It therefore needs
// evidence that no guard has lost it. The evidence is either its own lease, or a poll that all guards of the plan have
// answered.
type mandate struct {
	end time.Duration // end is Term after the last evidence.
	// current is the launcher's membership in the last valid view, and vouched is a membership during which no guard
	// had lost the launcher. The lease is evidence only if both are the same.
	current, vouched membership
	isLeased         bool // isLeased is true if the lease was evidence at the last observation.

	poll     int             // poll is the number of the last poll, or 0.
	polledAt time.Duration   // polledAt is the start of that poll.
	polledAs membership      // polledAs is the launcher's membership at that time.
	awaited  map[string]bool // awaited holds the guards that have not answered that poll.
}

// observe reads a view whose only node is the launcher's.
func (m *mandate) observe(v View, term, now time.Duration) {
	if m.isLeased = false; now >= v.LeaseEnd {
		return
	}
	m.current = membership{v.Instance, v.Incarnations[0]}
	if m.isLeased = m.current == m.vouched; m.isLeased {
		m.end = now + term
	}
}

// startPoll starts a poll of the given guards.
func (m *mandate) startPoll(guards map[string]bool, now time.Duration) {
	m.poll, m.polledAt, m.polledAs, m.awaited = m.poll+1, now, m.current, guards
}

// excuse stops waiting for a guard. The poll becomes evidence when no guard is left.
func (m *mandate) excuse(guard string, term time.Duration) {
	if !m.awaited[guard] {
		return
	}
	if delete(m.awaited, guard); len(m.awaited) == 0 {
		m.vouched, m.end = m.polledAs, max(m.end, m.polledAt+term)
	}
}
