package datagram

import (
	"slices"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

const (
	// helloEvery is the time between hellos on a confirmed path, and the longest time between them on any other.
	helloEvery = 5 * time.Minute
	// welcomeWithin is the time after which a hello counts as lost. The pause before the next hello starts at this
	// value, and doubles.
	welcomeWithin = time.Second
	// helloBatch is the largest number of hellos that one call of Maintain sends. Their welcomes fit into a socket's
	// default buffer.
	helloBatch = 64
	// smallTableMax is the length in bytes of the largest VM table that leaves room for the rest of an epoch.
	smallTableMax = plaintextMax / 2
)

// path is what this daemon knows about sending datagrams to one node.
type path struct {
	peer    *rules.Peer
	session session // session is that of the node's daemon. It is zero unless the path is confirmed.
	// since is this daemon's counter when the path was last confirmed or in doubt. Only the welcome for a later datagram
	// counts.
	since      uint64
	helloAt    time.Time // helloAt is when the last hello was sent.
	unanswered int       // unanswered counts the hellos since the last welcome.
	// awaitsAnswer is set while the node waits for an epoch that it has asked for. That epoch is sent by RPC.
	awaitsAnswer bool

	lastSeq uint64 // lastSeq is the number of the last epoch that was sent to the node, in a datagram or by RPC.
	// lastEpoch is the plaintext of that epoch, or nil if it was sent by RPC. lastEpochCounter is its counter. Maintain
	// forgets the plaintext, because a later welcome may answer a replay.
	lastEpoch        []byte
	lastEpochCounter uint64
}

// hasFailed reports whether a hello has been lost since the last welcome.
func (p *path) hasFailed(now time.Time) bool {
	return p.unanswered > 1 || p.unanswered == 1 && now.Sub(p.helloAt) >= welcomeWithin
}

func (p *path) needsHello(now time.Time) bool {
	pause := helloEvery
	if p.unanswered > 0 {
		pause = min(welcomeWithin<<min(p.unanswered-1, 16), helloEvery)
	}
	return now.Sub(p.helloAt) >= pause
}

// Maintain replaces the set of nodes to which this daemon sends epochs or would after a failover, and sends the hellos
// that are due. It must be called periodically. It returns the RPC addresses of the nodes that need a persistent
// connection, because the epoch after a failure may not reach them in a datagram.
func (t *Transport) Maintain(recipients []*rules.Peer, now time.Time) (unreached []string) {
	before, hellos := t.paths, 0
	t.paths = make(map[string]*path, len(recipients))
	for _, peer := range recipients {
		if t.paths[peer.RPC] != nil { // A host can have several slots.
			continue
		}
		p := before[peer.RPC]
		if p == nil || p.peer.Name != peer.Name || !slices.Equal(p.peer.Rails, peer.Rails) {
			p = &path{since: t.counter}
		}
		t.paths[peer.RPC], p.peer, p.lastEpoch = p, peer, nil
		if p.hasFailed(now) {
			p.session = session{}
		}
		if p.hasFailed(now) || t.hasLargeTable {
			unreached = append(unreached, peer.RPC)
		}
		if hellos < helloBatch && p.needsHello(now) {
			hellos, p.helloAt, p.unanswered = hellos+1, now, p.unanswered+1
			t.queue(p, session{}, encodeHello(t.config.Node))
		}
	}
	t.Flush()
	return unreached
}

// Observe must be called for each received message before the protocol handles it. A node that asks for an epoch may
// have lost a datagram, or may now run another release, so its path must be confirmed again.
func (t *Transport) Observe(m *protocol.Message) {
	t.noteTable(m)
	if p := t.paths[m.From.RPC]; p != nil && m.Kind == protocol.MessageWant && m.Level > 0 {
		*p = path{peer: p.peer, since: t.counter, awaitsAnswer: true}
	}
}

// noteTable updates hasLargeTable if a sent or received message carries a VM table.
func (t *Transport) noteTable(m *protocol.Message) {
	if isEpoch(m) && m.GroupState.Table > 0 {
		t.hasLargeTable = m.GroupState.Table > smallTableMax
	}
}

// confirm handles a welcome for this session. If that answers the last epoch, the node's daemon has restarted and has
// refused the epoch, so confirm returns the epoch as a datagram for the new session.
func (t *Transport) confirm(welcome *received) (reply []byte, isNew bool) {
	for _, p := range t.paths {
		if p.peer.Name != welcome.sender || welcome.answered <= p.since {
			continue
		}
		p.session, p.since, p.unanswered, isNew = welcome.from, welcome.answered, 0, true
		if p.lastEpoch != nil && welcome.answered == p.lastEpochCounter {
			reply, p.lastEpoch = t.reply(welcome, p.lastEpoch), nil
		}
	}
	return reply, isNew
}
