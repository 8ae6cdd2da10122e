package world

import (
	"math/bits"
	"time"

	"rollcall/control/rules"
)

// Never is later than any event.
const Never = time.Duration(1<<63 - 1)

// Call is the kind of an event that calls a function. Each simulation numbers its own kinds from 0.
const Call = 255

// Event is an entry of a Timeline. It is a plain value, so most events need no allocation. Kind determines the meaning
// of Arg, Host and Place.
type Event struct {
	At    time.Duration
	order uint64 // order breaks ties, so that simultaneous events run in the order in which they were scheduled.
	Arg   uint32
	Host  uint32
	Kind  uint8
	Place rules.Place
}

func (e *Event) before(o *Event) bool { return e.At < o.At || e.At == o.At && e.order < o.order }

// Timeline holds the true time of a simulation, which no host can read, and the queue of future events. The queue is a
// 4-ary heap, because that is shallower than a binary heap and the children of a node fit into two cache lines.
type Timeline struct {
	Now   time.Duration
	heap  []Event
	order uint64
	calls Slab[func()]
}

// Push schedules an event.
func (t *Timeline) Push(e Event) {
	t.order++
	e.order = t.order
	t.heap = append(t.heap, e)
	i := len(t.heap) - 1
	for i > 0 {
		parent := (i - 1) / 4
		if !e.before(&t.heap[parent]) {
			break
		}
		t.heap[i] = t.heap[parent]
		i = parent
	}
	t.heap[i] = e
}

// After schedules a call of do after d.
func (t *Timeline) After(d time.Duration, do func()) {
	t.Push(Event{At: t.Now + max(d, 0), Kind: Call, Arg: t.calls.Put(do)})
}

// Call runs the function of an event of kind Call.
func (t *Timeline) Call(e *Event) { t.calls.Take(e.Arg)() }

// Next removes the earliest event and advances Now to its time. It returns false if no event is due by end.
func (t *Timeline) Next(end time.Duration) (e Event, ok bool) {
	if len(t.heap) == 0 || t.heap[0].At > end {
		return e, false
	}
	e = t.pop()
	t.Now = e.At
	return e, true
}

func (t *Timeline) pop() Event {
	top := t.heap[0]
	last := t.heap[len(t.heap)-1]
	t.heap = t.heap[:len(t.heap)-1]
	n, i := len(t.heap), 0
	if n == 0 {
		return top
	}
	for {
		child := 4*i + 1
		if child >= n {
			break
		}
		least := child
		for c := child + 1; c < min(child+4, n); c++ {
			if t.heap[c].before(&t.heap[least]) {
				least = c
			}
		}
		if !t.heap[least].before(&last) {
			break
		}
		t.heap[i] = t.heap[least]
		i = least
	}
	t.heap[i] = last
	return top
}

// Slab stores the values that events refer to by index. It reuses the indexes of removed values.
type Slab[T any] struct {
	items []T
	free  []uint32
}

// Put stores a value and returns its index.
func (s *Slab[T]) Put(v T) uint32 {
	if n := len(s.free); n > 0 {
		i := s.free[n-1]
		s.free = s.free[:n-1]
		s.items[i] = v
		return i
	}
	s.items = append(s.items, v)
	return uint32(len(s.items) - 1)
}

// Take removes and returns the value at an index.
func (s *Slab[T]) Take(i uint32) T {
	v := s.items[i]
	var zero T
	s.items[i] = zero
	s.free = append(s.free, i)
	return v
}

// Clock models a host's CLOCK_BOOTTIME, which has an arbitrary offset and runs slightly fast or slow.
type Clock struct {
	Offset uint64 // Offset is the reading at the start of the simulation.
	Rate   uint64 // Rate is the number of nanoseconds that the clock advances in a million true nanoseconds.

	// PausedFor is the total length of the pauses that have ended. The clock of a paused VM does not advance.
	PausedFor time.Duration
	PausedAt  time.Duration // PausedAt is the start of the current pause, or Never if the clock is running.
}

// ExactRate is the Rate of a clock without drift.
const ExactRate = 1_000_000

// At returns the reading of the clock at true time t.
func (c Clock) At(t time.Duration) rules.Time {
	return rules.Time(c.Offset + scale(uint64(min(t, c.PausedAt)-c.PausedFor), c.Rate, ExactRate))
}

// When returns the first true time at which the clock reads at least t, assuming that it is not paused until then.
func (c Clock) When(t rules.Time) time.Duration {
	c.PausedAt = Never
	if uint64(t) <= c.Offset {
		return 0
	}
	local := uint64(t) - c.Offset
	if local > uint64(Never)/2 {
		return Never
	}
	i := time.Duration(scale(local, ExactRate, c.Rate)) + c.PausedFor
	for c.At(i) < t {
		i++
	}
	return i
}

// scale returns v*mul/div. The intermediate product cannot overflow.
func scale(v, mul, div uint64) uint64 {
	hi, lo := bits.Mul64(v, mul)
	q, _ := bits.Div64(hi, lo, div)
	return q
}
