package scale

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"rollcall/control/rules"
	"rollcall/tests/world"
)

// Shape describes the number and size of a cluster's groups.
type Shape struct {
	Groups   int
	PerGroup int
}

// Nodes returns the total number of nodes.
func (s Shape) Nodes() int { return s.Groups * s.PerGroup }

// Options defines a run.
type Options struct {
	Shape
	Seed           uint64
	EveryHeartbeat bool // EveryHeartbeat simulates every heartbeat of idle groups instead of computing them.
	// NoNames makes the names of nodes fail to resolve, so that only addresses lead to a daemon.
	NoNames    bool
	Interval   time.Duration // Interval is the heartbeat interval. If it is 0, that of the profile safe is used.
	VMsPerHost int           // VMsPerHost is the number of VMs per host.
}

// These parameters are the same in all runs.
const (
	cluster      = "scale"
	clusterID    = 0x5ca1e
	rounds       = 5
	quarantine   = 3
	frameLatency = 50 * time.Microsecond // one way
	wakeLatency  = 20 * time.Microsecond // from a wake-up to the daemon's step
	second       = rules.Time(time.Second)
)

// World is a simulated cluster.
type World struct {
	Options
	rng *rand.Rand
	world.Timeline
	hosts     []host
	byAddress map[string]*host
	groups    []group
	founders  []string
	contacts  []string   // contacts holds the addresses of the founders.
	inventory [][]string // inventory holds the names of all hosts by group, as the configuration file does.
	contents  *contents
	meter     meter
	machines  machines
	watch     watch
	events    [16]int // events counts the daemons' events by protocol.EventKind.
	failure   error
	watches   uint32 // watches counts the silence timers that were armed, and supplies their tokens.
	starting  bool   // starting is set during a cold start.

	// The remaining fields are scratch storage, and defaults for hosts that have no state of their own.
	regs [rules.Places]rules.Register
	// vacantRegisters is the input for hosts whose registers above level 0 are all vacant.
	vacantRegisters    [rules.Places]rules.Register
	emptyTally         rules.Tally
	served             rules.Kernel   // served is the kernel of the host that is currently handling an event.
	before             [2]rules.Time  // before holds the result of heartbeatTimes for that host before the event.
	epoch              uint64         // epoch is the epoch that its level 1 register knew before the event.
	heartbeatReceivers rules.Bitmap   // heartbeatReceivers holds the slots that must receive the heartbeat that it is sending.
	tallies            []*rules.Tally // tallies is a pool of unused tallies.
	batches            []*batch       // batches is a pool of unused batches.
	sent               world.Slab[*batch]

	relays rules.Relays
}

// New returns a world whose hosts are all powered off.
func New(o Options) *World {
	if o.Interval == 0 {
		o.Interval = 100 * time.Millisecond
	}
	w := &World{Options: o, rng: rand.New(rand.NewPCG(o.Seed, 0x7363616c65)), contents: newCodec(), byAddress: map[string]*host{}}
	w.meter.start()
	w.watch.start(w)
	w.groups = make([]group, o.Groups)
	w.hosts = make([]host, o.Nodes())
	for i := range w.groups {
		g := &w.groups[i]
		g.w = w
		g.number = uint16(i)
		g.hosts = w.hosts[i*o.PerGroup : (i+1)*o.PerGroup]
		for j := range g.hosts {
			g.hosts[j].init(w, g, i*o.PerGroup+j)
			g.names = append(g.names, g.hosts[j].peer.Name)
		}
		w.inventory = append(w.inventory, g.names)
	}
	w.machines.start(w)
	for i := range min(3, len(w.groups)) {
		f := &w.groups[i].hosts[0]
		w.founders, w.contacts = append(w.founders, f.peer.Name), append(w.contacts, f.peer.RPC)
	}
	return w
}

// These are the kinds of events besides world.Call.
const (
	eventStep      = iota // A daemon steps.
	eventHeartbeat        // A leader's heartbeat is due.
	eventSilent           // A register's silence timer fires.
	eventRequests         // A batch of requests arrives.
	eventReplies          // The replies to a batch arrive.
)

// scheduleEvent schedules an event on the host. The event is ignored if the host has replaced the token by then.
func (h *host) scheduleEvent(d time.Duration, what uint8, p rules.Place, token uint32) {
	h.w.Push(world.Event{At: h.w.Now + max(d, 0), Kind: what, Host: uint32(h.id), Place: p, Arg: token})
}

// Run advances time by d, or until stop returns true after an event. It reports whether stop ended the run. stop may be
// nil.
func (w *World) Run(d time.Duration, stop func() bool) bool {
	end := w.Now + d
	for w.failure == nil {
		e, ok := w.Next(end)
		if !ok {
			w.Now = end
			break
		}
		w.do(&e)
		if stop != nil && stop() {
			return true
		}
	}
	return false
}

func (w *World) do(e *world.Event) {
	h := &w.hosts[e.Host]
	switch e.Kind {
	case eventStep:
		if e.Arg == h.stepToken && h.up {
			h.step()
		}
	case eventHeartbeat:
		if l := h.lead; l != nil && e.Arg == l.heartbeatTokens[e.Place.Level()] {
			h.Heartbeat(e.Place.Level())
		}
	case eventSilent:
		h.checkSilence(e.Place, e.Arg)
	case eventRequests:
		w.deliverRequests(w.sent.Take(e.Arg))
	case eventReplies:
		b := w.sent.Take(e.Arg)
		w.deliverReplies(b)
		w.freeBatch(b)
	case world.Call:
		w.Call(e)
	}
}

func (w *World) fail(format string, args ...any) {
	if w.failure == nil {
		w.failure = fmt.Errorf("seed %d, at %v: %s", w.Seed, w.Now, fmt.Sprintf(format, args...))
	}
}

// newTally returns an empty tally, from the pool if possible.
func (w *World) newTally() *rules.Tally {
	if n := len(w.tallies); n > 0 {
		t := w.tallies[n-1]
		w.tallies = w.tallies[:n-1]
		*t = rules.Tally{}
		return t
	}
	return new(rules.Tally)
}

// lost decides whether the network drops a packet that one host sends to another now.
func (w *World) lost(from, to *host) bool {
	if !from.up || !to.up || from == to {
		return from != to || !to.up
	}
	if p := max(from.lossOut, to.lossIn); p > 0 {
		return p >= 1 || w.rng.Float32() < p
	}
	return false
}

// root returns the host that leads the top level, or nil.
func (w *World) root() *host { return w.leader(1, 0) }

// leader returns the host that leads a group, or nil.
func (w *World) leader(level uint8, number uint16) (best *host) {
	p := rules.SeatAt(level)
	ballot := rules.Ballot(0)
	for i := range w.hosts {
		h := &w.hosts[i]
		if !h.leads(level) {
			continue
		}
		if r := h.at(p); r.Group == number && r.Promised > ballot {
			best, ballot = h, r.Promised
		}
	}
	return best
}

// leads reports whether the host considers itself the leader of a group at that level.
func (h *host) leads(level uint8) bool {
	if h.lead == nil || h.lead.tallies[level] == nil {
		return false
	}
	r, t := h.at(rules.SeatAt(level)), h.lead.tallies[level]
	return r.State == rules.RegisterMember && t.Heartbeating != 0 && t.Ballot == r.Promised
}

// seats returns the number of voters at the top level.
func (w *World) seats() int {
	root := w.root()
	if root == nil {
		return 0
	}
	return rules.Voters(1, root.at(rules.SeatAt(1)).Committed.Members).Len()
}

func (w *World) isFounder(h *host) bool { return slices.Contains(w.founders, h.peer.Name) }
