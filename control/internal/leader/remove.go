package leader

import (
	"slices"
	"strings"

	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// ProposeRemovals proposes one view without all failed members, once no other member is suspected or the wait for
// the suspects is over.
func (l *Leader) ProposeRemovals(n *member.State) {
	withheld := l.withheldRemovable(n)
	out, gone := withheld, l.failures.failed.Or(l.failures.leaving).And(l.proposer.view.New)
	if !l.proposer.decided || gone.Or(out).Empty() {
		return
	}
	doubtful := l.failures.suspects.And(l.proposer.view.New).Minus(l.failures.failed)
	if !l.failures.failed.Minus(l.failures.rebooted).Empty() && !doubtful.Empty() && n.Now.Before(l.failures.removeBy) {
		return
	}
	for s := range gone.All() {
		if l.admitter.hasSuccessor(s) {
			continue
		}
		needsNoFence := l.failures.rebooted.Has(s) || l.failures.leaving.Has(s) && isSeat(n, s)
		fenced := l.failures.failed.Has(s) && l.memberLeaseEnded(n, s)
		if needsNoFence || fenced && !l.KeepsSlot(n, s) {
			out.Set(s)
		}
	}
	// Members that leave gracefully still vote, so they count towards the quorum.
	available := l.proposer.view.New.Minus(l.failures.suspects).Minus(l.failures.failed)
	if out.And(l.failures.failed).Empty() {
		// No member to be removed has failed, so the removal can wait until a quorum is certain.
		available = l.answering(n, available)
	}
	if l.proposer.awaitsFounders(n, available.Minus(out)) {
		// Healthy voters stay until the founders have recorded the last view, so that they do not delay the removal of
		// failed members.
		out = out.Minus(rules.Voters(n.Cfg.Level, out).Minus(l.failures.failed))
	}
	remaining := l.proposer.view.New.Minus(out)
	if out.Empty() || !n.IsQuorum(available.And(remaining), remaining) || !n.IsQuorum(available, l.proposer.view.New) {
		return
	}
	e, displaced := protocol.Event{Missed: l.failures.firstMissedAt}, l.admitter.displaced()
	for s := range out.All() {
		var why string
		switch {
		case l.leavingVoters(n).Has(s):
			why = "left gracefully"
		case l.failures.leaving.Has(s):
			why = "no longer leads its group"
		case l.failures.failed.Has(s):
			why = l.failures.reasons[s]
		case l.admitter.surplus.Has(s):
			why = "its seat went to another node"
		case displaced.Has(s):
			why = "replaced by a later generation of its group"
		default:
			why = "daemon unresponsive for longer than agent_grace"
		}
		e.Evidence = append(e.Evidence, l.evidence(n, s, why))
	}
	e.Why = reasonsOf(e.Evidence)
	stale := withheld.And(l.daemonsSilentFor(n, n.Cfg.DaemonGrace)) // The rest of withheld is removed in any case.
	if l.proposer.propose(n, remaining, l.proposer.roster, e); !l.proposer.decided {
		l.proposer.removedAsSilent = out.Minus(l.failures.rebooted).Minus(l.failures.leaving).Minus(withheld)
		l.proposer.removedAsStale = out.And(stale)
	}
}

// isSeat reports whether a slot is a seat above level 0. No view depends on the lease of a seat.
func isSeat(n *member.State, slot uint16) bool { return n.Cfg.Level > 0 && slot >= rules.FirstSeat }

// reasonsOf lists the distinct reasons for the removals of one view.
func reasonsOf(evidence []protocol.Evidence) string {
	var reasons []string
	for i := range evidence {
		if why := evidence[i].Why; !slices.Contains(reasons, why) {
			reasons = append(reasons, why)
		}
	}
	return strings.Join(reasons, ", ")
}

// answering returns the members of b that have replied recently, and can therefore be expected to vote. A member that
// crashed a moment ago is not a suspect yet. If the leader relied on its vote to let another member leave, the
// remaining members might never reach a quorum.
func (p *proposer) answering(n *member.State, b rules.Bitmap) rules.Bitmap {
	for s := range b.All() {
		if s != n.Reg.Slot && !p.heardRecently(n, s) {
			b.Clear(s)
		}
	}
	return b
}

// evidence returns what the leader has observed about a member that it removes.
func (l *Leader) evidence(n *member.State, slot uint16, why string) protocol.Evidence {
	t, h := n.Tally, &n.Tally.Heard[slot]
	e := protocol.Evidence{
		Name: n.NameOf(slot), Slot: slot, LastReply: h.ReplyAt, Missed: l.missed(n, slot), Left: l.failures.leaving.Has(slot), Why: why,
		Round: t.Round, Answered: h.Round, Relayed: t.Relayed.Has(slot),
	}
	if entry := l.proposer.roster.At(slot); entry != nil && min(len(entry.Rails), len(n.Cfg.Self.Rails)) > 1 {
		e.Rails = h.Rails
	}
	if t.Doubtful.Has(slot) {
		e.Through = n.NamesOf(t.AsksThrough())
	}
	return e
}

// memberLeaseEnded reports whether a member's lease has certainly ended. The lease of an accused member had ended when
// the previous leader accused it, and it cannot have been extended unless the member has answered since.
func (l *Leader) memberLeaseEnded(n *member.State, slot uint16) bool {
	return l.failures.accused.Has(slot) && !l.proposer.hasHeardFrom(n, slot) || l.proposer.hasLeaseEnded(n, n.Tally.Heard[slot].ReplyAt)
}
