package scale

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"rollcall/control"
	"rollcall/tests/world"
)

// Shape is how many groups of how many nodes a cluster is of.
type Shape struct {
	Branches int // groups of level 1; 1: that one is the top, and there are two levels
	Groups   int // of level 0 in each branch
	PerGroup int
}

// Nodes is how many there are.
func (s Shape) Nodes() int { return s.Branches * s.Groups * s.PerGroup }

// Top is the highest level.
func (s Shape) Top() uint8 {
	if s.Branches > 1 {
		return 2
	}
	return 1
}

// Options are what a run is made of.
type Options struct {
	Shape
	Seed     uint64
	EachBeat bool          // idle groups are simulated beat by beat, too
	NoNames  bool          // whether the names of nodes fail to resolve, so that only addresses lead to a daemon
	Interval time.Duration // between rounds; 0: that of profile safe
	Machines int           // virtual machines for each host
}

// What does not differ between runs.
const (
	cluster    = "scale"
	clusterID  = 0x5ca1e
	rounds     = 5
	quarantine = 3
	frameTakes = 50 * time.Microsecond // one way
	wakeTakes  = 20 * time.Microsecond // from a reason to the daemon's step
	second     = control.Time(time.Second)
)

// World is a cluster.
type World struct {
	Options
	rng *rand.Rand
	world.Timeline
	hosts     []host
	byAddress map[string]*host
	groups    []group
	founders  []string
	contacts  []string   // the founders' addresses
	inventory [][]string // the names of all hosts by group, as in the one configuration file
	contents  *contents
	meter     meter
	machines  machines
	watch     watch
	events    [16]int // by control.EventKind
	failure   error
	watches   uint32 // timers that were set
	starting  bool   // not all hosts were switched on yet

	// Scratch, and what hosts without any of their own share.
	regs    [control.Places]control.Register
	plain   [control.Places]control.Register // all but the first are vacant
	blank   control.Tally
	served  control.Kernel   // what the host that does something has …
	was     [2]control.Time  // … when the registers of the level took their last beats …
	epoch   uint64           // … which epoch the one of a leader below knew of …
	hear    control.Bitmap   // … and who is to hear its beat
	tallies []*control.Tally // not in use
	batches []*batch         // likewise
	sent    world.Slab[*batch]

	relays control.Relays
}

// New makes a world whose hosts are switched off.
func New(o Options) *World {
	if o.Interval == 0 {
		o.Interval = 100 * time.Millisecond
	}
	w := &World{Options: o, rng: rand.New(rand.NewPCG(o.Seed, 0x7363616c65)), contents: newContents(), byAddress: map[string]*host{}}
	w.meter.start()
	w.watch.start(w)
	w.groups = make([]group, o.Branches*o.Groups)
	w.hosts = make([]host, o.Nodes())
	for i := range w.groups {
		g := &w.groups[i]
		g.w = w
		g.number = uint16(i/o.Groups*control.PerBranch + i%o.Groups)
		g.hosts = w.hosts[i*o.PerGroup : (i+1)*o.PerGroup]
		for j := range g.hosts {
			g.hosts[j].init(w, g, i*o.PerGroup+j)
			g.names = append(g.names, g.hosts[j].peer.Name)
		}
		w.inventory = append(w.inventory, g.names)
	}
	w.machines.start(w)
	apart := 1
	if o.Branches > 1 {
		apart = o.Groups
	}
	for i := range min(3, len(w.groups)) {
		f := &w.groups[i*apart%len(w.groups)].hosts[0]
		w.founders, w.contacts = append(w.founders, f.peer.Name), append(w.contacts, f.peer.RPC)
	}
	return w
}

// What happens, beside calls.
const (
	eventStep    = iota // the host's daemon looks
	eventBeat           // a leader's beat of a level is due
	eventSilent         // a register's leader may be silent
	eventAsk            // a batch of asks arrives
	eventAnswers        // the answers to a batch arrive
)

// later has something happen to a host, unless its token of that kind is another one then.
func (h *host) later(d time.Duration, what uint8, p control.Place, token uint32) {
	h.w.Push(world.Event{At: h.w.Now + max(d, 0), Kind: what, Host: uint32(h.id), Place: p, Arg: token})
}

// Run lets time pass, until stop says so if it is not nil, and reports whether it did.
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
		if e.Arg == h.stepping && h.up {
			h.step()
		}
	case eventBeat:
		if l := h.lead; l != nil && e.Arg == l.pacing[e.Place.Level()] {
			h.Beat(e.Place.Level())
		}
	case eventSilent:
		h.silent(e.Place, e.Arg)
	case eventAsk:
		w.ask(w.sent.Take(e.Arg))
	case eventAnswers:
		b := w.sent.Take(e.Arg)
		w.answers(b)
		w.done(b)
	case world.Call:
		w.Call(e)
	}
}

func (w *World) fail(format string, args ...any) {
	if w.failure == nil {
		w.failure = fmt.Errorf("seed %d, at %v: %s", w.Seed, w.Now, fmt.Sprintf(format, args...))
	}
}

// tally is a blank one that is not in use.
func (w *World) tally() *control.Tally {
	if n := len(w.tallies); n > 0 {
		t := w.tallies[n-1]
		w.tallies = w.tallies[:n-1]
		*t = control.Tally{}
		return t
	}
	return new(control.Tally)
}

// lost reports whether what one host sends another by the network now does not arrive.
func (w *World) lost(from, to *host) bool {
	if !from.up || !to.up || from == to {
		return from != to || !to.up
	}
	if p := max(from.lossOut, to.lossIn); p > 0 {
		return p >= 1 || w.rng.Float32() < p
	}
	return false
}

// root is the host that leads the top, or nil.
func (w *World) root() *host { return w.leader(w.Top(), 0) }

// leader is the host that leads a group, or nil.
func (w *World) leader(level uint8, number uint16) (best *host) {
	p := control.SeatAt(level)
	ballot := control.Ballot(0)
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

// leads reports whether the host leads a group of that level, as far as it knows.
func (h *host) leads(level uint8) bool {
	if h.lead == nil || h.lead.tallies[level] == nil {
		return false
	}
	r, t := h.at(control.SeatAt(level)), h.lead.tallies[level]
	return r.State == control.RegisterMember && t.Beating != 0 && t.Ballot == r.Promised
}

// seats counts those who vote at the top.
func (w *World) seats() int {
	root := w.root()
	if root == nil {
		return 0
	}
	return control.Voters(w.Top(), root.at(control.SeatAt(w.Top())).Committed.Members).Len()
}

func (w *World) isFounder(h *host) bool { return slices.Contains(w.founders, h.peer.Name) }
