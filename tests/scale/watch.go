package scale

import (
	"encoding/json"
	"time"

	"rollcall/control"
	"rollcall/dataplane"
	"rollcall/view"
)

// watch sees what all hosts show, and checks that no two ever show different content of one epoch,
// nor any host an older epoch after a newer one.
type watch struct {
	w        *World
	wanted   int            // hosts that are expected in views
	holds    map[uint64]int // how many of them show a view, by its hash
	epochs   map[[2]uint64]uint64
	fits     map[uint64]bool // whether a view has exactly the wanted
	standing bool            // all wanted show one view, of exactly them
	since    time.Duration
	judging  bool // is about to be done

	// Since the last reset.
	seen   map[uint64]bool // distinct views
	sizes  map[int]bool    // how many members they have
	missed map[string]bool // hosts that nothing befell and that were left out of a view
}

func (v *watch) start(w *World) {
	*v = watch{w: w, holds: map[uint64]int{}, epochs: map[[2]uint64]uint64{}}
	v.changed()
	v.reset()
}

func (v *watch) reset() {
	v.seen, v.sizes, v.missed = map[uint64]bool{}, map[int]bool{}, map[string]bool{}
	v.w.contents.forget()
}

func (v *watch) up(h *host) {
	if !h.out {
		v.wanted++
		v.changed()
	}
}

func (v *watch) down(h *host) {
	if !h.out {
		v.wanted--
		v.drop(h)
		v.changed()
	}
}

// expect says whether a host that is up is expected in views.
func (v *watch) expect(h *host, is bool) {
	if h.out != is {
		return
	}
	if h.out = !is; !h.up {
		return
	}
	if is {
		v.wanted++
		if h.view != nil {
			v.holds[h.view.Hash()]++
		}
	} else {
		v.wanted--
		v.drop(h)
	}
	v.changed()
	if is && h.view != nil && !v.judging { // it may have been in all views all the while
		v.judging = true // once for all of whom this is said now: each would look through a view of everybody
		v.w.After(0, func() {
			if v.judging = false; h.view != nil {
				v.judge(h.view)
			}
		})
	}
}

func (v *watch) drop(h *host) {
	if h.view != nil {
		if k := h.view.Hash(); v.holds[k] > 1 {
			v.holds[k]--
		} else {
			delete(v.holds, k)
		}
	}
}

// changed forgets what fitted those wanted before.
func (v *watch) changed() { v.fits, v.standing = map[uint64]bool{}, false }

// installed takes what a host shows from now on; h.view is what it showed before.
func (v *watch) installed(h *host, c *view.ClusterView) {
	k := c.Hash()
	e := [2]uint64{uint64(c.Instance), c.Epoch()}
	if other, ok := v.epochs[e]; ok && other != k {
		v.w.fail("G1: %s shows another epoch %d than others did", h.peer.Name, c.Epoch())
	}
	v.epochs[e] = k
	if o := h.view; o != nil && (c.Instance < o.Instance || c.Instance == o.Instance && c.Epoch() < o.Epoch()) {
		v.w.fail("G2: %s goes from epoch %d back to %d", h.peer.Name, o.Epoch(), c.Epoch())
	}
	if !v.seen[k] {
		v.seen[k] = true
		v.sizes[c.Top.Len()] = true
	}
	if h.out {
		return
	}
	v.drop(h)
	v.holds[k]++
	v.judge(c)
}

// judge notes whether all wanted show this view, of exactly them.
func (v *watch) judge(c *view.ClusterView) {
	k := c.Hash()
	if v.w.starting && v.holds[k] < v.wanted {
		return // who is not in yet is not left out
	}
	fits, known := v.fits[k]
	if !known {
		fits = v.exact(c)
		v.fits[k] = fits
	}
	if fits && v.holds[k] == v.wanted && !v.standing {
		v.standing, v.since = true, v.w.Now
	}
}

// exact reports whether the view has exactly the wanted, and notes those that it has not.
func (v *watch) exact(c *view.ClusterView) bool {
	in := make([]bool, len(v.w.hosts))
	n := 0
	for m := range c.Top.All() {
		h := v.w.named(m.Name)
		if !h.up || h.out || h.reg.Incarnation != m.Incarnation {
			n++
			continue
		}
		in[h.id] = true
		n++
	}
	exact := n == v.wanted
	for i := range v.w.hosts {
		if h := &v.w.hosts[i]; h.up && !h.out && !in[i] {
			if !h.struck {
				v.missed[h.peer.Name] = true
			}
			exact = false
		}
	}
	return exact
}

// most is how many hosts show the view that most do.
func (v *watch) most() (n int) {
	for _, c := range v.holds {
		n = max(n, c)
	}
	return n
}

func (h *host) happened(e *control.Event) {
	h.w.events[e.Kind]++
	if e.Kind == control.EventMismatch {
		h.w.fail("%s: %s", h.peer.Name, e.Why)
	}
}

// frameBytes is what a frame weighs on the wire, by UDP over IPv4 over Ethernet.
const frameBytes = 14 + 20 + 8 + dataplane.FrameLen

// load is what one host sent and received since the meter was set to zero.
type load struct{ messages, bytes uint64 }

// meter counts what is sent: frames as they are on the wire, messages by their JSON, without what
// TLS, HTTP and TCP add to it.
type meter struct {
	frameCount, messageCount, messageBytes uint64

	steps   uint64
	rosters map[*control.Roster]int // what each weighs

	large           int            // messages with a large roster or content
	connections     int            // the most inbound connections that one daemon has held
	outsiders       map[*host]bool // nodes whose request to join, or for a view or roster, reached a host of another group
	outsideRequests int            // the number of those requests
}

// start sets all counts to zero.
func (m *meter) start() {
	*m = meter{}
	m.rosters = map[*control.Roster]int{}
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
	request := sent.Kind == control.MessageWant || sent.Level == 0 && (sent.Kind == control.MessageJoin || sent.Kind == control.MessageFetch)
	if request && from.group != to.group && !from.released {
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

func (m *meter) rosterSize(r *control.Roster) int {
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

// messages and bytes that were sent by anybody.
func (m *meter) total() load {
	return load{m.frameCount + m.messageCount, m.frameCount*frameBytes + m.messageBytes}
}

// read gives what was sent since the meter was last read, and the largest load on one host.
func (w *World) read() (all, largest load) {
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
