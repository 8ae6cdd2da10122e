package leader

import (
	"rollcall/control/internal/member"
	"rollcall/control/rules"
)

// This file applies the rule for a cluster that was away (see protocol.ReconnectTime) to a top level that regains its
// quorum without a restart. Its view still contains every node, and the ports of a network rarely return together. A
// member that no leader has heard since the outage therefore keeps its slot until it has had time to come back. Its
// lease ends as usual. Seats do not wait, because no node leaves the view with one.

// awaitMissing gives that time to the members of the view with which the term begins. The time is already over unless
// this node has recently been without a leader for long.
func (l *Leader) awaitMissing(n *member.State) {
	missing := l.proposer.view.New
	if n.Away.LastSeenAt.Before(n.Reg.HeartbeatAt) { // Another term has come between the outage and this one.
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

// stopAwaitingVoters ends the time of all missing voters. They still count in the quorum, so they could block a
// graceful departure, and the host that leaves is switched off a few seconds later.
func (l *Leader) stopAwaitingVoters(n *member.State) {
	for s := range rules.Voters(n.Cfg.Level, l.proposer.view.New).All() {
		delete(l.failures.returnBy, s)
	}
}
