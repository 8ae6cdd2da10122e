package join

import (
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// fallback paces the requests that a node sends to the contacts if it does not speak for its group. Such a node needs
// the contacts if its peers are dead, or if their names do not resolve. A contact then redirects it by address to its
// group's relay or leader. One fallback asks up to fallbackTries contacts.
type fallback struct {
	endedAt  rules.Time // when the last fallback ended; 0: there was none
	tries    int        // contacts that the current fallback has asked; 0: none is in progress
	triedAt  rules.Time // when it asked the last of them
	asked    int        // contacts that all fallbacks together have asked
	answered bool       // whether a running cluster has answered since the last fallback began
	futile   int        // fallbacks that a running cluster answered without admitting the node
}

const (
	// FallbackAfter is the least time that peers get to answer.
	FallbackAfter    = 500 * time.Millisecond
	fallbackPerNode  = time.Millisecond              // so the contacts get about 1,000 fallbacks a second at most
	maxFallbackPause = 2 * protocol.MaxRetryInterval // limits the backoff after futile fallbacks
	fallbackTries    = 3                             // contacts that one fallback asks, if their answers lead nowhere
	// CheckInPerRank is multiplied by a node's rank to give the pause between its fallbacks while its relay answers but
	// makes no progress. It must be short, because a relay without frames blocks its group until another node asks.
	CheckInPerRank = 10 * time.Second
)

// fallbackDue returns when a node that does not speak for its group asks a contact next. The nodes of a group take
// turns by rank.
func (r *relaying) fallbackDue(n *member.State) rules.Time {
	f := &r.fallback
	if f.tries > 0 {
		return f.triedAt.Add(protocol.PromptRetryInterval)
	}
	rank := time.Duration(r.OwnRank(n))
	period := time.Duration(n.Cfg.NodeCount()) * fallbackPerNode
	alone := n.Since
	if r.Keeper.at != 0 {
		alone = r.Keeper.at.Add(protocol.RequestTTL)
	}
	due := alone.Add(FallbackAfter + period*rank/time.Duration(len(r.ranking)))
	if f.endedAt != 0 {
		due = max(due, f.endedAt.Add(protocol.Backoff(FallbackAfter+period, maxFallbackPause, f.futile)))
	}
	if r.isKept(n) && r.Keeper.rank != notRelay { // the relay may be unable to reach the contacts
		due = min(due, max(n.Since, f.endedAt).Add(rank*CheckInPerRank))
	}
	return due
}

// nextContact returns the contact to ask now. The nodes of a group begin with the same contact, which can then
// introduce them to each other, and different groups begin with different contacts.
func (f *fallback) nextContact(n *member.State) string {
	contacts := n.Cfg.Contacts
	if f.tries == 0 && f.endedAt != 0 && f.answered {
		f.futile, f.answered = f.futile+1, false
	}
	f.triedAt = n.Now
	if f.tries++; f.tries >= min(fallbackTries, len(contacts)) {
		f.end(n)
	}
	if len(contacts) == 0 {
		return ""
	}
	f.asked++
	return contacts[(int(n.Cfg.Group)+f.asked-1)%len(contacts)]
}

// end starts the pause until the next fallback, if one is in progress.
func (f *fallback) end(n *member.State) {
	if f.tries > 0 {
		f.tries, f.endedAt = 0, n.Now
	}
}

// noteAnswer ends a fallback if another contact would give the same answer. That is the case if a founder has counted
// this node and has no cluster yet, or if the cluster has answered before without admitting the node.
func (f *fallback) noteAnswer(n *member.State, m *protocol.Message) {
	noCluster, running := m.Answer.Status == protocol.AnswerIdle && m.Answer.Waiting > 0, m.Instance != 0
	f.answered = f.answered || running
	if noCluster || running && f.futile > 0 {
		f.end(n)
	}
}
