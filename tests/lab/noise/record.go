package noise

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"
)

// Burst is a time during which a node works without a pause.
type Burst struct {
	Start  time.Duration // Start is relative to the beginning of the recording.
	Length time.Duration
	Kernel bool // Kernel is set for packets and BPF timers, and clear for processes.
}

func (b Burst) end() time.Duration { return b.Start + b.Length }

// Node is the recording of one node of a lab.
type Node struct {
	Leader bool
	Bursts []Burst // Bursts is sorted by time, and its items do not overlap.

	running  int           // running is the number of the node's threads that have a CPU.
	ranUntil time.Duration // ranUntil is when one of the threads last had a CPU.
	clock    time.Duration // clock is what ranUntil would be if the node had a CPU to itself.
}

// Usage sums up the bursts of a node. Bursts that follow each other without a pause form one interruption.
type Usage struct {
	Process, Kernel, Longest time.Duration
	Interruptions            int
}

// Usage returns the totals of the recording.
func (n *Node) Usage() (u Usage) {
	var began time.Duration
	for i, b := range n.Bursts {
		if i == 0 || b.Start > n.Bursts[i-1].end() {
			began = b.Start
			u.Interruptions++
		}
		if u.Longest = max(u.Longest, b.end()-began); b.Kernel {
			u.Kernel += b.Length
		} else {
			u.Process += b.Length
		}
	}
	return u
}

// Record traces all CPUs for the span, and fills in the bursts of the nodes.
//
// The nodes of a lab share a few CPUs, so Record corrects three differences from real hosts:
//
//   - Nodes that wake simultaneously wait for each other. A burst therefore starts when its thread woke, and contains
//     only the time for which the node's threads ran.
//   - One softirq on the sender's CPU does the work of the bridge and of all receivers. Each packet therefore counts
//     for the node at which it arrives, and the bridge counts for no node.
//   - A veth device raises no interrupt, and a trace does not show the cost of entering one. The given cost of an
//     interrupt is therefore added whenever a node starts to work.
//
// Record misses a real device's driver, kernel threads and the job's cache misses, and nodes that run in a row warm the
// caches for each other. On the other hand, bursts include the tracing itself and any stall by a hypervisor.
func Record(ctx context.Context, owners Owners, span, interrupt time.Duration) error {
	events, err := startEvents()
	if err != nil {
		return err
	}
	defer events.close()
	r, began := newRecorder(owners), clock()
	err = events.read(ctx, began, began+span, r.handle)
	r.finish(interrupt)
	return cmp.Or(err, r.checkComplete())
}

// recorder turns events into bursts.
type recorder struct {
	owners Owners
	cpus   map[uint16]*cpuState
	woke   map[uint64]time.Duration // woke holds the wake-up time of each thread that is waiting for a CPU.
	raw    map[*Node][]Burst        // raw holds bursts that may be out of order and may overlap.
	// threads holds the owner of each thread, or nil, as the last event about that thread named it.
	threads map[uint64]*Node
	// slices counts the times that a thread of a node got a CPU, and untimed those whose start or end the trace lacks.
	slices, untimed int
}

// cpuState describes what a CPU has been doing since its last event.
type cpuState struct {
	since   time.Duration
	thread  uint64
	process *Node  // process is the owner of the thread, or nil.
	softirq *event // softirq is the start of the current softirq, or nil.
	kernel  *Node  // kernel is the owner of the softirq's current packet or timer, or nil.
}

func newRecorder(owners Owners) *recorder {
	return &recorder{
		owners: owners, cpus: map[uint16]*cpuState{}, woke: map[uint64]time.Duration{}, raw: map[*Node][]Burst{}, threads: map[uint64]*Node{},
	}
}

func (r *recorder) handle(e event) {
	c, owner := r.cpus[e.cpu], r.owners[e.owner]
	if c == nil {
		c = &cpuState{thread: e.current}
		r.cpus[e.cpu] = c
	}
	if e.current != c.thread {
		r.catchUp(c, e)
	}
	r.charge(c, max(e.at, c.since)) // An interrupt can write its event ahead of an earlier one.
	switch e.kind {
	case threadWoke:
		r.threads[e.subject] = owner
		if owner != nil {
			r.woke[e.subject] = e.at
		}
	case threadRuns:
		r.threads[e.subject] = owner
		r.switchThread(c, e.subject)
	case softirqBegan:
		c.softirq, c.kernel = new(e), nil
		if c.process != nil && e.subject == netRX { // The thread would have sent its packets by its own clock.
			c.softirq.at = c.process.clock
		}
	case softirqEnded:
		c.softirq = nil
	case packetArrived, packetsEnded:
		c.kernel = owner
	case timerFired:
		if c.softirq != nil && c.softirq.subject == hrtimer {
			c.kernel = owner
		}
	}
}

// catchUp performs a switch that the trace lacks. Its time is unknown, so no node is charged since the last event.
func (r *recorder) catchUp(c *cpuState, e event) {
	if c.process != nil || r.threads[e.current] != nil {
		r.untimed++
	}
	c.since = max(e.at, c.since)
	r.switchThread(c, e.current)
}

// checkComplete returns an error if the recording lacks more than 1% of the nodes' time slices.
func (r *recorder) checkComplete() error {
	if 100*r.untimed > r.slices {
		return fmt.Errorf("trace the CPUs: the kernel omitted a context switch in %d of the nodes' %d time slices; measure on an idle host",
			r.untimed, r.slices)
	}
	return nil
}

// charge attributes the time since the CPU's last event.
func (r *recorder) charge(c *cpuState, now time.Duration) {
	length := now - c.since
	c.since = now
	switch {
	case length == 0:
	case c.softirq != nil && c.kernel != nil:
		r.raw[c.kernel] = extend(r.raw[c.kernel], Burst{c.softirq.at, length, true})
	case c.softirq == nil && c.process != nil:
		r.raw[c.process] = extend(r.raw[c.process], Burst{c.process.clock, length, false})
		c.process.clock += length
		c.process.ranUntil = now
	}
}

// shortSleep is the longest pause after which a node continues its previous work. Such work would have happened earlier
// if the previous work had not waited for a CPU. The value covers Go's monitor thread, which polls for up to 10 ms.
const shortSleep = 12 * time.Millisecond

func (r *recorder) switchThread(c *cpuState, thread uint64) {
	if c.process != nil {
		c.process.running--
	}
	delete(r.woke, c.thread)
	next := r.threads[thread]
	c.thread, c.process = thread, next
	if next == nil {
		return
	}
	r.slices++
	woke := r.woke[thread] // This is 0 for a thread that is new or was preempted.
	switch pause := woke - next.ranUntil; {
	case next.running > 0:
	case pause > shortSleep:
		next.clock = max(next.clock, woke)
	case pause > 0:
		next.clock += pause
	}
	next.running++
}

func (r *recorder) finish(interrupt time.Duration) {
	for n, bursts := range r.raw {
		n.Bursts = serialize(bursts, interrupt)
	}
}

// extend appends b, or adds its length to the last burst if b starts during that burst and is of the same kind.
func extend(bursts []Burst, b Burst) []Burst {
	if i := len(bursts) - 1; i >= 0 && bursts[i].Kernel == b.Kernel && bursts[i].Start <= b.Start && b.Start <= bursts[i].end() {
		bursts[i].Length += b.Length
		return bursts
	}
	return append(bursts, b)
}

// serialize puts bursts on one CPU, and adds the cost of an interrupt to each burst that follows a pause.
func serialize(bursts []Burst, interrupt time.Duration) (result []Burst) {
	slices.SortStableFunc(bursts, func(a, b Burst) int { return cmp.Compare(a.Start, b.Start) })
	end := time.Duration(-1)
	for _, b := range bursts {
		if b.Start > end {
			b.Length += interrupt
		}
		b.Start = max(b.Start, end)
		result, end = extend(result, b), b.end()
	}
	return result
}
