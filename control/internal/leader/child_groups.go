package leader

import (
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

// leaderPatience is how long it takes a group to have its next leader. One that hears nobody any more beats for k
// rounds, and its members stand k+1 intervals later, the second of them another one after the first.
func (l *Leader) leaderPatience(n *member.State) time.Duration {
	below := n.Cfg.Rounds / 2
	return time.Duration(2*below+4) * n.Cfg.Interval
}

// KeepsSlot reports whether the slot of a child group's silent leader must be kept, because a successor has asked
// for it or still may. Silent voters from that group are kept equally long, so that one view removes them all.
func (l *Leader) KeepsSlot(n *member.State, slot uint16) bool {
	if n.Cfg.Level == 0 {
		return false
	}
	if slot >= rules.FirstSeat {
		entry := l.Proposer.Roster.At(slot)
		if entry == nil {
			return false
		}
		group := l.Admitter.GroupOf(n, entry.Name)
		return group < rules.FirstSeat && l.Failures.Suspects.Has(group) && (!l.Failures.Failed.Has(group) || l.silentBriefly(n, group))
	}
	return l.Admitter.HasSuccessor(slot) || l.silentBriefly(n, slot)
}

// awaitsElection reports whether a group is still kept that has had no known leader since the given time. The time for
// an election runs only while probes reach a quorum of the group.
func (l *Leader) awaitsElection(n *member.State, slot uint16, since rules.Time) bool {
	patience := protocol.LeaderlessGroupTimeout
	var k member.ProbeResult
	if n.Probes != nil {
		k = n.Probes.Result(slot)
	}
	switch {
	case k.Gone:
		return false
	case k.ElectableSince != 0 || k.Blind:
		since, patience = max(since, k.ElectableSince), protocol.GroupElectionTimeout
	}
	return n.Now.Since(since) < max(patience, l.leaderPatience(n))
}

// Who gives the slot of a group up speaks for itself alone. It may leave by order, or have lost the lead for a bad link
// and know nothing of its successor, whose request may be late. So the group is kept as if its leader were silent: for
// as long as knocks find that it can have another.

// NoteRetired records that the representative of a child group has asked to leave.
func (l *Leader) NoteRetired(n *member.State, slot uint16) {
	if l.Failures.Retired.Or(l.Failures.Leaving).Has(slot) {
		return
	}
	if l.Failures.RetiredAt == nil {
		l.Failures.RetiredAt = map[uint16]rules.Time{}
	}
	l.Failures.Retired.Set(slot)
	l.Failures.RetiredAt[slot] = n.Now
}

// releaseRetired has those slots go for which no successor is to be waited for.
func (l *Leader) releaseRetired(n *member.State) {
	for s := l.Failures.Retired.First(); s < rules.Slots; s = l.Failures.Retired.Next(s + 1) {
		if g := n.Children.At(s); g == nil || g.Len() <= 1 || !l.awaitsElection(n, s, l.Failures.RetiredAt[s]) {
			l.Failures.Retired.Clear(s)
			l.Failures.Leaving.Set(s)
		}
	}
}

// silentBriefly reports whether the leader in a slot is silent for too short a time for others of its group to lead.
// If this node was elected since, it has waited for k+1 intervals, and probed meanwhile. An answer from before
// that is one to a probe of an earlier silence: followers ask nobody in between.
func (l *Leader) silentBriefly(n *member.State, slot uint16) bool {
	h := &n.Tally.Heard[slot]
	since := max(h.EchoAt, h.AnswerAt, l.Proposer.Tenures[slot].At)
	if earliest := l.Proposer.ElectedAt.Add(-time.Duration(n.Cfg.Rounds+1) * n.Cfg.Interval); since == 0 || since.Before(earliest) {
		since = earliest
	}
	return l.awaitsElection(n, slot, since)
}
