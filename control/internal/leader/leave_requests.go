package leader

import (
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// leaveRequestTTL is how long a request to leave outlasts the waits for leases. A running daemon repeats its request
// much sooner, and a stopped daemon becomes stale within this time even if it had announced a sleep.
const leaveRequestTTL = protocol.MaxStepInterval + 2*staleAfter

// NoteLeave schedules the removal of a member that leaves gracefully.
func (l *Leader) NoteLeave(n *member.State, from *rules.Peer) {
	switch s := l.proposer.roster.Held(from); {
	case s == nil || !l.proposer.view.New.Has(s.Slot):
	case n.Cfg.Level == 1 && s.Slot < rules.FirstSeat:
		l.noteRetired(n, s.Slot)
	default:
		l.failures.leaving.Set(s.Slot)
		l.failures.askedToLeaveAt[s.Slot] = n.Now
		l.stopAwaitingVoters(n)
	}
}

// leavingVoters returns the leaving members without the representatives of child groups.
func (l *Leader) leavingVoters(n *member.State) rules.Bitmap {
	return rules.Voters(n.Cfg.Level, l.failures.leaving)
}

// expireLeaveRequests forgets the requests that voters no longer repeat. No message cancels a request, and the removal
// of a voter can be blocked for any time. A member that stays after all would have no lease for that long (G8).
//
// Only the silence of a running daemon counts. A single request suffices for a removal that is not blocked, because
// that waits for less than three lease lengths.
func (l *Leader) expireLeaveRequests(n *member.State) {
	stopped := l.failures.suspects.Or(l.daemonsSilentFor(n, staleAfter))
	for s := range l.leavingVoters(n).Minus(stopped).All() {
		if n.Now.Since(l.failures.askedToLeaveAt[s]) > 3*n.Cfg.LeaseLength()+leaveRequestTTL {
			l.failures.leaving.Clear(s)
		}
	}
}
