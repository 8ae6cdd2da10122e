package control

import "time"

// fallback paces the requests to the contacts of a node that does not speak for its group. Such a node needs the
// contacts if its peers are dead, if their release has no relays, or if their names do not resolve. A contact then
// redirects it by address to its group's relay or leader. One fallback asks up to fallbackTries contacts.
type fallback struct {
	endedAt  Time // when the last fallback ended; 0: there was none
	tries    int  // contacts that the current fallback has asked; 0: none is in progress
	triedAt  Time // when it asked the last of them
	asked    int  // contacts that all fallbacks together have asked
	answered bool // whether a running cluster has answered since the last fallback began
	futile   int  // fallbacks that a running cluster answered without admitting the node
}

const (
	fallbackAfter   = 500 * time.Millisecond // the least time that peers get to answer
	fallbackPerNode = time.Millisecond       // so the contacts get about 1,000 fallbacks a second at most
	fallbackMost    = 2 * askMost            // limits the backoff after futile fallbacks
	fallbackTries   = 3                      // contacts that one fallback asks, if their answers lead nowhere
	checkInPerRank  = 30 * time.Second       // between fallbacks of a node whose relay answers but gets nowhere
)

// fallbackDue returns when a node that does not speak for its group asks a contact next. The nodes of a group take
// turns by rank.
func (r *relaying) fallbackDue(n *member) Time {
	f := &r.fallback
	if f.tries > 0 {
		return f.triedAt.Add(askPromptly)
	}
	rank := time.Duration(r.ownRank(n))
	period := time.Duration(n.cfg.nodes()) * fallbackPerNode
	alone := n.since
	if r.keeper.at != 0 {
		alone = r.keeper.at.Add(keptFor)
	}
	due := alone.Add(fallbackAfter + period*rank/time.Duration(len(r.ranking)))
	if f.endedAt != 0 {
		due = max(due, f.endedAt.Add(doubled(fallbackAfter+period, fallbackMost, f.futile)))
	}
	if r.isKept(n) && r.keeper.rank != notRelay { // the relay may be unable to reach the contacts
		due = min(due, max(n.since, f.endedAt).Add(rank*checkInPerRank))
	}
	return due
}

// nextContact returns the contact to ask now. The nodes of a group begin with the same contact, which can then
// introduce them to each other, and different groups begin with different contacts.
func (f *fallback) nextContact(n *member) string {
	contacts := n.cfg.Contacts
	if f.tries == 0 && f.endedAt != 0 && f.answered {
		f.futile, f.answered = f.futile+1, false
	}
	f.triedAt = n.now
	if f.tries++; f.tries >= min(fallbackTries, len(contacts)) {
		f.end(n)
	}
	if len(contacts) == 0 {
		return ""
	}
	f.asked++
	return contacts[(int(n.cfg.Group)+f.asked-1)%len(contacts)]
}

// end starts the pause until the next fallback, if one is in progress.
func (f *fallback) end(n *member) {
	if f.tries > 0 {
		f.tries, f.endedAt = 0, n.now
	}
}

// noteAnswer ends a fallback if another contact would give the same answer. That is the case if a founder has counted
// this node and has no cluster yet, or if the cluster has answered before without admitting the node.
func (f *fallback) noteAnswer(n *member, m *Message) {
	noCluster, running := m.Answer.Status == AnswerIdle && m.Answer.Waiting > 0, m.Instance != 0
	if f.answered = f.answered || running; noCluster || running && f.futile > 0 {
		f.end(n)
	}
}
