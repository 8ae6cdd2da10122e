package sim

import (
	"encoding/json"
	"slices"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/tests/world"
)

// link is one direction between two hosts.
type link struct {
	cut bool
	// flip is the time for which the link is alternately up and down. If it is 0, the link stays up.
	flip         time.Duration
	cloggedUntil time.Duration // cloggedUntil is the time until which the link holds back all traffic.
	loss         float64       // loss is the probability that the link drops a frame.
}

// isUp reports whether the link is up at the given time.
func (l *link) isUp(now time.Duration) bool {
	return !l.cut && (l.flip == 0 || now/l.flip%2 == 0)
}

// flight is a frame in transit.
type flight struct {
	frame rules.Frame
	from  *host
}

// message is a message in transit. It is encoded, so that the receiver gets only what the wire carries.
type message struct {
	body  []byte
	chain int // chain is the length of the chain of messages that ends with this one (see maxChain).
}

// network connects the hosts.
type network struct {
	w       *World
	links   []link // links is indexed by (rail*hosts + from)*hosts + to.
	stalls  stalls
	flights world.Slab[flight]
}

func (n *network) start(w *World) {
	n.w = w
	n.links = make([]link, w.Rails*w.Hosts*w.Hosts)
	n.stalls.start(&w.Options)
}

func (n *network) link(rail, from, to int) *link {
	return &n.links[(rail*n.w.Hosts+from)*n.w.Hosts+to]
}

// randomLink returns the link between two hosts on a random rail, so that a fault leaves the other rails intact.
func (n *network) randomLink(from, to int) *link {
	rail := 0
	if n.w.Rails > 1 {
		rail = n.w.rng.IntN(n.w.Rails)
	}
	return n.link(rail, from, to)
}

// heal repairs all links.
func (n *network) heal() {
	clear(n.links)
	for _, h := range n.w.hosts {
		h.link = BadLink{}
	}
}

// send sends a request frame on every rail.
func (n *network) send(from, to *host, f rules.Frame) {
	for rail := range n.w.Rails {
		f.Rail = uint8(rail)
		n.transmit(from, to, f)
	}
}

// transmit sends a frame on one rail, which may drop, duplicate or delay it.
func (n *network) transmit(from, to *host, f rules.Frame) {
	w := n.w
	w.Frames++
	copies := 1
	if w.chance(w.Duplicate) {
		copies = 2
	}
	l := n.link(int(f.Rail), from.id, to.id)
	for range copies {
		if !l.isUp(w.Now) || n.stalls.blocks(from, to) || w.chance(w.Loss) || w.chance(l.loss) || w.portsDrop(from, to) {
			continue
		}
		d := w.Latency + w.upto(w.Jitter)
		if w.chance(w.Late) {
			d += w.upto(w.LateMax)
		}
		at := max(w.Now, l.cloggedUntil) + d
		to.schedule(at, eventFrame, n.flights.Put(flight{f, from}))
	}
}

// SendMessage sends a message. An RPC uses TCP, so it needs both directions of a link.
func (h *host) SendMessage(l *protocol.Envelope) {
	w := h.w
	w.Messages++
	body, err := json.Marshal(&l.Message)
	if err != nil || len(body) > protocol.MessageMax {
		w.fail("contract", "%s sends a message of %d bytes that is too large or cannot be encoded: %v", h.name, len(body), err)
		return
	}
	if w.trace != nil {
		w.tracef(h.id, "message", "to %s: %s", l.To, describeMessage(&l.Message))
	}
	to := w.hostOf(l.To)
	if to == nil {
		if !slices.Contains(w.formerAddresses, l.To) {
			w.fail("contract", "%s sends a message to the unknown address %q", h.name, l.To)
		}
		return
	}
	sent := message{body, h.daemon.chains.current + 1}
	there, back := w.net.path(h.id, to.id)
	if there == nil || h.dropMessages || w.chance(w.MessageLoss) || w.net.delays(h, to, sent) {
		return
	}
	at := max(w.Now, there.cloggedUntil, back.cloggedUntil) + w.Latency + w.upto(w.MessageDelay) + w.retransmissionDelay(h, to)
	if w.chance(w.Held) {
		at += w.upto(w.HeldMax)
	}
	to.schedule(at, eventMessage, w.messages.Put(sent))
}

// ProbeTCP sends a TCP probe. The target's kernel answers it even if no daemon runs there.
func (h *host) ProbeTCP(rpc string) {
	w, to, life := h.w, h.w.hostOf(rpc), h.daemon.id
	if to == nil || h.cannotProbe || w.chance(w.Loss) || w.portsDrop(h, to) || w.portsDrop(to, h) {
		return
	}
	w.After(2*w.Latency, func() {
		if there, _ := w.net.path(h.id, to.id); there != nil && !w.net.stalls.separates(h, to) && to.up && !to.pause.on && h.daemon.id == life {
			h.daemon.answers = append(h.daemon.answers, rpc)
			h.scheduleStep()
		}
	})
}

// path returns both links of the first rail that works in both directions, or nil if no rail does.
func (n *network) path(from, to int) (there, back *link) {
	for rail := range n.w.Rails {
		there, back = n.link(rail, from, to), n.link(rail, to, from)
		if there.isUp(n.w.Now) && back.isUp(n.w.Now) {
			return there, back
		}
	}
	return nil, nil
}

// inboxMax limits the messages that wait for a starved daemon. The real daemon also limits its queue.
const inboxMax = 256

// deliver puts a message into the daemon's inbox, or drops it.
func (h *host) deliver(l *message) {
	a := &h.daemon
	if !h.up || h.pause.on || a.state == daemonDead || len(a.inbox) >= inboxMax || a.state == daemonStopped && h.w.chance(0.5) {
		return
	}
	m, err := h.w.decoded.decode(l.body)
	if err != nil {
		h.w.fail("contract", "%s %v", h.name, err)
		return
	}
	a.inbox = append(a.inbox, m)
	a.chains.receive(m, l.chain)
	h.scheduleStep()
}

// cut cuts or restores one direction between two hosts on all rails.
func (w *World) cut(from, to int, cut bool) {
	for rail := range w.Rails {
		w.net.link(rail, from, to).cut = cut
	}
}

// partition cuts the given hosts off from all others, and restores the links within each side.
func (w *World) partition(there ...*host) {
	for from, a := range w.hosts {
		for to, b := range w.hosts {
			w.cut(from, to, slices.Contains(there, a) != slices.Contains(there, b))
		}
	}
}

// isolate cuts or restores every link of a host.
func (w *World) isolate(id int, cut bool) {
	for other := range w.hosts {
		if other != id {
			w.cut(id, other, cut)
			w.cut(other, id, cut)
		}
	}
}

// clog holds back the traffic from one host to another for d, on a random rail.
func (w *World) clog(from, to int, d time.Duration) {
	w.net.randomLink(from, to).cloggedUntil = w.Now + d
}
