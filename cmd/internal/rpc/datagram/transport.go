package datagram

import (
	"sync/atomic"

	"rollcall/cmd/internal/config/key"
	"rollcall/control/protocol"
	"rollcall/dataplane/plane"
)

// sendersMax is the number of sessions whose counters a daemon remembers. To forget them safely, it begins a new
// session of its own.
const sendersMax = 4096

// Config connects a Transport to its daemon.
type Config struct {
	Cluster, Node string
	Keys          key.Ring
	Send          func([]plane.Datagram)  // Send sends datagrams without blocking.
	Deliver       func(*protocol.Message) // Deliver passes a received epoch to the daemon without blocking.
	// IsQueued reports whether an earlier epoch is on its way to a daemon by RPC. A datagram must not overtake that
	// epoch, because each is a delta from the one before.
	IsQueued func(address string) bool
}

// Transport sends and receives the datagrams of one daemon. Only the event loop may call its methods, except for
// UseKeys and Counts.
type Transport struct {
	config  Config
	keys    atomic.Pointer[key.Ring]
	session session
	counter uint64             // counter is that of the last datagram that this daemon has sealed.
	senders map[session]uint64 // senders holds the counter of the last accepted epoch of each sender.

	ciphers   []sessionCipher // ciphers seal this session's datagrams under the keys in ciphersOf.
	ciphersOf *key.Ring

	paths  map[string]*path // paths is indexed by RPC address.
	queued []plane.Datagram
	// encoded is the plaintext of encodedOf, or nil if that does not fit. All messages of an epoch share their Content.
	encoded   []byte
	encodedOf *protocol.GroupState
	// hasLargeTable is set if the last VM table exceeded smallTableMax. The failure of a VM host changes that table.
	hasLargeTable bool

	sent, accepted, repeated, refused atomic.Uint64
}

// Counts holds the numbers of datagrams since the daemon's start.
type Counts struct {
	Sent     uint64 // Sent counts the epochs that were sent, once for each receiver.
	Accepted uint64 // Accepted counts the epochs that were received.
	Repeated uint64 // Repeated counts the datagrams that had arrived before, for example on another rail.
	Refused  uint64 // Refused counts the datagrams that are malformed, forged, or for another node or session.
}

// New returns a transport that has no confirmed path yet.
func New(c Config) *Transport {
	t := &Transport{config: c}
	t.UseKeys(c.Keys)
	t.config.Keys = nil
	t.beginSession()
	return t
}

func (t *Transport) beginSession() {
	t.session, t.senders, t.ciphersOf = newSession(), map[session]uint64{}, nil
}

// UseKeys replaces the keys. Datagrams under any other key are refused from then on.
func (t *Transport) UseKeys(r key.Ring) { t.keys.Store(&r) }

// Counts returns the current counts.
func (t *Transport) Counts() Counts {
	return Counts{t.sent.Load(), t.accepted.Load(), t.repeated.Load(), t.refused.Load()}
}

// Queue takes a message for the next Flush if it is a small epoch on a confirmed path. Otherwise it returns false, and
// the caller must send the message by RPC.
func (t *Transport) Queue(e *protocol.Envelope) bool {
	p, m := t.paths[e.To], &e.Message
	t.noteTable(m)
	if p == nil || !isEpoch(m) {
		return false
	}
	// A node that already has this epoch would not notice the loss of the datagram, and would never learn of the leavers.
	hasLateLeavers := len(m.Left) > 0 && m.GroupState.Seq == p.lastSeq
	p.lastSeq, p.lastEpoch = m.GroupState.Seq, nil
	if hasLateLeavers || p.awaitsAnswer || p.session == (session{}) || m.From.Name != t.config.Node || t.config.IsQueued(e.To) {
		p.awaitsAnswer = false
		return false
	}
	if t.encodedOf != m.GroupState {
		t.encoded, t.encodedOf = encodeEpoch(m), m.GroupState
	}
	if t.encoded == nil {
		return false
	}
	t.queue(p, p.session, t.encoded)
	p.lastEpoch, p.lastEpochCounter = t.encoded, t.counter
	t.sent.Add(1)
	return true
}

// queue seals a plaintext under each key. The copies share their counter, so the receiver accepts only one.
func (t *Transport) queue(p *path, to session, plaintext []byte) {
	if keys := t.keys.Load(); keys != t.ciphersOf {
		t.ciphers, t.ciphersOf = nil, keys
		for _, k := range *keys {
			t.ciphers = append(t.ciphers, newCipher(k, t.config.Cluster, t.session))
		}
	}
	t.counter++
	for _, c := range t.ciphers {
		t.queued = append(t.queued, plane.Datagram{Bytes: c.seal(header{t.counter, t.session, to}, p.peer.Name, plaintext), To: p.peer.Rails})
	}
}

// Flush sends the queued datagrams together.
func (t *Transport) Flush() {
	if len(t.queued) > 0 {
		t.config.Send(t.queued)
	}
	t.queued, t.encoded, t.encodedOf = nil, nil, nil
}

// received is an authentic datagram.
type received struct {
	header
	plaintext
	key key.Key // key is the cluster key under which the datagram was sealed.
}

// Handle implements plane.DatagramHandler.
func (t *Transport) Handle(b []byte) (reply []byte, isNew bool) {
	d, ok := t.open(b)
	if ok && d.kind == kindEpoch && len(t.senders) == sendersMax && t.senders[d.from] == 0 {
		t.beginSession()
	}
	switch {
	case !ok, d.kind == kindWelcome && d.to != t.session:
		t.refused.Add(1)
		return nil, false
	case d.kind == kindHello: // A hello may be a replay, so it changes nothing.
		return t.welcome(&d), false
	case d.to != t.session:
		t.refused.Add(1)
		return t.welcome(&d), false
	case d.kind == kindWelcome:
		reply, isNew = t.confirm(&d)
	default:
		isNew = t.acceptEpoch(&d)
	}
	if !isNew {
		t.repeated.Add(1)
	}
	return reply, isNew
}

// acceptEpoch delivers an epoch for this session, and returns false if it is not new.
func (t *Transport) acceptEpoch(d *received) bool {
	if d.counter <= t.senders[d.from] {
		return false
	}
	t.senders[d.from] = d.counter
	t.accepted.Add(1)
	t.config.Deliver(d.epoch)
	return true
}

// open verifies and decodes a datagram for this node.
func (t *Transport) open(b []byte) (d received, ok bool) {
	if d.header, ok = parseHeader(b); !ok {
		return d, false
	}
	for _, d.key = range *t.keys.Load() {
		if opened, ok := newCipher(d.key, t.config.Cluster, d.from).open(b, t.config.Node); ok {
			d.plaintext, ok = decode(opened, t.config.Cluster)
			return d, ok
		}
	}
	return d, false
}

// welcome returns the reply that reveals this daemon's session.
func (t *Transport) welcome(d *received) []byte {
	return t.reply(d, encodeWelcome(t.config.Node, d.counter))
}

// reply seals a plaintext for the sender of d, under the key that the sender has used.
func (t *Transport) reply(d *received, plaintext []byte) []byte {
	t.counter++
	return newCipher(d.key, t.config.Cluster, t.session).seal(header{t.counter, t.session, d.from}, d.sender, plaintext)
}
