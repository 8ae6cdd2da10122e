package sim

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"rollcall/control"
	"rollcall/tests/world"
	"rollcall/tests/world/vms"
)

// World is a cluster of hosts, the network between them and the checkers that watch them.
type World struct {
	Options
	Stats
	world.Timeline
	rng      *rand.Rand
	hosts    []*host
	ranked   []*host // founders, other contacts, the rest
	net      network
	messages world.Slab[message]
	ledger   ledger
	reach    reach
	machines *vms.Truth
	accused  map[givenUp]control.Bitmap
	trace    func(line string)
	seen     snapshot
	was      [2]mark         // what the registers of a level held that a kernel serves
	command  control.Command // that it carries out
	over     bool            // the safety phase is
	late     time.Duration   // the longest that a frame of that phase may be on its way
	failure  *Violation
}

// Stats count what happened in a run.
type Stats struct {
	Events, Steps, Frames, Messages int
	Views, Removals, Elections      int
	Epochs                          int // views of a cluster of several groups
	Unnamed                         int // asks to slots that the roster did not name
}

// Violation is a guarantee that a run broke, or a bound that it did not keep.
type Violation struct {
	Guarantee string // G1..G9, G12, V1..V4, contract, crash, liveness
	At        time.Duration
	What      string
}

// Error tells which guarantee was broken, when and how.
func (v *Violation) Error() string {
	return fmt.Sprintf("%s at %v: %s", v.Guarantee, v.At, v.What)
}

// New makes a world of hosts that are all switched off.
func New(o Options, trace func(line string)) *World {
	o.Rails = max(o.Rails, 1)
	w := &World{Options: o, trace: trace}
	w.rng = rand.New(rand.NewPCG(o.Seed, 0x776f726c64))
	for level := range w.Top + 1 {
		w.seen.tallies[level] = new(control.Tally)
	}
	w.net.start(w)
	w.ledger.start(w)
	for i := range o.Hosts {
		w.hosts = append(w.hosts, newHost(w, i))
	}
	w.ranked = slices.SortedStableFunc(slices.Values(w.hosts), func(a, b *host) int { return cmp.Compare(a.rank, b.rank) })
	w.provide()
	return w
}

// panicked is no guarantee, but breaks whatever is looked for.
const panicked = "crash"

// fail records the first violation; the run ends with it.
func (w *World) fail(guarantee, format string, args ...any) {
	if w.failure == nil && (w.Only == "" || w.Only == guarantee || guarantee == panicked) {
		w.failure = &Violation{Guarantee: guarantee, At: w.Now, What: fmt.Sprintf(format, args...)}
		w.tell(-1, "VIOLATION", "%s: %s", guarantee, w.failure.What)
	}
}

// tell writes one line of the trace: true time, host, what, details.
func (w *World) tell(host int, what, format string, args ...any) {
	if w.trace == nil {
		return
	}
	name := "-"
	if host >= 0 {
		name = w.hosts[host].name
	}
	w.trace(fmt.Sprintf("%13.6fms %-5s %-10s %s", float64(w.Now)/1e6, name, what, fmt.Sprintf(format, args...)))
}

// upto draws a duration of 1 ns to d.
func (w *World) upto(d time.Duration) time.Duration {
	return time.Duration(1 + w.rng.Int64N(max(int64(d), 1)))
}

// chance is true with the probability p.
func (w *World) chance(p float64) bool { return p > 0 && w.rng.Float64() < p }

// Run lets the given time pass and reports whether no guarantee was broken so far.
func (w *World) Run(d time.Duration) bool {
	return w.until(w.Now+d, nil)
}

// Until lets time pass until the condition holds, at most d, and reports whether it did.
// It asks once an interval.
func (w *World) Until(d time.Duration, holds func() bool) bool {
	end := w.Now + d
	for w.Now < end && w.failure == nil {
		if holds() {
			return true
		}
		w.until(min(end, w.Now+w.Interval), nil)
	}
	return w.failure == nil && holds()
}

// until handles all events before end, or until stop says so after one of them.
func (w *World) until(end time.Duration, stop func() bool) bool {
	for w.failure == nil {
		e, ok := w.Next(end - 1)
		if !ok {
			break
		}
		w.Events++
		w.handle(e)
		if stop != nil && stop() {
			return w.failure == nil
		}
	}
	if w.failure == nil {
		w.Now = end
	}
	return w.failure == nil
}

// What happens to hosts, beside calls.
const (
	eventStep    = iota // a daemon's turn; its token
	eventCarry          // an interrupted daemon goes on; its life
	eventFrame          // a flight arrives
	eventMessage        // and a message
	eventSilence        // a host's silence watch; the boot
	eventStamp          // a daemon's sign of life; its life
	eventBeat           // a leader's next beat is due; its token
	eventSaved          // a record is on disk; the daemon's life
)

func (w *World) handle(e world.Event) {
	h := w.hosts[e.Host]
	if h.waits(e) {
		return
	}
	switch e.Kind {
	case eventStep:
		h.turn(e.Arg)
	case eventCarry:
		h.resume(e.Arg)
	case eventFrame:
		fl := w.net.flights.Take(e.Arg)
		h.receive(&fl)
	case eventMessage:
		l := w.messages.Take(e.Arg)
		h.read(&l)
	case eventSilence:
		h.silence(e.Arg)
	case eventStamp:
		h.stamp(e.Arg)
	case eventBeat:
		h.beatDue(e.Arg)
	case eventSaved:
		h.saved(e.Arg)
	case world.Call:
		w.Call(&e)
	}
}
