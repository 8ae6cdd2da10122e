package leader

import (
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// childElectionTime estimates how long a child group needs to elect a leader. A leader that receives no replies
// keeps sending heartbeats for k rounds. Its first successor becomes a candidate k+1 intervals later, and the second
// one interval after that.
//
// The estimate matters only if it exceeds the fixed timeouts in awaitsElection, which it does at long intervals.
func childElectionTime(n *member.State, rounds int) time.Duration {
	return time.Duration(2*rounds+4) * n.Cfg.Interval
}

// longestElection returns how long the root keeps a group without a leader that may be reachable. It allows for daemons
// that are configured with more rounds than this one.
func longestElection(n *member.State) time.Duration {
	return max(protocol.GroupElectionTimeout, childElectionTime(n, rules.RoundsMax))
}

// KeepsSlot reports whether the slot of a child group's silent leader must be kept, because a successor has asked
// for it or still may. Silent voters from that group are kept equally long, so that one view removes them all.
func (l *Leader) KeepsSlot(n *member.State, slot uint16) bool {
	if n.Cfg.Level == 0 {
		return false
	}
	if slot >= rules.FirstSeat {
		entry := l.proposer.roster.At(slot)
		if entry == nil {
			return false
		}
		group := l.admitter.groupOf(n, entry.Name)
		return group < rules.FirstSeat && l.failures.suspects.Has(group) && (!l.failures.failed.Has(group) || l.mayStillElect(n, group))
	}
	return l.admitter.hasSuccessor(slot) || l.mayStillElect(n, slot)
}

// awaitsElection reports whether a group that has had no known leader since the given time still stays in the view.
// Only TCP probes can show that the group is gone. Otherwise it gets the time for an election, which starts again
// whenever a quorum of the group becomes reachable.
func (l *Leader) awaitsElection(n *member.State, slot uint16, since rules.Time) bool {
	var k member.ProbeResult
	if n.Probes != nil {
		k = n.Probes.Result(slot)
	}
	timeout := longestElection(n)
	if n.Cfg.Level > 1 || !mayHaveSuccessor(n, slot) { // Only level 1 sends probes.
		timeout = max(protocol.LeaderlessGroupTimeout, childElectionTime(n, n.Cfg.Rounds-2)) // See rules.RoundsAt.
	}
	return !k.Gone && n.Now.Since(max(since, k.ElectableSince)) < timeout
}

// mayHaveSuccessor reports whether the last view may contain other nodes of a child group than its leader. While the
// root does not know that view, the group's state may be missing or outdated. A new leader below the top level never
// knows it, and would always wait for a failed group.
func mayHaveSuccessor(n *member.State, slot uint16) bool {
	g := n.Children.At(slot)
	return n.Children.IsTop && n.Children.Decided == nil || g != nil && g.Len() > 1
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

// releaseRetired marks retired slots for removal once there is no reason to wait for a successor.
func (l *Leader) releaseRetired(n *member.State) {
	for s := range l.failures.retired.All() {
		if !mayHaveSuccessor(n, s) || !l.awaitsElection(n, s, l.failures.retiredAt[s]) {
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
	since := max(h.EchoAt, h.AnswerAt, l.proposer.tenures[slot].at)
	if earliest := l.proposer.electedAt.Add(-time.Duration(n.Cfg.Rounds+1) * n.Cfg.Interval); since == 0 || since.Before(earliest) {
		since = earliest
	}
	return l.awaitsElection(n, slot, since)
}

// OfferGroupState accepts the state of a child group from the named node, and reports whether the next view must
// include it. While the group's slot is in the view, the leader uses only a state from the slot's holder. Any other
// state is stored for later.
func (l *Leader) OfferGroupState(n *member.State, slot uint16, g *view.Group, from string) bool {
	if holder := l.proposer.roster.At(slot); !l.proposer.InView().Has(slot) || holder != nil && holder.Name == from {
		return n.Children.Offer(g)
	}
	n.Children.StoreEarly(slot, g, from)
	return false
}
