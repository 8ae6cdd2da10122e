package sim

import (
	"container/heap"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"rollcall/cmd/internal/health/degraded"
	"rollcall/view"
)

var long = flag.Bool("long", false, "run more seeds and larger clusters")

const (
	second       = time.Second
	replyTimeout = second
	removalTime  = 600 * time.Millisecond // removalTime is how long the protocol takes to remove a silent node.
	viewJitter   = 200 * time.Millisecond // viewJitter is the longest time until a daemon learns of a view.
	rpcDeadline  = 5 * second
	warmUp       = 45 * second // warmUp is the time in which all nodes learn the first verdict, and find their turns.
)

// packet is one direction of a ping, or a segment of an RPC.
type packet struct {
	from, to   *node
	rail, flow int
	full       bool
}

// fault returns the probability that it drops a packet now.
type fault func(w *world, p packet) float64

type node struct {
	view.Identity
	index       int
	crashes     int
	machine     *degraded.Machine // machine is nil while the daemon is not running.
	inView      bool
	silent      bool   // silent is true while the host neither sends nor receives.
	unlisted    bool   // unlisted is true for a node that answers no pings, and that its leader therefore does not list.
	firewalled  bool   // firewalled is true while the host accepts no TCP connection.
	unprobing   bool   // unprobing is true for a node that sends no TCP probes, as with 0.5.
	forgetful   bool   // forgetful is true for a node that neither sends nor reads the field Lasting, as with 0.5.
	muted       bool   // muted is true while the host cannot open a TCP connection.
	rejects     *node  // rejects is a peer whose TCP connections the host does not accept, or nil.
	accepted    uint64 // accepted counts the TCP probes that have reached the daemon.
	connections []degraded.Connection
	wake        time.Duration
	paused      time.Duration // paused is the time until which the daemon gets no CPU.
	results     []degraded.Result
	losses      []loss
	knows       *degraded.Cluster
	behind      time.Duration // behind is how far the clock was set back. It may change only when the daemon starts.

	failingChecks []string // failingChecks lists the host checks that each new daemon finds failing.
	hasLeft       bool     // hasLeft is true if the node's last departure was graceful.
	isAwaited     bool     // isAwaited is true until the node has returned after the cluster was away.
	isSpare       bool     // isSpare is true for a host that does not exist, but could replace a head node.
}

// loss is a lost ping whose timeout has not passed yet.
type loss struct {
	id  uint32
	due time.Duration
}

// shape is the size of a cluster.
type shape struct{ groups, size, rails int }

func (s shape) String() string { return fmt.Sprintf("%dx%d", s.groups, s.size) }

// world is a cluster. Its protocol removes a silent node, replaces a leader that is gone or degraded, and shows each
// view to each daemon after a random delay. Its RPCs are retransmitted like TCP segments, until a deadline.
type world struct {
	shape
	headState
	random    *rand.Rand
	tcpRandom *rand.Rand // tcpRandom decides about TCP probes.
	now       time.Duration
	window    time.Duration // window is the time of the first window for screens.
	events    events
	nodes     []*node
	byName    map[string]*node
	cluster   *degraded.Cluster
	faults    []fault
	noise     float64       // noise is the probability that a healthy path drops a packet.
	timeout   time.Duration // timeout is the reply timeout of the daemons that start from now on.
	rpcLoss   float64       // rpcLoss is the probability that a message is lost for another reason.

	seen                   map[string]degraded.Finding // seen contains every finding that any node has shown.
	pings, messages, steps int
	onProbe                func(from, to *node) // onProbe is called for each ping and TCP probe, unless it is nil.
	decoded                struct{ from, to *degraded.Message }
}

func newWorld(s shape, seed uint64) *world {
	w := buildWorld(s, seed)
	w.boot()
	return w
}

func buildWorld(s shape, seed uint64) *world {
	w := &world{shape: s, random: rand.New(rand.NewPCG(seed, 1)), noise: 5e-5, byName: map[string]*node{}, seen: map[string]degraded.Finding{}}
	w.tcpRandom = rand.New(rand.NewPCG(seed, 2))
	w.window = time.Duration(rand.New(rand.NewPCG(seed, 3)).Int64N(int64(degraded.ScreenInterval)))
	for i := range s.groups * s.size {
		n := &node{index: i, inView: true}
		n.Identity = view.Identity{Name: fmt.Sprintf("n%d", i), Group: uint16(i / s.size), Slot: uint16(i % s.size), Incarnation: 1}
		w.nodes, w.byName[n.Name] = append(w.nodes, n), n
	}
	w.cluster, w.timeout = &degraded.Cluster{}, replyTimeout
	return w
}

// boot starts all daemons, and lets them warm up.
func (w *world) boot() {
	w.publish()
	for _, n := range w.nodes {
		if !n.isSpare {
			w.start(n, false)
		}
	}
	w.run(warmUp)
}

type event struct {
	at   time.Duration
	node *node // node is woken if do is nil.
	do   func()
}

type events []event

func (e events) Len() int           { return len(e) }
func (e events) Less(i, j int) bool { return e[i].at < e[j].at }
func (e events) Swap(i, j int)      { e[i], e[j] = e[j], e[i] }
func (e *events) Push(x any)        { *e = append(*e, x.(event)) }
func (e *events) Pop() any          { x := (*e)[len(*e)-1]; *e = (*e)[:len(*e)-1]; return x }

func (w *world) after(d time.Duration, do func()) { heap.Push(&w.events, event{at: w.now + d, do: do}) }

// every calls do repeatedly, with the pauses that do returns.
func (w *world) every(do func() time.Duration) { w.after(do(), func() { w.every(do) }) }

func (w *world) between(low, high time.Duration) time.Duration {
	return low + time.Duration(w.random.Int64N(int64(high-low)))
}

func (w *world) run(d time.Duration) {
	end := w.now + d
	for len(w.events) > 0 && w.events[0].at <= end {
		e := heap.Pop(&w.events).(event)
		if w.now = e.at; e.do != nil {
			e.do()
		} else if e.node.wake == e.at {
			w.step(e.node, degraded.Input{})
		}
	}
	w.now = end
}

// until runs until done returns true, and returns how long that took. The result is false after the limit.
func (w *world) until(limit time.Duration, done func() bool) (time.Duration, bool) {
	start := w.now
	for !done() {
		if w.now-start >= limit {
			return limit, false
		}
		w.run(second / 4)
	}
	return w.now - start, true
}

// start starts or restarts the daemon of n.
func (w *world) start(n *node, resumed bool) {
	n.machine = degraded.New(degraded.Config{
		Self: n.Name, Rails: max(w.rails, 1), Grace: view.DefaultGracePeriod, ReplyTimeout: w.timeout, Seed: w.random.Uint64(), Resumed: resumed,
		CheckPeriod: 90 * second,
	})
	n.results, n.losses, n.connections, n.knows, n.wake, n.accepted = nil, nil, nil, w.cluster, 0, 0
	if n.isAwaited {
		n.knows = &degraded.Cluster{}
	}
	w.step(n, degraded.Input{Cluster: n.knows})
	if n.failingChecks != nil {
		w.failChecks(n, n.failingChecks...)
	}
}

func (w *world) step(n *node, in degraded.Input) {
	if n.machine == nil {
		return
	}
	if w.now < n.paused {
		w.after(n.paused-w.now, func() { w.step(n, in) })
		return
	}
	for len(n.losses) > 0 && n.losses[0].due <= w.now {
		n.results, n.losses = append(n.results, degraded.Result{ID: n.losses[0].id, Outcome: degraded.Lost}), n.losses[1:]
	}
	epoch := time.Unix(1_800_000_000, 0).Add(-n.behind)
	in.Now, in.Results = epoch.Add(w.now), n.results
	in.Connections, in.Stale, n.connections = n.connections, w.staleSlots(n), nil
	in.Accepted, in.Window = n.accepted, epoch.Add(w.window)
	out := n.machine.Step(in)
	n.results = n.results[:0]
	if len(out.Pings) > degraded.BatchMax || !out.Wake.After(in.Now) {
		panic(fmt.Sprintf("%s sends %d pings and sleeps for %s", n.Name, len(out.Pings), out.Wake.Sub(in.Now)))
	}
	w.steps++
	for _, p := range out.Pings {
		w.ping(n, p)
	}
	for _, peer := range out.Connects {
		if !n.unprobing {
			w.connect(n, peer)
		}
	}
	for _, s := range out.Sends {
		w.send(n, w.byName[s.To], s.Message)
	}
	if out.Changed {
		w.observe(n)
	}
	if wake := out.Wake.Sub(epoch); wake != n.wake {
		n.wake = wake
		heap.Push(&w.events, event{at: wake, node: n})
	}
}

// passes returns the probability that a packet and its reply both arrive.
func (w *world) passes(p packet) float64 {
	if p.from.silent || p.to.silent {
		return 0
	}
	back := p
	back.from, back.to = p.to, p.from
	chance := (1 - w.noise) * (1 - w.noise)
	for _, f := range w.faults {
		chance *= (1 - f(w, p)) * (1 - f(w, back))
	}
	return chance
}

func (w *world) ping(n *node, p degraded.Ping) {
	w.pings++
	peer := w.nodes[int(p.Peer.Group)*w.size+int(p.Peer.Slot)]
	if w.onProbe != nil {
		w.onProbe(n, peer)
	}
	switch {
	case peer.unlisted:
		n.results = append(n.results, degraded.Result{ID: p.ID, Outcome: degraded.Skipped})
	case w.random.Float64() < w.passes(packet{n, peer, int(p.Rail), int(p.Flow), p.Full}):
		n.results = append(n.results, degraded.Result{ID: p.ID, Outcome: degraded.Answered})
	default:
		n.losses = append(n.losses, loss{p.ID, w.now + w.timeout})
	}
}

// staleSlots returns the members of the group of n whose daemons do not run.
func (w *world) staleSlots(n *node) (slots []uint16) {
	for _, peer := range w.nodes[int(n.Group)*w.size:][:w.size] {
		if peer.machine == nil && !peer.silent {
			slots = append(slots, peer.Slot)
		}
	}
	return slots
}

func (n *node) canConnect(to *node) bool { return !n.muted && !to.firewalled && to.rejects != n }

// connect sends a TCP probe on every rail, and retransmits it after 1 s and 3 s.
func (w *world) connect(n *node, id view.Identity) {
	peer, machine, flow, accepted := w.byName[id.Name], n.machine, w.tcpRandom.IntN(1000), false
	if w.onProbe != nil {
		w.onProbe(n, peer)
	}
	for _, at := range []time.Duration{0, second, 3 * second} {
		w.after(at, func() {
			for rail := range max(w.rails, 1) {
				accepted = accepted || n.canConnect(peer) && peer.machine != nil &&
					w.tcpRandom.Float64() < w.passes(packet{n, peer, rail, flow, false})
			}
		})
	}
	w.after(degraded.ConnectTimeout, func() {
		if accepted {
			peer.accepted++
		}
		if n.machine == machine {
			n.connections = append(n.connections, degraded.Connection{Peer: id, Accepted: accepted})
		}
	})
}

// send delivers a message after three round trips on one flow of the best rail. Segments are small, because the daemon
// limits their size.
func (w *world) send(from, to *node, m *degraded.Message) {
	w.messages++
	chance, flow := 0.0, w.random.IntN(1000)
	for rail := range max(w.rails, 1) {
		chance = max(chance, w.passes(packet{from, to, rail, flow, false}))
	}
	delay := w.between(time.Millisecond, 20*time.Millisecond)
	for range 3 {
		for timeout := 200 * time.Millisecond; delay < rpcDeadline && w.random.Float64() >= chance; timeout *= 2 {
			delay += timeout
		}
	}
	if delay >= rpcDeadline || w.random.Float64() < w.rpcLoss || !from.canConnect(to) {
		return
	}
	if w.decoded.from != m {
		decoded, err := degraded.Decode(m.Encode())
		if err != nil {
			panic(err)
		}
		w.decoded.from, w.decoded.to = m, decoded
	}
	if m = w.decoded.to; from.forgetful || to.forgetful {
		m = withoutLasting(m)
	}
	w.after(delay, func() { w.step(to, degraded.Input{Message: m}) })
}

func withoutLasting(m *degraded.Message) *degraded.Message {
	c := *m
	c.Claims, c.Findings = slices.Clone(m.Claims), slices.Clone(m.Findings)
	for i := range c.Claims {
		c.Claims[i].Lasting = false
	}
	for i := range c.Findings {
		c.Findings[i].Lasting = false
	}
	return &c
}

// label describes a finding without its measurements.
func label(f degraded.Finding) string {
	words := append([]string{string(f.Scope)}, f.Nodes...)
	for _, g := range f.Groups {
		words = append(words, fmt.Sprintf("g%d", g))
	}
	if f.Rail > 0 {
		words = append(words, fmt.Sprintf("rail%d", f.Rail))
	}
	return strings.Join(append(words, string(f.Code)), " ")
}

func (n *node) labels() (labels []string) {
	for _, f := range n.machine.Verdict().Findings {
		labels = append(labels, label(f))
	}
	slices.Sort(labels)
	return labels
}

func (n *node) isDegradedFor(observer *node) bool {
	return observer.machine != nil &&
		slices.ContainsFunc(observer.machine.Verdict().Findings, func(f degraded.Finding) bool { return f.Degrades(n.Name) })
}

func (w *world) observe(n *node) {
	for _, f := range n.machine.Verdict().Findings {
		w.seen[label(f)] = f
	}
	if n.isDegradedFor(n) && slices.ContainsFunc(w.cluster.Groups, func(g degraded.Group) bool { return g.Leader == n.Name }) {
		w.after(second, func() { w.publish() })
	}
}

// publish creates a view, and shows it to every daemon that is in it.
func (w *world) publish() {
	if w.hasHeads && !w.followHeads() {
		return
	}
	previous, c := w.cluster, &degraded.Cluster{}
	for number := range w.groups {
		g := degraded.Group{Number: uint16(number)}
		var eligible, others []string
		for _, n := range w.nodes[number*w.size:][:w.size] {
			if n.inView && !n.isAwaited {
				g.Members = append(g.Members, n.Identity)
				if !n.isDegradedFor(n) && !n.unlisted {
					eligible = append(eligible, n.Name)
				} else {
					others = append(others, n.Name)
				}
			}
		}
		if len(eligible) == 0 {
			eligible = others
		}
		if len(eligible) > 0 {
			g.Leader = eligible[0]
		}
		for _, old := range previous.Groups {
			if slices.Contains(eligible, old.Leader) {
				g.Leader = old.Leader
			}
		}
		if len(g.Members) > 0 {
			c.Groups = append(c.Groups, g)
		}
		if g.Leader != "" && (c.Root == "" || g.Leader == previous.Root) {
			c.Root = g.Leader
		}
	}
	w.cluster = c
	for _, n := range w.nodes {
		if n.machine != nil {
			w.after(w.between(0, viewJitter), func() { w.show(n) })
		}
	}
}

// show passes the current view to n.
func (w *world) show(n *node) {
	if !n.inView || n.isAwaited || n.silent || n.knows == w.cluster {
		return
	}
	if w.now < n.paused {
		w.after(n.paused-w.now, func() { w.show(n) })
		return
	}
	in := degraded.Input{Cluster: w.cluster}
	for _, g := range n.knows.Groups {
		for _, m := range g.Members {
			if gone := w.byName[m.Name]; !gone.inView && !gone.hasLeft {
				in.Removed = append(in.Removed, m.Name)
			}
		}
	}
	n.knows = w.cluster
	w.step(n, in)
}

// disconnect silences the nodes for a time, during which the protocol removes them. With reboot, they also lose their
// state.
func (w *world) disconnect(d time.Duration, reboot bool, nodes ...*node) {
	for _, n := range nodes {
		if n.silent = true; reboot {
			n.machine = nil
		}
	}
	removed := d > removalTime
	if removed {
		w.after(removalTime, func() {
			for _, n := range nodes {
				n.inView = false
			}
			w.publish()
		})
	}
	w.after(d, func() {
		for _, n := range nodes {
			if n.silent, n.inView, n.hasLeft = false, true, false; removed {
				n.Incarnation++
			}
		}
		w.publish()
		for _, n := range nodes {
			if reboot {
				w.start(n, false)
			}
		}
	})
}

// shows reports whether all nodes that satisfy among know exactly the given findings, which must be sorted.
func (w *world) shows(want []string, among func(*node) bool) bool {
	return !slices.ContainsFunc(w.nodes, func(n *node) bool {
		return n.machine != nil && n.inView && among(n) && (!n.machine.Known() || !slices.Equal(n.labels(), want))
	})
}

// wrong returns the findings that any node has shown and that blame another part than those in want.
func (w *world) wrong(want []string) (labels []string) {
	for l, f := range w.seen {
		part := strings.TrimSuffix(l, string(f.Code))
		if !slices.ContainsFunc(want, func(s string) bool { return s[:strings.LastIndex(s, " ")+1] == part }) {
			labels = append(labels, l)
		}
	}
	slices.Sort(labels)
	return labels
}

func anyNode(*node) bool { return true }
