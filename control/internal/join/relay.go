package join

import (
	"cmp"
	"slices"
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// relaying is how a node of a large cluster finds its group's leader without loading the founders (G15).
//
// All nodes of a group derive the same ranking from the configuration. A node that is outside asks nodes of its own
// group. A member redirects it to the leader. A waiting node of lower rank keeps the request and becomes its relay.
// Only a relay that has no relay itself asks the contacts, so the founders and the root hear from about one node per
// group. When the relay learns who leads the group, it passes all requests on (hierarchy/relay.go).
// A node that no peer helps asks the contacts itself (fallback.go).
type relaying struct {
	ranking []uint8 // indexes into Config.Allowed, lowest rank first; nil until the node needs it
	rank    int     // this node's position in ranking
	rounds  int     // rounds of requests to peers so far

	// Keeper is the daemon that keeps this node's own request.
	Keeper requestKeeper
	// Waiters holds the newest request of each node of higher rank for which this node is the relay.
	Waiters []protocol.PendingJoin

	fallback fallback
}

// requestKeeper is the daemon that last said that it has this node's request: a relay, the leader or the root.
type requestKeeper struct {
	RPC     string
	at      rules.Time // when it said so; 0: no daemon has
	rank    int        // its rank if it is a relay, otherwise notRelay
	inGroup bool       // whether it belongs to this node's group
}

const (
	// DefaultRelayAbove is the largest cluster in which every node asks the contacts itself, as the nodes of one full
	// group do.
	DefaultRelayAbove = rules.Slots
	notRelay          = -1

	relayPollEvery = 2 * time.Second // between a waiting node's requests to its relay
)

// OwnRank returns this node's rank. The ranking follows the root's choice of a leader, so the relay usually becomes
// the leader. It stays fixed while the node waits, so that no two nodes can become each other's relay.
func (r *relaying) OwnRank(n *member.State) int {
	if r.ranking != nil {
		return r.rank
	}
	names := n.Cfg.Allowed
	preference := make([]int, len(names))
	r.ranking = make([]uint8, len(names))
	for i, name := range names {
		r.ranking[i], preference[i] = uint8(i), n.Cfg.CandidateRank(name)
	}
	slices.SortStableFunc(r.ranking, func(a, b uint8) int { return cmp.Compare(preference[a], preference[b]) })
	r.rank = slices.IndexFunc(r.ranking, func(i uint8) bool { return names[i] == n.Cfg.Self.Name })
	return r.rank
}

// targets returns the daemons that the next request goes to.
func (r *relaying) targets(n *member.State, j *Joiner) (to []string) {
	if j.next != "" {
		to = []string{j.next}
	} else {
		to = r.nextPeers(n, j)
	}
	switch contacts := j.upwardDaemons(n); {
	case r.speaksForGroup(n):
		if j.next == "" && len(contacts) > 0 {
			j.turn++
			to = n.Cfg.AppendPeer(to, contacts[(j.turn-1)%len(contacts)])
		}
	case !n.Now.Before(r.fallbackDue(n)):
		to = n.Cfg.AppendPeer(to, r.fallback.nextContact(n))
	}
	return to
}

// nextPeers returns the nodes of the own group whose turn it is. The first round asks the last known leader and rank 0.
// Each later round asks one of the three lowest ranks, and two more ranks in an order that spreads over the group, so
// that a block of dead nodes is passed quickly.
func (r *relaying) nextPeers(n *member.State, j *Joiner) (to []string) {
	r.OwnRank(n)
	round, size := r.rounds, len(r.ranking)
	r.rounds++
	if len(j.Hints) > 0 && (round == 0 || r.isKept(n)) {
		to = n.Cfg.AppendPeer(to, j.Hints[0])
	}
	ranks := []int{round % min(3, size)}
	if round > 0 {
		ranks = append(ranks, protocol.Spread(2*round-1, size), protocol.Spread(2*round, size))
	}
	for _, rank := range ranks {
		to = n.Cfg.AppendPeer(to, n.AddressOf(n.Cfg.Allowed[r.ranking[rank]]))
	}
	return to
}

// isKept reports whether a daemon has recently said that it has this node's request.
func (r *relaying) isKept(n *member.State) bool {
	return r.Keeper.at != 0 && n.Now.Since(r.Keeper.at) < protocol.RequestTTL
}

// IsKeptInGroup reports whether a relay or the leader of the node's own group has recently said that it keeps this
// node's request.
func (r *relaying) IsKeptInGroup(n *member.State) bool { return r.isKept(n) && r.Keeper.inGroup }

// speaksForGroup reports whether this node asks the contacts without delay.
func (r *relaying) speaksForGroup(n *member.State) bool {
	return !r.IsKeptInGroup(n) && (r.OwnRank(n) == 0 || len(r.CurrentWaiters(n)) > 0)
}

// NoteAnswer records what an answer says about who has this node's request. It reports whether the sender is now the
// daemon that the node relies on.
func (r *relaying) NoteAnswer(n *member.State, m *protocol.Message) bool {
	inGroup := slices.Contains(n.Cfg.Allowed, m.From.Name)
	r.fallback.noteAnswer(n, m)
	keeper := requestKeeper{RPC: m.From.RPC, at: n.Now, rank: notRelay, inGroup: inGroup}
	switch m.Answer.Status {
	case protocol.AnswerRelayed:
		keeper.rank = int(min(m.Epoch, rules.Slots))
		hasBetterKeeper := r.IsKeptInGroup(n) && r.Keeper.rank < keeper.rank && n.Now.Since(r.Keeper.at) < relayPollEvery
		if keeper.rank >= r.OwnRank(n) || hasBetterKeeper {
			return false
		}
	case protocol.AnswerWaiting, protocol.AnswerMember, protocol.AnswerQuarantined, protocol.AnswerRefused:
	default:
		return false
	}
	if keeper.RPC == n.Cfg.Self.RPC { // the root answers its own node too
		return false
	}
	if !inGroup && !r.speaksForGroup(n) { // the root reports when the group is formed, so only a relay needs to poll it
		r.fallback.end(n)
		return false
	}
	if !r.isKept(n) || keeper.RPC != r.Keeper.RPC {
		r.fallback.end(n)
	}
	r.Keeper = keeper
	return true
}

// Keep stores the request of a node of higher rank.
func (r *relaying) Keep(n *member.State, m *protocol.Message) {
	request := protocol.PendingJoin{ReceivedAt: n.Now, Message: m}
	if i := slices.IndexFunc(r.Waiters, func(w protocol.PendingJoin) bool { return w.Message.From.Name == m.From.Name }); i >= 0 {
		r.Waiters[i] = request
		return
	}
	r.Waiters = append(r.Waiters, request)
}

// CurrentWaiters drops the requests that were not repeated in time, and returns the others.
func (r *relaying) CurrentWaiters(n *member.State) []protocol.PendingJoin {
	r.Waiters = slices.DeleteFunc(r.Waiters, func(w protocol.PendingJoin) bool { return n.Now.Since(w.ReceivedAt) >= protocol.RequestTTL })
	return r.Waiters
}

// Report returns what this node knows about the waiting nodes of its group.
func (r *relaying) Report(n *member.State) protocol.GroupReport {
	g := protocol.GroupReport{Group: n.Cfg.Group, RPC: n.Cfg.Self.RPC, Rank: r.OwnRank(n)}
	allVacant := n.HostInstance == 0
	if !n.Cfg.IsClusterFounder(n.Cfg.Self.Name) {
		g.Waiting++
	}
	for _, w := range r.CurrentWaiters(n) {
		if !n.Cfg.IsClusterFounder(w.Message.From.Name) {
			g.Waiting++
		}
		allVacant = allVacant && w.Message.Instance == 0
	}
	if allVacant && g.Waiting+len(n.Cfg.AllFounders) >= len(n.Cfg.Allowed) && g.Waiting == n.Cfg.CountNonFounders(n.Cfg.Allowed) {
		g.Complete = protocol.HashNames(n.Cfg.Allowed)
	}
	return g
}
