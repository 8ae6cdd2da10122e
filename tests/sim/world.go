package sim

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"rollcall/control/rules"
	"rollcall/tests/world"
	"rollcall/tests/world/vms"
)

// World is a simulated cluster: its hosts, its network and its checkers.
type World struct {
	Options
	Stats
	world.Timeline
	rng       *rand.Rand
	hosts     []*host
	ranked    []*host // ranked lists the founders, then the other contacts, then the remaining hosts.
	net       network
	messages  world.Slab[message]
	decoded   messageCache
	ledger    ledger
	reach     reach
	vmChecker *vms.Checker
	accused   map[resignedLeader]rules.Bitmap
	byChance  []chanceRemoval
	trace     func(line string)
	seen      snapshot
	// before holds the marks of the level that a kernel is currently serving, from before the change.
	before     [2]mark
	operation  rules.Operation // operation is the command that a kernel is currently applying.
	waiting    []Injection     // waiting holds the injections that wait for their moments, in order.
	safetyOver bool            // safetyOver is set when the safety phase has ended.
	// maxTransit is the longest time that a frame from the safety phase can stay in transit.
	maxTransit time.Duration
	failure    *Violation
	// counted is the first violation of class world.OneFault that came after overlapping faults.
	counted     *Violation
	countedWait *Violation    // countedWait describes the wait of a run whose outcome is Waited.
	overlapping bool          // overlapping is set if the last fault began before the recovery from an earlier one.
	changedAt   time.Duration // changedAt is the time of the last injection, or 0 if there was none.
	// attemptedAt holds the time at which each host last used up a number of each kind.
	attemptedAt map[string]time.Duration
	// formerAddresses lists the addresses that hosts have given up. Messages to them are lost unless another host has
	// them.
	formerAddresses []string
	administration  administration
	hadShutdown     bool // hadShutdown is set once an operator has shut the cluster down.
	seatsWereSpread bool // seatsWereSpread is set if any host has had a file without the setting of ServiceNodes.
	hasLoss         bool // hasLoss is set if the liveness phase must begin with a forced recovery.
	// founderLacksFrames is set if a founder passes messages but no frames during the liveness phase.
	founderLacksFrames bool
}

// Stats counts the events of a run.
type Stats struct {
	Events, Steps, Frames, Messages int
	Views, Removals, Elections      int
	Epochs                          int // Epochs counts the cluster views if there are several groups.
	// Unroutable counts the request frames for slots that the roster did not list.
	Unroutable int
}

// Violation describes a violated guarantee or an exceeded time limit.
type Violation struct {
	// Guarantee is G1 to G9, G11, G12, G15, V1 to V8, "contract" (misuse of the host interface), "crash" or "liveness".
	Guarantee string
	At        time.Duration
	What      string
}

// Class returns the class of the violated guarantee.
func (v *Violation) Class() world.Class { return world.ClassOf(v.Guarantee) }

// Error describes which guarantee was violated, when and how.
func (v *Violation) Error() string {
	return fmt.Sprintf("%s (%s) at %v: %s", v.Guarantee, v.Class(), v.At, v.What)
}

// New returns a world whose hosts are all powered off.
func New(o Options, trace func(line string)) *World {
	o.Rails = max(o.Rails, 1)
	w := &World{Options: o, trace: trace, decoded: messageCache{}}
	w.rng = rand.New(rand.NewPCG(o.Seed, 0x776f726c64))
	for level := range w.Top + 1 {
		w.seen.tallies[level] = new(rules.Tally)
	}
	w.net.start(w)
	w.ledger.start(w)
	w.reach.excused = map[uint64]bool{}
	for i := range o.Hosts {
		w.hosts = append(w.hosts, newHost(w, i))
	}
	w.ranked = slices.SortedStableFunc(slices.Values(w.hosts), func(a, b *host) int { return cmp.Compare(a.rank, b.rank) })
	w.drawDisks()
	w.recordInstance()
	w.setUpVMs()
	return w
}

// panicked is the Guarantee of a run that panicked. It is reported regardless of Options.Only.
const panicked = "crash"

// fail records the first violation, which ends the run. After overlapping faults, a violation of class world.OneFault
// is only counted, unless Options.Only asks for it.
func (w *World) fail(guarantee, format string, args ...any) {
	if w.failure != nil || w.Only != "" && w.Only != guarantee && guarantee != panicked {
		return
	}
	v := &Violation{Guarantee: guarantee, At: w.Now, What: fmt.Sprintf(format, args...)}
	if v.Class() == world.OneFault && w.overlapping && w.Only == "" {
		w.counted = cmp.Or(w.counted, v)
		w.tracef(-1, "COUNTED", "%s: %s", guarantee, v.What)
		return
	}
	w.failure = v
	w.tracef(-1, "VIOLATION", "%s: %s", guarantee, v.What)
}

// tracef writes one line of the trace, with the true time, the host, the kind of event and its details.
func (w *World) tracef(host int, what, format string, args ...any) {
	if w.trace == nil {
		return
	}
	name := "-"
	if host >= 0 {
		name = w.hosts[host].name
	}
	w.trace(fmt.Sprintf("%13.6fms %-5s %-10s %s", float64(w.Now)/1e6, name, what, fmt.Sprintf(format, args...)))
}

// upto draws a duration between 1 ns and d.
func (w *World) upto(d time.Duration) time.Duration {
	return time.Duration(1 + w.rng.Int64N(max(int64(d), 1)))
}

// chance returns true with probability p.
func (w *World) chance(p float64) bool { return p > 0 && w.rng.Float64() < p }

// Run advances time by d, and reports whether no guarantee has been violated so far.
func (w *World) Run(d time.Duration) bool {
	return w.until(w.Now+d, nil)
}

// Until advances time until the condition holds, by at most d, and reports whether it holds. It polls once per
// interval.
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

// until handles all events before end. It returns early if stop returns true after an event.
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

// These are the kinds of events besides world.Call.
const (
	eventStep      = iota // A daemon steps. Arg is the step's token.
	eventResume           // An interrupted daemon resumes. Arg is the daemon's id.
	eventFrame            // A frame arrives. Arg is its index in network.flights.
	eventMessage          // A message arrives. Arg is its index in World.messages.
	eventSilence          // The timer that detects a silent leader fires. Arg is the host's boot count.
	eventStamp            // A daemon refreshes its liveness timestamp. Arg is the daemon's id.
	eventHeartbeat        // A heartbeat is due. Arg is its token.
	eventSaved            // A disk write completes. Arg is the daemon's id.
)

func (w *World) handle(e world.Event) {
	h := w.hosts[e.Host]
	if h.holdIfPaused(e) {
		return
	}
	switch e.Kind {
	case eventStep:
		h.stepDue(e.Arg)
	case eventResume:
		h.resume(e.Arg)
	case eventFrame:
		fl := w.net.flights.Take(e.Arg)
		h.receive(&fl)
	case eventMessage:
		l := w.messages.Take(e.Arg)
		h.deliver(&l)
	case eventSilence:
		h.silence(e.Arg)
	case eventStamp:
		h.stamp(e.Arg)
	case eventHeartbeat:
		h.heartbeatDue(e.Arg)
	case eventSaved:
		h.saved(e.Arg)
	case world.Call:
		w.Call(&e)
	}
}
