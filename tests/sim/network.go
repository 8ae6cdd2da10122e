package sim

import (
	"encoding/json"
	"slices"
	"time"

	"rollcall/control"
	"rollcall/tests/world"
)

// link is one direction between two hosts.
type link struct {
	cut   bool
	flip  time.Duration // period with which it works and does not; 0: always works
	clear time.Duration // what is sent before arrives after: clogged
	loss  float64       // of a frame
}

// works reports whether a frame that leaves now gets through.
func (l *link) works(now time.Duration) bool {
	return !l.cut && (l.flip == 0 || now/l.flip%2 == 0)
}

// flight is a frame on its way.
type flight struct {
	frame control.Frame
	from  *host
}

// message is a message on its way to a daemon, as bytes: nothing is shared by accident.
type message struct {
	body []byte
}

// network is all that lies between the hosts.
type network struct {
	w       *World
	links   []link // (rail*hosts + from)*hosts + to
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

// some is a link of the two, on any rail: faults of one leave the others as they are.
func (n *network) some(from, to int) *link {
	rail := 0
	if n.w.Rails > 1 {
		rail = n.w.rng.IntN(n.w.Rails)
	}
	return n.link(rail, from, to)
}

// heal ends all faults of links.
func (n *network) heal() { clear(n.links) }

// send gives an ask to the network, by every rail.
func (n *network) send(from, to *host, f control.Frame) {
	for rail := range n.w.Rails {
		f.Rail = uint8(rail)
		n.carry(from, to, f)
	}
}

// carry gives a frame to one rail of the network, which owes nobody anything.
func (n *network) carry(from, to *host, f control.Frame) {
	w := n.w
	w.Frames++
	copies := 1
	if w.chance(w.Twice) {
		copies = 2
	}
	l := n.link(int(f.Rail), from.id, to.id)
	for range copies {
		if !l.works(w.Now) || n.stalls.blocks(from, to) || w.chance(w.Loss) || w.chance(l.loss) {
			continue
		}
		d := w.Latency + w.upto(w.Jitter)
		if w.chance(w.Late) {
			d += w.upto(w.LateMax)
		}
		at := max(w.Now, l.clear) + d
		to.later(at, eventFrame, n.flights.Put(flight{f, from}))
	}
}

// Post sends a message: a call over TCP needs both directions.
func (h *host) SendMessage(l *control.Envelope) {
	w := h.w
	w.Messages++
	body, err := json.Marshal(&l.Message)
	if err != nil || len(body) > control.MessageMax {
		w.fail("contract", "%s sends a message of %d bytes that cannot be written: %v", h.name, len(body), err)
		return
	}
	if w.trace != nil {
		w.tell(h.id, "message", "to %s: %s", l.To, describeMessage(&l.Message))
	}
	to := w.hostOf(l.To)
	if to == nil {
		w.fail("contract", "%s writes to %q, which is nobody's address", h.name, l.To)
		return
	}
	there, back := w.net.way(h.id, to.id)
	if there == nil || h.unheard || w.chance(w.MessageLoss) || w.net.delays(h, to, message{body}) {
		return
	}
	at := max(w.Now, there.clear, back.clear) + w.Latency + w.upto(w.Talk)
	to.later(at, eventMessage, w.messages.Put(message{body}))
}

// Ring has the kernel of a host answer, which does so whether its daemon runs or not.
func (h *host) ProbeTCP(rpc string) {
	w, to, life := h.w, h.w.hostOf(rpc), h.daemon.life
	if to == nil || h.cannotProbe || w.chance(w.Loss) {
		return
	}
	w.After(2*w.Latency, func() {
		if there, _ := w.net.way(h.id, to.id); there != nil && !w.net.stalls.separates(h, to) && to.up && !to.pause.on && h.daemon.life == life {
			h.daemon.answers = append(h.daemon.answers, rpc)
			h.plan()
		}
	})
}

// way is the first rail's that works both ways; nil: none does.
func (n *network) way(from, to int) (there, back *link) {
	for rail := range n.w.Rails {
		there, back = n.link(rail, from, to), n.link(rail, to, from)
		if there.works(n.w.Now) && back.works(n.w.Now) {
			return there, back
		}
	}
	return nil, nil
}

// inboxMax bounds what waits for a starved daemon; a daemon bounds its queue too.
const inboxMax = 256

// read hands a message to the daemon, or loses it.
func (h *host) read(l *message) {
	a := &h.daemon
	if !h.up || h.pause.on || a.state == daemonDead || len(a.inbox) >= inboxMax || a.state == daemonStopped && h.w.chance(0.5) {
		return
	}
	m := new(control.Message)
	if err := json.Unmarshal(l.body, m); err != nil {
		h.w.fail("contract", "%s cannot read %s: %v", h.name, clip(l.body), err)
		return
	}
	if err := m.Validate(); err != nil {
		h.w.fail("contract", "%s was sent a message that is not valid: %v", h.name, err)
		return
	}
	a.inbox = append(a.inbox, m)
	h.plan()
}

// cut cuts or restores one direction, on all rails.
func (w *World) cut(from, to int, cut bool) {
	for rail := range w.Rails {
		w.net.link(rail, from, to).cut = cut
	}
}

// divide cuts these hosts off from all others; each side is whole.
func (w *World) divide(there ...*host) {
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

// clog holds up everything between two hosts, one way, for d.
func (w *World) clog(from, to int, d time.Duration) {
	w.net.some(from, to).clear = w.Now + d
}
