package join

import (
	"slices"
	"time"

	"rollcall/control/awaiting"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// Joiner is the state of a node's attempts to join or rejoin its group.
type Joiner struct {
	// NextAt is when the next request is due. Zero means immediately.
	NextAt rules.Time
	// Attempts counts the requests since the node last learned of a new daemon to ask.
	Attempts      int
	askedAt       rules.Time    // askedAt is when the last request was sent.
	pending       []string      // pending lists the receivers of that request that may still act on it.
	pendingFor    time.Duration // pendingFor is how long after askedAt the node relies on pending.
	hops          int           // hops counts the redirects that were followed immediately since the last pause.
	redirectedAt  rules.Time    // redirectedAt is when the last of them arrived.
	broadcasts    int           // broadcasts counts the requests to several daemons. A redirect does not reset it.
	turn          int           // turn selects the daemon to ask next.
	searches      uint64        // searches counts the nodes of the inventory that withSearch has chosen.
	searchedAt    rules.Time    // searchedAt is when withSearch last chose a node.
	searchAgainAt rules.Time    // searchAgainAt is when withSearch may choose another node.
	foundAt       rules.Time    // foundAt is when a member or a founder last answered a request.
	queuedBy      string        // queuedBy is the address of the daemon that last said that it had queued a request.
	queuedAt      rules.Time    // queuedAt is when that answer arrived.
	next          string        // next is the address that the next request must go to, out of turn. It may be empty.
	// Hints lists the addresses that Hint has recorded, newest first.
	Hints []string
	// LastReason is the reason in the last answer.
	LastReason awaiting.Reason
	// AnsweredAt is when a request last got a final answer, or had no daemon to go to.
	AnsweredAt rules.Time
	// RefusedAt is when a request was last refused.
	RefusedAt rules.Time
	// ReportedMismatch is the sequence number of the last view whose digest was reported not to match.
	ReportedMismatch uint64
	fetchAt          rules.Time // when a missing roster may be requested again
	// Fetches counts the requests for a roster since the last one arrived.
	Fetches     int
	nextLeaveAt rules.Time
	// DeferredRoster is a roster message that the node handles once its record is on disk.
	DeferredRoster *protocol.Message
	// Invited is set above level 0 if the leader has invited this node to become a voter.
	Invited bool
	// Relay is used only at level 0 of a large cluster.
	Relay relaying
}

// MaxRetryInterval returns the longest pause between join requests in a cluster of the given size, where 0 means
// that the size is unknown. The pause gives the contacts a millisecond for each node.
func MaxRetryInterval(nodes int) time.Duration {
	if nodes == 0 {
		return protocol.MaxRetryInterval
	}
	return min(max(time.Duration(nodes)*time.Millisecond, 2*protocol.RetryInterval), protocol.MaxRetryInterval)
}

// answerWithin is how long an unanswered request is assumed to be in transit.
const answerWithin = 4 * protocol.MessageLatency

// ShouldAsk reports whether the node has a reason to ask for a slot. Above level 0, it must lead a child group, be a
// founder or have an invitation.
func (j *Joiner) ShouldAsk(n *member.State) bool {
	switch {
	case n.Cfg.Level == 0:
		return true
	case n.Place.Votes():
		return j.Invited || n.Cfg.IsFounder()
	}
	return n.Claim != nil
}

// Ask sends a join request to the next daemons if one is due. The argument hasRegister says that the node still has
// a register.
func (j *Joiner) Ask(n *member.State, hasRegister bool) {
	if n.WaitsUntil(j.NextAt) {
		return
	}
	if j.NextAt != j.redirectedAt { // This request follows a pause.
		j.hops = 0
	}
	j.askedAt = n.Now
	pause := protocol.Backoff(protocol.RetryInterval, j.LongestPause(n, hasRegister), j.Attempts)
	if n.IsCrowded() {
		pause = n.Jitter(pause)
	}
	j.NextAt = n.Now.Add(pause)
	j.Attempts++
	m := j.Request(n)
	m.Holds = hasRegister
	j.pending, j.pendingFor = j.targets(n, hasRegister), answerWithin
	j.next = ""
	if hasRegister && len(j.pending) == 0 { // The node knows no other daemon, so no answer is missing.
		j.AnsweredAt = n.Now
	}
	if n.Cfg.UsesRelays && !hasRegister {
		j.Relay.Report(n).AddTo(&m)
		if due := j.Relay.fallbackDue(n); n.Now.Before(due) && !j.Relay.speaksForGroup(n) {
			j.NextAt = min(j.NextAt, due)
		}
	}
	n.WakeAt(j.NextAt)
	if !hasRegister {
		j.pending = j.withSearch(n, j.pending)
	}
	for _, to := range j.pending {
		n.SendMessage(to, m)
	}
}

// LongestPause returns the limit of the pause between two requests. In a large cluster only a node that has never been
// a member, and that no daemon answers, reaches protocol.MaxRetryInterval: each of its requests costs the site a name
// lookup.
func (j *Joiner) LongestPause(n *member.State, hasRegister bool) time.Duration {
	limit := max(n.Cfg.AskMost, protocol.RetryInterval)
	isKnown := hasRegister || len(n.Rosters) > 0 || j.Relay.isKept(n)
	switch {
	case !n.Place.Votes():
		return min(limit, protocol.PromptRetryInterval)
	case n.Cfg.UsesRelays && (isKnown || j.Relay.speaksForGroup(n)):
		return min(limit, protocol.PromptRetryInterval)
	case n.Cfg.AskMost == 0 && n.Cfg.Level == 0 && n.IsCrowded():
		return protocol.PromptRetryInterval
	}
	return limit
}

// targets returns the daemons that the next request goes to.
func (j *Joiner) targets(n *member.State, hasRegister bool) []string {
	if n.Cfg.UsesRelays && !hasRegister {
		return j.Relay.targets(n, j)
	}
	switch l := j.KnownDaemons(n); {
	case n.LeaderIsLocal:
		return []string{n.Cfg.Self.RPC}
	case j.next != "":
		return []string{j.next}
	// The whole group is waiting for this slot, so ask every daemon that may lead the level above.
	case !n.Place.Votes() && !hasRegister:
		j.broadcasts++
		// The first request goes only to daemons to which a connection is already open.
		if near := j.nearDaemons(n); j.Attempts == 1 && j.broadcasts == 1 && len(near) > 1 {
			l = near
		}
		// The first daemons may all be down, so each repeated request also goes to one of the others.
		if others := len(l) - rules.SeatsMax; others > 0 && j.broadcasts > 1 {
			return append(l[:rules.SeatsMax], l[rules.SeatsMax+(j.broadcasts-2)%others])
		}
		return l[:min(len(l), rules.SeatsMax)]
	case len(l) > 0:
		j.turn++
		return []string{l[(j.turn-1)%len(l)]}
	}
	return nil
}

// NoteAnswer records whether a daemon that was asked keeps the request.
func (j *Joiner) NoteAnswer(now rules.Time, rpc string, status protocol.AnswerStatus) {
	if status != protocol.AnswerWaiting {
		j.pending = slices.DeleteFunc(j.pending, func(other string) bool { return other == rpc })
		return
	}
	j.queuedBy, j.queuedAt = rpc, now
	if slices.Contains(j.pending, rpc) {
		j.pending, j.pendingFor = []string{rpc}, protocol.RetryInterval
	}
}

// QueuedBy returns the address of the daemon that has recently queued the node's request, or "" if none has.
func (j *Joiner) QueuedBy(now rules.Time) string {
	if now.Since(j.queuedAt) >= protocol.PromptRetryInterval {
		return ""
	}
	return j.queuedBy
}

// FollowRedirect asks the given daemon immediately, unless it already has the request or the node has followed too
// many redirects.
func (j *Joiner) FollowRedirect(n *member.State, to string) {
	if j.Hint(n, to) {
		j.Attempts = 0
	}
	if slices.Contains(j.pending, to) && n.Now.Since(j.askedAt) < j.pendingFor {
		return
	}
	if !n.Cfg.IsPeer(to) { // A member of this node's group may redirect it to itself.
		return
	}
	if j.next = to; j.hops < protocol.MaxRedirects {
		j.NextAt, j.redirectedAt = n.Now, n.Now
		j.hops++
	}
}

// Request returns a join request for this node.
func (j *Joiner) Request(n *member.State) protocol.Message {
	instance := max(n.Reg.Instance, n.HostInstance)
	return protocol.Message{
		Kind: protocol.MessageJoin, Instance: instance, Removed: n.InstalledAs, Keys: n.Reg.Keys, Standing: n.Claim,
		Version: uint64(len(n.Cfg.VirtualHosts)),
	}
}

// nearDaemons returns the addresses that the node asks first: the hints, then the contacts.
func (j *Joiner) nearDaemons(n *member.State) (l []string) {
	for _, a := range slices.Concat(j.Hints, n.Cfg.Contacts) {
		l = n.Cfg.AppendPeer(l, a)
	}
	return l
}

// upwardDaemons lists the daemons that may know the root: those from nearDaemons, and the recorded voters.
func (j *Joiner) upwardDaemons(n *member.State) []string {
	l := j.nearDaemons(n)
	for _, v := range slices.Concat(n.Record.Voters, n.TopVoters) {
		l = n.Cfg.AppendPeer(l, v.RPC)
	}
	return l
}

// KnownDaemons returns the addresses of all daemons that may know the group: the hints, the contacts, the recorded
// voters and the nodes in the newest roster.
func (j *Joiner) KnownDaemons(n *member.State) []string {
	l, seats := j.upwardDaemons(n), n.NewestRoster().Entries
	listed := map[string]bool{"": true, n.Cfg.Self.RPC: true}
	for _, rpc := range l {
		listed[rpc] = true
	}
	for i := range seats {
		if rpc := seats[i].RPC; !listed[rpc] {
			listed[rpc], l = true, append(l, rpc)
		}
	}
	return l
}

// Hint records the address of a daemon that probably knows the group, and reports whether it was not already the
// newest hint.
func (j *Joiner) Hint(n *member.State, rpc string) bool {
	if !n.Cfg.IsPeer(rpc) || slices.Index(j.Hints, rpc) == 0 {
		return false
	}
	older := slices.DeleteFunc(slices.Clone(j.Hints), func(h string) bool { return h == rpc })
	j.Hints = append([]string{rpc}, older[:min(len(older), 3)]...)
	j.turn = 0
	return true
}

// StayWith notes the daemon that has this node's request. In a crowded cluster the next request goes there too, so that
// the contacts are not asked while that daemon answers.
func (j *Joiner) StayWith(n *member.State, rpc string) {
	j.Hint(n, rpc)
	isKeeper := j.Relay.isKept(n) && j.Relay.Keeper.RPC == rpc
	if n.Cfg.UsesRelays && n.Role == member.Absent && !isKeeper {
		return // relaying.noteAnswer has decided not to rely on that daemon
	}
	if n.Cfg.Level == 0 && n.IsCrowded() && rpc != n.Cfg.Self.RPC {
		j.next = rpc
	}
}

// WaitForRelay postpones the next request, because the relay reports any progress by itself.
func (j *Joiner) WaitForRelay(n *member.State, rpc string) {
	j.StayWith(n, rpc)
	j.pending, j.NextAt = nil, n.Now.Add(n.Jitter(relayPollEvery))
	j.Attempts = 2 // a busy relay gets a second to answer the next request
}

// AskToLeave asks the leader to remove this node. At level 0 it tells all members, so that no future leader counts
// the departure as a failure.
func (j *Joiner) AskToLeave(n *member.State) {
	if n.WaitsUntil(j.nextLeaveAt) {
		return
	}
	j.nextLeaveAt = n.Now.Add(protocol.RetryInterval)
	n.WakeAt(j.nextLeaveAt)
	to := rules.Of(n.Reg.Leader())
	if n.Cfg.Level == 0 {
		to = to.Or(n.Reg.Committed.Members)
		to.Clear(n.Reg.Slot)
	}
	for s := range to.All() {
		n.SendMessage(n.AddressAt(s), protocol.Message{Kind: protocol.MessageLeave})
	}
}

// LeadersReason returns why the group leader has not admitted this node, according to the leader's last answer.
func (j *Joiner) LeadersReason() awaiting.Reason {
	return j.LastReason.Prepend("admission by the group leader: ").Or(awaiting.Leader)
}
