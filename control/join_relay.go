package control

import (
	"cmp"
	"math/bits"
	"slices"
	"strings"
	"time"
)

// relaying is how a node of a large cluster finds its group's leader without loading the founders (G15).
//
// All nodes of a group derive the same ranking from the configuration. A node that is outside asks nodes of its own
// group. A member redirects it to the leader. A waiting node of lower rank keeps the request and becomes its relay.
// Only a relay that has no relay itself asks the contacts, so the founders and the root hear from about one node per
// group. When the relay learns who leads the group, it passes all requests on (host_relay.go).
// A node that no peer helps asks the contacts itself (join_fallback.go).
type relaying struct {
	ranking []uint8 // indexes into Config.Allowed, lowest rank first; nil until the node needs it
	rank    int     // this node's position in ranking
	rounds  int     // rounds of requests to peers so far

	keeper  requestKeeper
	waiters []claimed // requests that this node keeps for nodes of higher rank, the newest of each node

	fallback fallback
}

// requestKeeper is the daemon that last said that it has this node's request: a relay, the leader or the root.
type requestKeeper struct {
	rpc     string
	at      Time // when it said so; 0: no daemon has
	rank    int  // its rank if it is a relay, otherwise notRelay
	inGroup bool // whether it belongs to this node's group
}

const (
	relayAbove = Slots // nodes; up to this size the contacts answer every node, as they do for one full group
	notRelay   = -1

	relayPollEvery = 2 * time.Second // between a waiting node's requests to its relay
	keptFor        = 5 * time.Second // how long a relay keeps a request, and how long a node relies on that
)

// usesRelays reports whether nodes ask their own group before the contacts. That takes several groups, and a
// configuration that lists the nodes.
func (c *HostConfig) usesRelays() bool {
	return c.Top > 0 && c.nodes() > cmp.Or(c.RelayAbove, relayAbove) && len(c.Allowed) <= Slots && slices.Contains(c.Allowed, c.Self.Name)
}

// ownRank returns this node's rank. The ranking follows the root's choice of a leader, so the relay usually becomes
// the leader. It stays fixed while the node waits, so that no two nodes can become each other's relay.
func (r *relaying) ownRank(n *member) int {
	if r.ranking != nil {
		return r.rank
	}
	names := n.cfg.Allowed
	liking := make([]int, len(names))
	r.ranking = make([]uint8, len(names))
	for i, name := range names {
		r.ranking[i], liking[i] = uint8(i), n.cfg.candidateRank(name)
	}
	slices.SortStableFunc(r.ranking, func(a, b uint8) int { return cmp.Compare(liking[a], liking[b]) })
	r.rank = slices.IndexFunc(r.ranking, func(i uint8) bool { return names[i] == n.cfg.Self.Name })
	return r.rank
}

// targets returns the daemons that the next request goes to.
func (r *relaying) targets(n *member, j *joining) (to []string) {
	pointed := j.pointed && len(j.hints) > 0
	j.pointed = false
	if pointed {
		to = []string{j.hints[0]}
	} else {
		to = r.nextPeers(n, j)
	}
	switch contacts := j.upward(n); {
	case r.speaksForGroup(n):
		if !pointed && len(contacts) > 0 {
			j.turn++
			to = n.withOther(to, contacts[(j.turn-1)%len(contacts)])
		}
	case !n.now.Before(r.fallbackDue(n)):
		to = n.withOther(to, r.fallback.nextContact(n))
	}
	return to
}

// nextPeers returns the nodes of the own group whose turn it is. The first round asks the last known leader and rank 0.
// Each later round asks one of the three lowest ranks, and two more ranks in an order that spreads over the group, so
// that a block of dead nodes is passed quickly.
func (r *relaying) nextPeers(n *member, j *joining) (to []string) {
	r.ownRank(n)
	round, size := r.rounds, len(r.ranking)
	r.rounds++
	if len(j.hints) > 0 && (round == 0 || r.isKept(n)) {
		to = n.withOther(to, j.hints[0])
	}
	ranks := []int{round % min(3, size)}
	if round > 0 {
		ranks = append(ranks, spread(2*round-1, size), spread(2*round, size))
	}
	for _, rank := range ranks {
		to = n.withOther(to, n.addressOf(n.cfg.Allowed[r.ranking[rank]]))
	}
	return to
}

// spread returns the i-th element of a sequence that visits all numbers below size: 0, 1/2, 1/4, 3/4, 1/8 of size, and
// so on.
func spread(i, size int) int { return int(bits.Reverse8(uint8(i))) * size / 256 }

// addressOf returns the RPC address of a node of the own group: the address in a roster if one names the node, and
// otherwise its name with this node's port.
func (n *member) addressOf(name string) string {
	for _, r := range n.rosters {
		if e := r.Named(name); e != nil {
			return e.RPC
		}
	}
	own := n.cfg.Self.RPC
	if colon := strings.LastIndexByte(own, ':'); colon >= 0 {
		return name + own[colon:]
	}
	return name
}

// isKept reports whether a daemon has recently said that it has this node's request.
func (r *relaying) isKept(n *member) bool {
	return r.keeper.at != 0 && n.now.Since(r.keeper.at) < keptFor
}

// isKeptInGroup reports whether that daemon is a relay or the leader of the own group.
func (r *relaying) isKeptInGroup(n *member) bool { return r.isKept(n) && r.keeper.inGroup }

// speaksForGroup reports whether this node asks the contacts without delay.
func (r *relaying) speaksForGroup(n *member) bool {
	return !r.isKeptInGroup(n) && (r.ownRank(n) == 0 || len(r.currentWaiters(n)) > 0)
}

// noteAnswer records what an answer says about who has this node's request. It reports whether the sender is now the
// daemon that the node relies on.
func (r *relaying) noteAnswer(n *member, m *Message) bool {
	inGroup := slices.Contains(n.cfg.Allowed, m.From.Name)
	r.fallback.noteAnswer(n, m)
	keeper := requestKeeper{rpc: m.From.RPC, at: n.now, rank: notRelay, inGroup: inGroup}
	switch m.Answer.Status {
	case AnswerRelayed:
		keeper.rank = int(min(m.Epoch, Slots))
		if keeper.rank >= r.ownRank(n) || r.isKeptInGroup(n) && r.keeper.rank < keeper.rank && n.now.Since(r.keeper.at) < relayPollEvery {
			return false
		}
	case AnswerWaiting, AnswerMember, AnswerQuarantined, AnswerRefused:
	default:
		return false
	}
	if keeper.rpc == n.cfg.Self.RPC { // the root answers its own node too
		return false
	}
	if !inGroup && !r.speaksForGroup(n) { // the root reports when the group is formed, so only a relay needs to poll it
		r.fallback.end(n)
		return false
	}
	if !r.isKept(n) || keeper.rpc != r.keeper.rpc {
		r.fallback.end(n)
	}
	r.keeper = keeper
	return true
}

// keep stores the request of a node of higher rank.
func (r *relaying) keep(n *member, m *Message) {
	request := claimed{at: n.now, m: m}
	if i := slices.IndexFunc(r.waiters, func(w claimed) bool { return w.m.From.Name == m.From.Name }); i >= 0 {
		r.waiters[i] = request
		return
	}
	r.waiters = append(r.waiters, request)
}

// currentWaiters drops the requests that were not repeated in time, and returns the others.
func (r *relaying) currentWaiters(n *member) []claimed {
	r.waiters = slices.DeleteFunc(r.waiters, func(w claimed) bool { return n.now.Since(w.at) >= keptFor })
	return r.waiters
}

// report returns what this node knows about the waiting nodes of its group.
func (r *relaying) report(n *member) groupReport {
	g := groupReport{group: n.cfg.Group, rpc: n.cfg.Self.RPC, rank: r.ownRank(n)}
	allVacant := n.elsewhere == 0
	if !n.cfg.isFounder(n.cfg.Self.Name) {
		g.waiting++
	}
	for _, w := range r.currentWaiters(n) {
		if !n.cfg.isFounder(w.m.From.Name) {
			g.waiting++
		}
		allVacant = allVacant && w.m.Instance == 0
	}
	if allVacant && g.waiting+len(n.cfg.allFounders) >= len(n.cfg.Allowed) && g.waiting == n.cfg.nonFounders(n.cfg.Allowed) {
		g.complete = hashNames(n.cfg.Allowed)
	}
	return g
}
