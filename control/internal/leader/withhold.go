package leader

import (
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/rules"
)

// daemonsSilentFor returns the members whose daemons have not updated their timestamps for longer than age, according
// to their kernels' last replies. It does not matter whether the process exists, because a daemon that has exited gets
// the same time to restart.
func (l *Leader) daemonsSilentFor(n *member.State, age time.Duration) (b rules.Bitmap) {
	for s := l.proposer.view.New.First(); s < rules.Slots; s = l.proposer.view.New.Next(s + 1) {
		m := &n.Tally.Members[s]
		if n.Tally.Heard[s].Answered != 0 && time.Duration(m.AgentAgeMS)*time.Millisecond > age {
			b.Set(s)
		}
	}
	return b
}

// untilGraceExpires returns the time until the next daemon can have been silent for longer than Config.AgentGrace.
func (l *Leader) untilGraceExpires(n *member.State) time.Duration {
	oldest, grace := time.Duration(0), n.Cfg.AgentGrace
	for s := l.proposer.view.New.First(); s < rules.Slots; s = l.proposer.view.New.Next(s + 1) {
		if age := time.Duration(n.Tally.Members[s].AgentAgeMS) * time.Millisecond; n.Tally.Heard[s].Answered != 0 && age <= grace {
			oldest = max(oldest, age)
		}
	}
	return grace - oldest + 2*n.Cfg.Interval // Allow two intervals for the member's kernel to report it.
}

// withholding tracks the removal of members whose kernels still answer. These are:
//
//   - members whose daemons have been silent for longer than Config.AgentGrace, if on_stale is "remove";
//   - leaving members that may run VMs;
//   - above level 0, members that no longer lead their group, lead an outdated generation, or hold a surplus seat.
//
// Every reply that the leader lists as heard extends a lease. The leader therefore first stops listing these members.
// Their leases end within L of the last listed reply (lease rule 3), and then the leader removes them. If a silent
// daemon returns before that, its member is listed again.
type withholding struct {
	from rules.Bitmap
	// since holds, by slot, when the leader first saw the tally withhold the lease. It is zero if that has not
	// happened.
	since map[uint16]rules.Time
}

// withhold decides which members' leases must no longer be extended, and records when the tally has applied that
// decision.
func (l *Leader) withhold(n *member.State) {
	w := &l.withheld
	slots := l.leadersLeaving(n).Or(l.scheduler.LeavingHosts(n, l.failures.leaving)).Or(l.admitter.displaced()).Or(l.admitter.surplusSeats(n))
	if n.Cfg.RemoveStale {
		slots = slots.Or(l.daemonsSilentFor(n, n.Cfg.AgentGrace))
		n.WakeAt(n.Now.Add(l.untilGraceExpires(n)))
	}
	slots.Clear(n.Reg.Slot)
	if w.since == nil && !slots.Empty() {
		w.since = map[uint16]rules.Time{}
	}
	for s := slots.First(); s < rules.Slots; s = slots.Next(s + 1) {
		switch {
		case !w.from.Has(s) || !n.Tally.Withheld.Has(s):
			w.since[s] = 0
		case w.since[s] == 0:
			w.since[s] = n.Now
		}
	}
	reassigned := l.proposer.reassignedSlots(n)
	if !reassigned.Empty() {
		n.WakeAt(n.Now.Add(n.Cfg.Interval))
	}
	l.proposer.heartbeatChanged = l.proposer.heartbeatChanged || slots.Or(reassigned) != n.Tally.Withheld
	w.from = slots
}

// leadersLeaving returns the slots of child groups whose leaders have asked to leave. Such a leader has given up its
// own lease, but the leases of its group's members depend on the slot's lease and must expire first. A slot that a
// successor has requested is excluded, because it passes to that successor.
func (l *Leader) leadersLeaving(n *member.State) (b rules.Bitmap) {
	if n.Cfg.Level > 0 {
		b = l.failures.leaving.And(l.proposer.view.New)
		for s := b.First(); s < rules.Slots; s = b.Next(s + 1) {
			if s >= rules.FirstSeat || l.admitter.hasSuccessor(s) {
				b.Clear(s)
			}
		}
	}
	return b
}

// withheldRemovable returns the members whose leases are withheld, once all of these leases have certainly ended. Until
// then it returns none, so that one view removes them all.
func (l *Leader) withheldRemovable(n *member.State) rules.Bitmap {
	w := &l.withheld
	for s := w.from.First(); s < rules.Slots; s = w.from.Next(s + 1) {
		if w.since[s] == 0 || !l.proposer.hasLeaseEnded(n, w.since[s]) {
			return rules.Bitmap{}
		}
	}
	return w.from.And(l.proposer.view.New)
}
