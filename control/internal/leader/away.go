package leader

import (
	"rollcall/control/internal/member"
	"rollcall/control/rules"
)

// This file applies the rule for a cluster that was away (see protocol.ReturnTime) to a top level that regains its
// quorum without a restart. Its view still contains every node, and the ports of a network rarely return together. A
// member that no leader has heard since the outage therefore keeps its slot until it has had time to come back. Its
// lease ends as usual. Seats do not wait, because no node leaves the view with one.

// awaitMissing gives that time to the members of the view with which the term begins. The time is already over unless
// this node has recently been without a leader for long.
func (l *Leader) awaitMissing(n *member.State) {
	missing := l.proposer.view.New
	if n.Away.LastSeenAt.Before(n.Reg.BeatAt) { // Another term has come between the outage and this one.
		missing = missing.Minus(n.Reg.Heard)
	}
	for s := range missing.All() {
		l.failures.returnBy[s] = n.Away.ReturnBy
	}
}

// isAwaited reports whether a silent member still has time to come back.
func (l *Leader) isAwaited(n *member.State, slot uint16) bool {
	return n.Now.Before(l.failures.returnBy[slot])
}

// NoteAsking shortens the time of the member in a slot, because a running node has no view until that member returns
// or is removed (G8). That node is the member's next incarnation, or belongs to its group.
func (ad *admitter) NoteAsking(n *member.State, slot uint16) {
	ad.failures.returnBy[slot] = shortenedWait(n, ad.failures.returnBy[slot], n.Now)
}

// shortenedWait returns the end of a wait that would last until returnBy, if a node has depended on it since askedAt.
func shortenedWait(n *member.State, returnBy, askedAt rules.Time) rules.Time {
	return min(returnBy, askedAt.Add(n.Cfg.FoundWait))
}

// stopAwaitingVoters ends the time of all missing voters. They still count in the quorum, so they could block a
// graceful departure, and the host that leaves is switched off a few seconds later.
func (l *Leader) stopAwaitingVoters(n *member.State) {
	for s := range rules.Voters(n.Cfg.Level, l.proposer.view.New).All() {
		delete(l.failures.returnBy, s)
	}
}
