package explore

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"rollcall/tests/explore/memory"
)

// Report is the result of a search or of a series of walks.
type Report struct {
	States    int // States is the number of distinct states that a search visited.
	Events    int
	Views     int  // Views is the number of views that the walks decided.
	Depth     int  // Depth is the number of events from the opening to the deepest states.
	Exhausted bool // Exhausted is set if the search ended because no new state was reachable.
	Violation error
	Trace     string // Trace lists the events that lead to the violation that a search found.
}

// Limits holds, for each kind of event, how often it may happen on one path of a search.
type Limits [Duplicate + 1]uint8

// Unlimited is the value in Limits that imposes no limit.
const Unlimited = 255

// maxHosts is the largest number of hosts that a search supports.
const maxHosts = 6

// Search visits, breadth first, every state that at most depth events can reach, and stops at the first violation.
// Every packet may arrive at any later time or never, and may be duplicated as often as the limits allow, so the search
// covers loss, duplication and reordering. If the limit for Step is 0, daemons step as soon as they are woken.
// Otherwise their steps are separate events.
//
// A state consists of a few IDs: one for the state of each host, one for the set of packets in the network, and one for
// the ledger. The effect of an event on a host depends only on that host, so it is computed once for each host state
// and then looked up.
func Search(w *World, l Limits, depth int) Report {
	s := newSearch(w, l[Step] == 0)
	first := s.stateOf(w, l)
	s.add(first, edge{})
	r := Report{}
	for level := []state{first}; len(level) > 0; {
		if r.Depth == depth {
			break
		}
		var next []state
		for _, from := range level {
			s.at++
			s.successors(from, func(to state, by edge) bool {
				r.Events++
				if s.add(to, by) {
					next = append(next, to)
					r.Violation = s.ledgers.items[to.ledger].violation
				}
				return r.Violation == nil
			})
			if r.Violation != nil {
				r.Trace = s.trace(len(s.parents) - 1)
				r.States = len(s.parents)
				return r
			}
		}
		level = next
		if len(level) > 0 {
			r.Depth++
		} else {
			r.Exhausted = true
		}
	}
	r.States = len(s.parents)
	return r
}

// state represents a whole world by the IDs of its interned parts.
type state struct {
	hosts  [maxHosts]uint32
	sent   uint32 // sent is the ID of the set of packets in the network.
	ledger uint32
	left   Limits // left holds how often each kind of event may still happen.
}

// edge records how a state was first reached.
type edge struct {
	from       uint32 // from is the number of the previous state.
	transition uint32
}

// transition is the effect of an event on one state of a host.
type transition struct {
	host         int
	kind         Kind
	packet       uint32 // packet is the ID of the packet that arrives, for Deliver and Read.
	after        uint32 // after is the ID of the host's new state.
	sends        []uint32
	observations []observation
	idle         bool // idle is set if the event has no effect.
}

// hostState is one state of a host, with the kinds of events that are enabled in it.
type hostState struct {
	host    *host
	enabled []Kind
}

// trigger identifies an event in one state of a host.
type trigger struct {
	host   uint32
	kind   Kind
	packet uint32
}

// pair is the key of a cache that maps two IDs to a third.
type pair struct{ a, b uint32 }

type search struct {
	world *World // world is used to compute transitions.
	eager bool

	hosts      registry[hostState]
	packets    registry[packet]
	packetSets registry[[]uint32] // packetSets holds sets of packet IDs in ascending order.
	ledgers    registry[*ledger]

	transitions []transition
	triggered   map[trigger]uint32 // triggered caches the transition for each trigger.
	// afterSend maps a packet set and a transition to the set that includes the transition's packets.
	afterSend     map[pair]uint32
	afterDelivery map[pair]uint32 // afterDelivery maps a packet set and a packet to the set without that packet.
	// afterObserve maps a ledger and a transition to the ledger that includes the transition's observations.
	afterObserve map[pair]uint32

	seen    map[state]struct{}
	parents []edge // parents holds the edge that led to each state, indexed by state number.
	at      int    // at is one more than the number of the state that is being expanded.
}

// registry interns values: it assigns the same ID to values with the same digest.
type registry[T any] struct {
	items  []T
	number map[uint64]uint32
}

func (r *registry[T]) put(digest uint64, item func() T) uint32 {
	n, ok := r.number[digest]
	if !ok {
		if r.number == nil {
			r.number = map[uint64]uint32{}
		}
		n = uint32(len(r.items))
		r.number[digest] = n
		r.items = append(r.items, item())
	}
	return n
}

func newSearch(w *World, eager bool) *search {
	return &search{
		world: w, eager: eager, seen: map[state]struct{}{},
		triggered: map[trigger]uint32{}, afterSend: map[pair]uint32{}, afterDelivery: map[pair]uint32{}, afterObserve: map[pair]uint32{},
	}
}

// stateOf returns the state that represents a world.
func (s *search) stateOf(w *World, l Limits) state {
	f := state{left: l}
	for i, h := range w.hosts {
		f.hosts[i] = s.host(h)
	}
	var on []uint32
	for _, p := range w.packets {
		on = append(on, s.packet(p))
	}
	f.sent = s.sent(on)
	f.ledger = s.ledgers.put(w.ledger.Digest(), w.ledger.Clone)
	return f
}

func (s *search) host(h *host) uint32 {
	return s.hosts.put(h.Digest(), func() hostState { return hostState{h, h.Enabled()} })
}

func (s *search) packet(p packet) uint32 {
	return s.packets.put(p.Digest(), func() packet { return p })
}

// sent returns the ID of a set of packets.
func (s *search) sent(on []uint32) uint32 {
	slices.Sort(on)
	on = slices.Compact(on)
	x := memory.Hash{Sum: 7}
	for _, p := range on {
		x.Word(uint64(p))
	}
	return s.packetSets.put(x.Sum, func() []uint32 { return on })
}

// add records a state and reports whether it is new.
func (s *search) add(x state, by edge) bool {
	if _, ok := s.seen[x]; ok {
		return false
	}
	s.seen[x] = struct{}{}
	s.parents = append(s.parents, by)
	return true
}

// successors calls visit for each state that one more event leads to, until visit returns false.
func (s *search) successors(from state, visit func(to state, by edge) bool) {
	for i := range s.world.hosts {
		for _, k := range s.hosts.items[from.hosts[i]].enabled {
			if from.left[k] > 0 && !s.follow(from, s.transition(from.hosts[i], k, 0), visit) {
				return
			}
		}
	}
	for _, p := range s.packetSets.items[from.sent] {
		x := s.packets.items[p]
		h, k := from.hosts[x.to], x.Kind()
		if from.left[k] == 0 || !s.hosts.items[h].host.Accepts(x) {
			continue
		}
		number := s.transition(h, k, p)
		if from.left[Duplicate] > 0 && !s.follow(from.consume(Duplicate), number, visit) {
			return
		}
		if from.left[Duplicate] != Unlimited {
			arrived := from
			arrived.sent = s.without(from.sent, p)
			if !s.follow(arrived, number, visit) {
				return
			}
		}
	}
}

// follow visits the state that a transition leads to, unless the transition has no effect.
func (s *search) follow(from state, number uint32, visit func(to state, by edge) bool) bool {
	m := &s.transitions[number]
	if m.idle {
		return true
	}
	to := from.consume(m.kind)
	to.hosts[m.host] = m.after
	if len(m.sends) > 0 {
		to.sent = s.withSent(from.sent, number)
	}
	if len(m.observations) > 0 {
		to.ledger = s.withObserved(from.ledger, number)
	}
	return visit(to, edge{uint32(s.at - 1), number})
}

// consume returns the state with the limit for one kind of event reduced by one.
func (s state) consume(k Kind) state {
	if s.left[k] != Unlimited {
		s.left[k]--
	}
	return s
}

// without returns the ID of a packet set after removing one packet.
func (s *search) without(sent, p uint32) uint32 {
	n, ok := s.afterDelivery[pair{sent, p}]
	if !ok {
		on := s.packetSets.items[sent]
		at, _ := slices.BinarySearch(on, p)
		n = s.sent(slices.Concat(on[:at], on[at+1:]))
		s.afterDelivery[pair{sent, p}] = n
	}
	return n
}

// withSent returns the ID of a packet set after adding the packets that a transition sends.
func (s *search) withSent(sent, number uint32) uint32 {
	n, ok := s.afterSend[pair{sent, number}]
	if !ok {
		n = s.sent(slices.Concat(s.packetSets.items[sent], s.transitions[number].sends))
		s.afterSend[pair{sent, number}] = n
	}
	return n
}

// withObserved returns the ID of a ledger after it has recorded the observations of a transition.
func (s *search) withObserved(known, number uint32) uint32 {
	n, ok := s.afterObserve[pair{known, number}]
	if !ok {
		l := s.ledgers.items[known].Clone()
		for i := range s.transitions[number].observations {
			l.Observe(&s.transitions[number].observations[i])
		}
		n = s.ledgers.put(l.Digest(), func() *ledger { return l })
		s.afterObserve[pair{known, number}] = n
	}
	return n
}

// transition returns the ID of the transition for an event in one state of a host, and computes it on first use.
func (s *search) transition(h uint32, k Kind, p uint32) uint32 {
	t := trigger{h, k, p}
	n, ok := s.triggered[t]
	if !ok {
		n = uint32(len(s.transitions))
		s.triggered[t] = n
		s.transitions = append(s.transitions, s.compute(h, k, p))
	}
	return n
}

// compute applies an event to a host state and returns the resulting transition.
func (s *search) compute(number uint32, k Kind, p uint32) transition {
	h := s.hosts.items[number].host
	var on packet
	if k == Deliver || k == Read {
		on = s.packets.items[p]
	}
	after, sends, observations := s.world.Try(h, k, on, s.eager)
	m := transition{host: h.id, kind: k, packet: p, after: s.host(after), observations: observations}
	for _, x := range sends {
		m.sends = append(m.sends, s.packet(x))
	}
	m.idle = m.after == number && len(m.sends) == 0 && len(m.observations) == 0
	return m
}

// trace replays the path to a state and returns its events as text.
func (s *search) trace(number int) string {
	var path []uint32
	for n := uint32(number); n != 0; n = s.parents[n].from {
		path = append(path, s.parents[n].transition)
	}
	slices.Reverse(path)
	var b strings.Builder
	w := s.world.Traced(s.eager, func(line string) { b.WriteString(line + "\n") })
	for _, number := range path {
		s.replay(w, number)
	}
	if err := w.Violation(); err != nil {
		fmt.Fprintf(&b, "%v\n", err)
	}
	return b.String()
}

// replay applies a cached transition to a real world.
func (s *search) replay(w *World, number uint32) {
	m := &s.transitions[number]
	digest := uint64(0)
	if m.kind == Deliver || m.kind == Read {
		digest = s.packets.items[m.packet].Digest()
	}
	w.Replay(m.kind, m.host, digest)
}

// Verify follows a random path with the given number of events. It returns an error if the state that a search composes
// from cached transitions differs from the result of applying the same events to one world.
func Verify(w *World, l Limits, rng *rand.Rand, events int) error {
	s := newSearch(w, l[Step] == 0)
	real := w.Traced(s.eager, nil)
	at := s.stateOf(w, l)
	for n := range events {
		var next []state
		var moves []uint32
		s.successors(at, func(to state, by edge) bool {
			next, moves = append(next, to), append(moves, by.transition)
			return true
		})
		if len(next) == 0 {
			return nil
		}
		i := rng.IntN(len(next))
		at = next[i]
		s.replay(real, moves[i])
		if is := s.stateOf(real, at.left); is != at {
			m := &s.transitions[moves[i]]
			return fmt.Errorf("event %d, %v at n%d: composed %+v, real %+v", n, m.kind, m.host, at, is)
		}
	}
	return nil
}

// Try applies an event to a host in a world with an empty network. For Deliver and Read, p is the packet that arrives.
// Try returns the host's new state, the packets that it sent, and its observations for the ledger. If eager is set, the
// daemon steps as soon as it is woken.
func (w *World) Try(h *host, k Kind, p packet, eager bool) (after *host, sends []packet, observations []observation) {
	own := *h
	own.owner, own.daemonOwner = nil, nil // Force a copy on the first write.
	c := *w
	c.hosts, c.packets, c.trace, c.eager = slices.Clone(w.hosts), nil, nil, eager
	c.hosts[h.id] = &own
	c.observer = func(s observation) { observations = append(observations, s) }
	e := Event{Kind: k, At: h.id}
	if k == Deliver || k == Read {
		c.packets, e.At = []packet{p}, 0
	}
	c.Do(e, false)
	return c.hosts[h.id], c.packets, observations
}

// Traced returns a copy of the world that passes a description of each event to trace.
func (w *World) Traced(eager bool, trace func(line string)) *World {
	c := w.Clone()
	c.eager, c.trace = eager, trace
	return c
}

// Replay applies an event. For Deliver and Read, digest identifies the packet, which stays in the network.
func (w *World) Replay(k Kind, host int, digest uint64) {
	e := Event{Kind: k, At: host}
	if k == Deliver || k == Read {
		e.At = slices.IndexFunc(w.packets, func(p packet) bool { return p.Digest() == digest })
	}
	if e.At < 0 {
		panic("explore: the packet to replay was never sent, so two different states have the same digest")
	}
	w.Do(e, true)
}

// SearchSpec defines one search: its opening, the events that it allows, and its depth.
type SearchSpec struct {
	Opening   string
	Limits    Limits
	Depth     int
	Exhausted bool // Exhausted is set if the search must run out of states within Depth.
}

// Run performs the search.
func (ss *SearchSpec) Run() Report {
	return Search(Named(ss.Opening).World(), ss.Limits, ss.Depth)
}

// String describes the opening and the limits.
func (ss *SearchSpec) String() string {
	s := ss.Opening + ":"
	for k, n := range ss.Limits {
		switch {
		case n == Unlimited:
			s += fmt.Sprintf(" %v", Kind(k))
		case n > 0:
			s += fmt.Sprintf(" %v×%d", Kind(k), n)
		}
	}
	return s
}

// unboundedDepth is the depth of a search that must run out of states.
const unboundedDepth = 100

// onlyRounds allows only the delivery of frames, with the given numbers of further rounds and of duplicates.
func onlyRounds(ticks, duplicates uint8) Limits {
	return Limits{Deliver: Unlimited, Tick: ticks, Duplicate: duplicates}
}

// allEvents allows deliveries with duplicates, the passing of time, and one of each failure and membership command.
func allEvents() Limits {
	return Limits{Deliver: Unlimited, Read: Unlimited, Tick: 3, Sleep: 2, Leave: 1, Rejoin: 1, Crash: 1, Boot: 1, Restart: 1, Duplicate: Unlimited}
}

// vmCommands allows deliveries and the given numbers of commands for virtual clusters and of crashes.
func vmCommands(orders, crashes uint8) Limits {
	return Limits{Deliver: Unlimited, Read: Unlimited, Tick: 2, VMCommand: orders, Crash: crashes}
}

// arrivals allows each packet to arrive at most once, with the given number of further rounds and one restart of a
// daemon.
func arrivals(ticks uint8) Limits {
	return Limits{Deliver: Unlimited, Read: Unlimited, Tick: ticks, Restart: 1}
}

// withVMCommand additionally allows one command for a virtual cluster.
func withVMCommand(l Limits) Limits {
	l[VMCommand] = 1
	return l
}

// lazyDaemons is like allEvents, but woken daemons may delay their steps while their kernels keep sending heartbeats.
func lazyDaemons() Limits {
	l := allEvents()
	l[Step], l[Heartbeat] = Unlimited, 2
	return l
}

// Searches returns the searches that the tests run.
func Searches() []SearchSpec {
	return []SearchSpec{
		{"2 nodes, idle", allEvents(), 8, false},
		{"3 nodes, idle", onlyRounds(3, Unlimited), unboundedDepth, true},
		{"3 nodes, removal", onlyRounds(3, Unlimited), unboundedDepth, true},
		{"3 nodes, one candidate", onlyRounds(2, 0), unboundedDepth, true},
		{"3 nodes, join", onlyRounds(1, 0), unboundedDepth, true},
		{"3 nodes, two candidates during a removal", onlyRounds(0, 0), unboundedDepth, true},
		{"3 nodes, two candidates during a removal", onlyRounds(2, Unlimited), 8, false},
		{"3 nodes, idle", allEvents(), 7, false},
		{"3 nodes, removal", allEvents(), 7, false},
		{"3 nodes, one candidate", allEvents(), 6, false},
		{"3 nodes, join", allEvents(), 7, false},
		{"3 nodes, stale leader after a rejoin", allEvents(), 7, false},
		{"3 nodes, leadership transfer during an election", allEvents(), 6, false},
		{"3 nodes, bootstrap with a late founder", allEvents(), 7, false},
		{"4 nodes, bootstrap without waiting", allEvents(), 6, false},
		{"4 nodes, two candidates", onlyRounds(1, Unlimited), 11, false},
		{"4 nodes, join during a removal", allEvents(), 6, false},
		{"5 nodes, two candidates", onlyRounds(1, Unlimited), 9, false},
		{"5 nodes, rebooted founders", allEvents(), 5, false},
		{"3 nodes, idle", lazyDaemons(), 6, false},
		{"3 nodes, join", lazyDaemons(), 6, false},
		{"3 nodes with VMs", withVMCommand(allEvents()), 6, false},
		{"3 nodes with VMs", vmCommands(1, 1), 11, false},
		{"3 nodes with VMs, removal during a command", allEvents(), 5, false},
		{"3 nodes with VMs, removal during a command", vmCommands(0, 0), 10, false},

		{"2 groups of 1, idle", allEvents(), 5, false},
		{"3 groups of 1, idle", allEvents(), 4, false},
		{"2 groups of 2, idle", allEvents(), 4, false},
		{"3 groups of 1, new root after a crash", allEvents(), 4, false},
		{"3 groups of 1, new root after a crash", arrivals(2), 6, false},
		{"3 groups of 1, new root while the old root sleeps", allEvents(), 3, false},
		{"3 groups of 1, new root while the old root sleeps", arrivals(2), 4, false},
		{"2 groups of 2, leader returns while its group is re-formed", allEvents(), 4, false},
		{"2 groups of 2, leader returns while its group is re-formed", arrivals(2), 5, false},
		{"3 groups of 1 with VMs", withVMCommand(allEvents()), 5, false},
		{"3 groups of 1 with VMs", withVMCommand(arrivals(2)), 8, false},
		{"2 groups of 3 with VMs", withVMCommand(allEvents()), 4, false},
	}
}
