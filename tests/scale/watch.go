package scale

import (
	"encoding/json"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/dataplane/wire"
	"rollcall/view"
)

// watch observes the views that all hosts publish, and detects when they converge. It also checks that no two hosts
// publish different views for one epoch (G1), and that no host goes back to an older epoch (G2).
type watch struct {
	w            *World
	wanted       int            // wanted is the number of hosts that are expected in views.
	holds        map[uint64]int // holds counts the expected hosts that publish each view, by its hash.
	epochs       map[[2]uint64]uint64
	fits         map[uint64]bool // fits caches whether a view contains exactly the expected hosts.
	converged    bool            // converged is set if all expected hosts publish one view of exactly these hosts.
	since        time.Duration
	checkPending bool // checkPending is set while a call of checkConverged is scheduled.

	// The following fields cover the time since the last reset.
	seen   map[uint64]bool // seen holds the hashes of the distinct views.
	sizes  map[int]bool    // sizes holds their numbers of members.
	missed map[string]bool // missed holds the unaffected hosts that were missing from a view.
}

func (wt *watch) start(w *World) {
	*wt = watch{w: w, holds: map[uint64]int{}, epochs: map[[2]uint64]uint64{}}
	wt.changed()
	wt.reset()
}

func (wt *watch) reset() {
	wt.seen, wt.sizes, wt.missed = map[uint64]bool{}, map[int]bool{}, map[string]bool{}
	wt.w.contents.forget()
}

func (wt *watch) up(h *host) {
	if !h.out {
		wt.wanted++
		wt.changed()
	}
}

func (wt *watch) down(h *host) {
	if !h.out {
		wt.wanted--
		wt.drop(h)
		wt.changed()
	}
}

// expect sets whether a host is expected in views while it is up.
func (wt *watch) expect(h *host, expected bool) {
	if h.out != expected {
		return
	}
	if h.out = !expected; !h.up {
		return
	}
	if expected {
		wt.wanted++
		if h.view != nil {
			wt.holds[h.view.Hash()]++
		}
	} else {
		wt.wanted--
		wt.drop(h)
	}
	wt.changed()
	// The host may never have been removed, in which case no new view follows.
	if expected && h.view != nil && !wt.checkPending {
		// Check once for all hosts that change at this instant, because each check scans the whole view.
		wt.checkPending = true
		wt.w.After(0, func() {
			if wt.checkPending = false; h.view != nil {
				wt.checkConverged(h.view)
			}
		})
	}
}

func (wt *watch) drop(h *host) {
	if h.view != nil {
		if k := h.view.Hash(); wt.holds[k] > 1 {
			wt.holds[k]--
		} else {
			delete(wt.holds, k)
		}
	}
}

// changed discards the cached results after the set of expected hosts has changed.
func (wt *watch) changed() { wt.fits, wt.converged = map[uint64]bool{}, false }

// installed records a view that a host publishes. h.view must still be its previous view.
func (wt *watch) installed(h *host, c *view.ClusterView) {
	k := c.Hash()
	e := [2]uint64{uint64(c.Instance), c.Epoch()}
	if other, ok := wt.epochs[e]; ok && other != k {
		wt.w.fail("G1: %s publishes a different view for epoch %d than other hosts did", h.peer.Name, c.Epoch())
	}
	wt.epochs[e] = k
	if o := h.view; o != nil && (c.Instance < o.Instance || c.Instance == o.Instance && c.Epoch() < o.Epoch()) {
		wt.w.fail("G2: %s goes from epoch %d back to %d", h.peer.Name, o.Epoch(), c.Epoch())
	}
	if !wt.seen[k] {
		wt.seen[k] = true
		wt.sizes[c.Top.Len()] = true
	}
	if h.out {
		return
	}
	wt.drop(h)
	wt.holds[k]++
	wt.checkConverged(c)
}

// checkConverged records whether all expected hosts publish this view, and it contains exactly these hosts.
func (wt *watch) checkConverged(c *view.ClusterView) {
	k := c.Hash()
	if wt.w.starting && wt.holds[k] < wt.wanted {
		return // During a start, a host that has not joined yet does not count as removed.
	}
	fits, known := wt.fits[k]
	if !known {
		fits = wt.exact(c)
		wt.fits[k] = fits
	}
	if fits && wt.holds[k] == wt.wanted && !wt.converged {
		wt.converged, wt.since = true, wt.w.Now
	}
}

// exact reports whether the view contains exactly the expected hosts, and records the unaffected hosts that it lacks.
func (wt *watch) exact(c *view.ClusterView) bool {
	in := make([]bool, len(wt.w.hosts))
	n := 0
	for m := range c.Top.All() {
		h := wt.w.named(m.Name)
		if !h.up || h.out || h.reg.Incarnation != m.Incarnation {
			n++
			continue
		}
		in[h.id] = true
		n++
	}
	exact := n == wt.wanted
	for i := range wt.w.hosts {
		if h := &wt.w.hosts[i]; h.up && !h.out && !in[i] {
			if !h.affected {
				wt.missed[h.peer.Name] = true
			}
			exact = false
		}
	}
	return exact
}

// largestAgreement returns the number of hosts that publish the most common view.
func (wt *watch) largestAgreement() (n int) {
	for _, c := range wt.holds {
		n = max(n, c)
	}
	return n
}

func (h *host) observeEvent(e *protocol.Event) {
	h.w.events[e.Kind]++
	if e.Kind == protocol.EventMismatch || e.Kind == protocol.EventBug {
		h.w.fail("%s: %s", h.peer.Name, e.Why)
	}
}

// frameBytes is the size of a frame on the wire, with its Ethernet, IPv4 and UDP headers.
const frameBytes = 14 + 20 + 8 + wire.FrameLen

// load is the traffic that one host sent and received since the meter was last read.
type load struct{ messages, bytes uint64 }

// meter counts traffic. It counts frames with their size on the wire, and messages with their size as JSON, without the
// overhead of TLS, HTTP and TCP.
type meter struct {
	frameCount, messageCount, messageBytes uint64

	steps   uint64
	rosters map[*rules.Roster]int // rosters caches the encoded size of each roster.

	large int // large counts the messages with a large roster or group state.
	// connections is the largest number of inbound connections that one daemon has held.
	connections int
	// outsiders holds the nodes whose request to join, or for a view or roster, reached a host of another group.
	outsiders       map[*host]bool
	outsideRequests int // outsideRequests is the number of those requests.
}

// start sets all counts to zero.
func (m *meter) start() {
	*m = meter{}
	m.rosters = map[*rules.Roster]int{}
	m.outsiders = map[*host]bool{}
}

func (m *meter) frame(from, to *host) { m.frames(from, to, 1) }

func (m *meter) frames(from, to *host, n uint64) {
	m.frameCount += n
	from.load.messages += n
	from.load.bytes += n * frameBytes
	to.load.messages += n
	to.load.bytes += n * frameBytes
}

// received counts the requests that founders and the root get from other groups.
func (m *meter) received(from, to *host, sent *message) {
	request := sent.Kind == protocol.MessageWant || sent.Level == 0 && (sent.Kind == protocol.MessageJoin || sent.Kind == protocol.MessageFetch)
	if request && from.group != to.group {
		m.outsiders[from] = true
		m.outsideRequests++
	}
}

func (m *meter) message(from, to *host, sent *message) {
	size := sent.size
	if sent.payload != nil {
		m.large++
	}
	m.messageCount++
	m.messageBytes += uint64(size)
	from.load.messages++
	from.load.bytes += uint64(size)
	to.load.messages++
	to.load.bytes += uint64(size)
}

func (m *meter) rosterSize(r *rules.Roster) int {
	n, ok := m.rosters[r]
	if !ok {
		if len(m.rosters) > 1<<16 {
			clear(m.rosters)
		}
		body, _ := json.Marshal(r)
		n = len(body)
		m.rosters[r] = n
	}
	return n
}

// total returns the traffic that all hosts have sent.
func (m *meter) total() load {
	return load{m.frameCount + m.messageCount, m.frameCount*frameBytes + m.messageBytes}
}

// readMeter returns the total traffic since the previous call, and the largest load on one host.
func (w *World) readMeter() (all, largest load) {
	for i := range w.groups {
		w.groups[i].account()
	}
	all = w.meter.total()
	for i := range w.hosts {
		h := &w.hosts[i]
		largest.messages = max(largest.messages, h.load.messages)
		largest.bytes = max(largest.bytes, h.load.bytes)
		h.load = load{}
	}
	w.meter.frameCount, w.meter.messageCount, w.meter.messageBytes, w.meter.steps = 0, 0, 0, 0
	clear(w.meter.rosters)
	return all, largest
}
