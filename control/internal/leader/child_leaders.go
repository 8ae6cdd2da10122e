package leader

import (
	"time"

	"rollcall/control/internal/handover"
	"rollcall/control/internal/member"
	"rollcall/control/rules"
)

// KeepsSlot reports whether a failed member keeps its slot for now. It does while it has time to come back (see
// away.go), and a child group also does while a successor may still ask for the slot. Silent voters from that group are
// kept as long as that, so that one view removes them all.
func (l *Leader) KeepsSlot(n *member.State, slot uint16) bool {
	if n.Cfg.Level == 0 {
		return l.isAwaited(n, slot)
	}
	if slot >= rules.FirstSeat {
		entry := l.proposer.roster.At(slot)
		if entry == nil {
			return false
		}
		group := l.admitter.groupOf(n, entry.Name)
		leaderIsSilent := l.failures.suspects.Has(group)
		return leaderIsSilent && (!l.failures.failed.Has(group) || l.mayStillElect(n, group))
	}
	// A root that does not know the last epoch can publish none before every group has reported or is removed.
	mayReturn := l.isAwaited(n, slot) && n.Children.Decided != nil
	return mayReturn || l.mayStillElect(n, slot)
}

// A representative that releases its group's slot speaks only for itself. It may be leaving gracefully, or it may have
// lost leadership because of a bad link and know nothing about its successor, whose request may be delayed. The group
// is therefore treated as if its leader were silent: it stays in the view while TCP probes show that it can elect
// another leader.

// noteRetired records that the representative of a child group has asked to leave.
func (l *Leader) noteRetired(n *member.State, slot uint16) {
	if l.failures.retired.Or(l.failures.leaving).Has(slot) {
		return
	}
	l.failures.retired.Set(slot)
	l.failures.retiredAt[slot] = n.Now
}

// releaseRetired marks retired slots for removal once there is no reason to wait for a successor. After the cluster was
// away, a former leader may be back before the rest of its group.
func (l *Leader) releaseRetired(n *member.State) {
	for s := range l.failures.retired.All() {
		mayElect := handover.AwaitsElection(n, s, l.failures.retiredAt[s]) || n.Now.Before(n.Away.ReturnBy)
		if !handover.MayHaveSuccessor(n, s) || !mayElect {
			l.failures.retired.Clear(s)
			l.failures.leaving.Set(s)
		}
	}
}

// mayStillElect reports whether the leader in a slot has been silent too briefly for its group to have elected a
// successor.
//
// The silence is counted from no earlier than k+1 intervals before this node's election, which is how long the node
// waited and probed as a follower. An older answer belongs to an earlier election and says nothing about the time
// since, because followers send no probes while they have a leader.
func (l *Leader) mayStillElect(n *member.State, slot uint16) bool {
	h := &n.Tally.Heard[slot]
	since := max(h.ReplyAt, h.AnswerAt, l.proposer.tenures[slot].at)
	if earliest := l.proposer.electedAt.Add(-time.Duration(n.Cfg.Rounds+1) * n.Cfg.Interval); since.Before(earliest) {
		since = earliest
	}
	return handover.AwaitsElection(n, slot, since)
}
