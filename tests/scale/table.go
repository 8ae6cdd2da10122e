package scale

import (
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"rollcall/control/rules"
)

// Shapes lists the clusters of the table. The group sizes are plausible rack sizes for such clusters.
var Shapes = []Shape{
	{39, 50},   // 1,950 nodes, like Dawning 5000A
	{20, 50},   // 1,000 nodes, as in the evaluation of Rapid
	{40, 50},   // 2,000 nodes, as in the evaluation of Rapid
	{147, 64},  // 9,408 nodes, like Frontier
	{40, 256},  // 10,240 nodes
	{248, 256}, // 63,488 nodes, the most that the daemon can be configured for
}

// Table holds the measurements of one cluster.
type Table struct {
	Options
	Start, Idle       Result
	Faults            []Result
	Memory            uint64 // Memory is the simulator's heap size in bytes per node.
	LargestGroupState int    // LargestGroupState is the size in bytes of the largest group state that was sent.
}

// Measure starts a cluster, measures it while idle, and then injects each fault. It calls row for each row of the table
// as soon as that is known.
func Measure(o Options, faults []Fault, row func(string)) (*Table, error) {
	w := New(o)
	t := &Table{Options: w.Options, Start: w.Start()}
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	t.Memory = m.HeapAlloc / uint64(o.Nodes())
	t.Idle = w.MeasureIdle()
	row(t.idleRow())
	row(t.row(&t.Start))
	for i := range faults {
		if w.failure != nil {
			break
		}
		r, affected := w.MeasureFault(&faults[i])
		if w.failure != nil {
			break
		}
		t.Faults = append(t.Faults, r)
		row(t.row(&r))
		w.repair(&faults[i], affected)
	}
	t.LargestGroupState = w.contents.largest
	return t, w.failure
}

// Rate returns the average traffic that a node sent per second during a measurement.
func (t *Table) Rate(r *Result) (messages, bytes float64) {
	d := r.Window.Seconds() * float64(t.Nodes())
	return float64(r.All.messages) / d, float64(r.All.bytes) / d
}

// Extra returns the average traffic that a node sent because of a fault, in addition to its idle traffic.
func (t *Table) Extra(r *Result) (messages, bytes float64) {
	m, b := t.Rate(r)
	m0, b0 := t.Rate(&t.Idle)
	return (m - m0) * r.Window.Seconds(), (b - b0) * r.Window.Seconds()
}

// Header begins the table of faults in Markdown.
const Header = `| fault | affected nodes, leaders by level | rounds | seconds | views, distinct sizes | healthy nodes removed ` +
	`| messages, KB per node | busiest node: messages, KB per second |
|---|---|---|---|---|---|---|---|
`

// idleRow returns the row that describes the cluster and its idle traffic.
func (t *Table) idleRow() string {
	m, b := t.Rate(&t.Idle)
	d := t.Idle.Window.Seconds()
	shape := fmt.Sprintf("%d groups of %d", t.Groups, t.PerGroup)
	return fmt.Sprintf("| **%d nodes**, %s; idle; %.1f KB of memory per node, %.0f MB in total | | | | | | %.1f, %.1f per second | %.0f, %.0f |\n",
		t.Nodes(), shape,
		float64(t.Memory)/1e3, float64(t.Memory)*float64(t.Nodes())/1e6, m, b/1000,
		float64(t.Idle.Largest.messages)/d, float64(t.Idle.Largest.bytes)/d/1000)
}

func (t *Table) row(r *Result) string {
	m, b := t.Extra(r)
	affected, left := fmt.Sprintf("%d, %d+%d", r.Affected, r.Led[0], r.Led[1]), strconv.Itoa(r.HealthyRemoved)
	if r == &t.Start { // All traffic counts toward the start, and a node that has not joined yet was not removed.
		m, b = float64(r.All.messages)/float64(t.Nodes()), float64(r.All.bytes)/float64(t.Nodes())
		affected, left = "", ""
	}
	d := r.Window.Seconds()
	took := "timed out | "
	switch {
	case r.Partial:
		took = fmt.Sprintf("%d of %d removed | after %.0f", r.Out, r.Affected, d)
	case r.Took >= 0:
		took = fmt.Sprintf("%.1f | %.2f", float64(r.Took)/float64(t.Interval), r.Took.Seconds())
	}
	return fmt.Sprintf("| %s | %s | %s | %d, %d | %s | %.1f, %.2f | %.0f, %.0f |\n", r.Fault, affected, took, r.Views, r.Sizes, left, m, b/1000,
		float64(r.Largest.messages)/d, float64(r.Largest.bytes)/d/1000)
}

// Cost describes the memory and CPU time that the simulation used.
func (t *Table) Cost() string {
	total := t.Start.Cost + t.Idle.Cost
	for i := range t.Faults {
		total += t.Faults[i].Cost
	}
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return fmt.Sprintf("%d nodes: peak memory %d MB, largest group state %d bytes, CPU time %v",
		t.Nodes(), m.Sys/1e6, t.LargestGroupState, total.Round(100*time.Millisecond))
}

// publishedResult is one result for three membership services with 1,000 or 2,000 processes, from Suresh et al.,
// "Stable and Consistent Membership at Scale with Rapid", USENIX ATC 2018, section 7. The function ours computes the
// corresponding result for Rollcall.
type publishedResult struct {
	processes                    int
	what                         string
	rapid, memberlist, zookeeper string
	ours                         func(t *Table) string
}

var publishedResults = []publishedResult{
	{2000, "seconds to start", "2 to 2.32 times faster than Memberlist", "95 on average", "3.23 to 5.81 times slower than Rapid",
		func(t *Table) string { return fmt.Sprintf("%.1f", t.Start.Took.Seconds()) }},
	{2000, "distinct cluster sizes during the start", "4", "1,858", "2,000",
		func(t *Table) string { return fmt.Sprint(t.Start.Sizes) }},
	{1000, "views after 10 crashes", "1", "several, not counted", "several, not counted",
		func(t *Table) string {
			return t.formatFault("10 crashes", func(r *Result) string { return fmt.Sprint(r.Views) })
		}},
	{1000, "mean KB sent per node and second", "0.71", "0.64", "0.01",
		func(t *Table) string { _, b := t.Rate(&t.Idle); return fmt.Sprintf("%.2f", b/1000) }},
	{1000, "KB per second at the busiest node, sent and received", "11.37 and 9.56", "8.04 and 7.36", "0.67 and 38.86",
		func(t *Table) string {
			return fmt.Sprintf("%.0f in total", float64(t.Idle.Largest.bytes)/t.Idle.Window.Seconds()/1000)
		}},
	{1000, "views if 1% receive nothing for 20 s of every 40 s", "the faulty nodes are removed", "never all removed", "none removed",
		func(t *Table) string {
			return t.formatFault("1% receive nothing", func(r *Result) string { return fmt.Sprintf("%d in %.0f s", r.Views, r.Window.Seconds()) })
		}},
	{1000, "nodes removed if 1% lose 80% of what they send", "exactly the faulty nodes", "few, inconsistent", "not all",
		func(t *Table) string {
			return t.formatFault("1% lose", func(r *Result) string {
				return fmt.Sprintf("%d of %d in %.0f s", r.Out, r.Affected, r.Window.Seconds())
			})
		}},
}

// formatFault formats the result of the fault whose name has the given prefix.
func (t *Table) formatFault(fault string, format func(r *Result) string) string {
	for i := range t.Faults {
		if r := &t.Faults[i]; strings.HasPrefix(r.Fault, fault) {
			return format(r)
		}
	}
	return "not run"
}

// Comparison returns a table that compares this run with the published results. It is empty if the paper has no cluster
// of this size. The paper measured traffic while 10 processes crashed, whereas this table uses idle traffic.
func (t *Table) Comparison() string {
	if n := t.Nodes(); n != 1000 && n != 2000 {
		return ""
	}
	var s strings.Builder
	fmt.Fprintf(&s,
		"| measurement | Rollcall: %d nodes, interval %v | processes in the paper | Rapid | Memberlist | ZooKeeper |\n|---|---|---|---|---|---|\n",
		t.Nodes(), t.Interval)
	for _, p := range publishedResults {
		fmt.Fprintf(&s, "| %s | %s | %d | %s | %s | %s |\n", p.what, p.ours(t), p.processes, p.rapid, p.memberlist, p.zookeeper)
	}
	return s.String()
}

// Result holds the measurements for one fault.
type Result struct {
	Fault   string
	Partial bool // Partial is a copy of Fault.Partial.
	// Took is the time until every healthy host published a view of exactly the healthy hosts. It is negative on a
	// timeout.
	Took     time.Duration
	Affected int    // Affected is the number of hosts that the fault affected.
	Led      [2]int // Led counts the affected hosts that led a group, by level.
	Out      int    // Out counts the affected hosts that are not members at the end.
	Views    int    // Views counts the distinct views that any host published.
	Sizes    int    // Sizes counts the distinct numbers of members in those views.
	// HealthyRemoved counts the healthy hosts that were missing from one of those views.
	HealthyRemoved int
	Window         time.Duration // Window is the time during which All and Largest were counted.
	All            load          // All is the traffic that all hosts sent.
	Largest        load          // Largest is the most traffic that one host sent and received.
	Cost           time.Duration // Cost is the CPU time that the simulation used.
	Steps          uint64
}

const convergeTimeout = 120 * time.Second

// measure calls do, waits until the cluster has converged, and returns the measurements. It observes the cluster for at
// least minDuration, and ignores any convergence until the delay from has passed.
func (w *World) measure(name string, from, minDuration time.Duration, partial bool, do func()) Result {
	w.Run(time.Duration(w.rng.Int64N(int64(w.Interval))), nil)
	w.watch.reset()
	w.readMeter()
	began, at := cpuTime(), w.Now
	do()
	r := Result{Fault: name, Partial: partial, Took: -1}
	w.Run(from, nil)
	if !w.watch.converged && !partial {
		w.Run(max(minDuration, convergeTimeout), func() bool { return w.watch.converged })
	}
	if w.watch.converged {
		r.Took = w.watch.since - at
	}
	w.Run(max(at+minDuration-w.Now, time.Second), nil)
	r.Steps = w.meter.steps
	r.Window = w.Now - at
	r.All, r.Largest = w.readMeter()
	r.Views, r.Sizes, r.HealthyRemoved = len(w.watch.seen), len(w.watch.sizes), len(w.watch.missed)
	r.Cost = cpuTime() - began
	return r
}

// cpuTime returns the CPU time that this process has used so far.
func cpuTime() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// Start measures a cold start: all hosts are switched on within a second, in random order.
func (w *World) Start() Result {
	w.starting = true
	r := w.measure("cold start", time.Second, 0, false, func() {
		for i := range w.hosts {
			w.After(time.Duration(w.rng.Int64N(int64(time.Second))), w.hosts[i].boot)
		}
	})
	w.starting = false
	w.awaitStable()
	return r
}

// awaitStable waits until the seats are filled and the cluster is idle.
func (w *World) awaitStable() {
	seats := min(7, w.Groups)
	for end := w.Now + convergeTimeout; !w.watch.converged || w.seats() < seats; w.Run(w.Interval, nil) {
		if w.Now > end || w.failure != nil {
			w.fail("the cluster is not stable: %d of %d seats are filled, %d of %d hosts agree\n%s",
				w.seats(), seats, w.watch.largestAgreement(), w.watch.wanted, w.describe())
			return
		}
	}
	w.Run(50*w.Interval, nil)
}

// MeasureIdle measures the cluster while nothing happens.
func (w *World) MeasureIdle() Result { return w.measure("none", 0, 20*time.Second, false, func() {}) }

// MeasureFault injects a fault and measures it. The caller must then repair the affected hosts.
func (w *World) MeasureFault(f *Fault) (r Result, affected []*host) {
	affected = f.Select(w)
	var led [2]int
	for _, h := range affected {
		h.affected = true
		for level := range led {
			if h.leads(uint8(level)) {
				led[level]++
			}
		}
	}
	r = w.measure(f.Name, 0, f.Lasts, f.Partial, func() { f.Inject(w, affected) })
	r.Affected, r.Led = len(affected), led
	for _, h := range affected {
		if h.reg.State != rules.RegisterMember {
			r.Out++
		}
	}
	return r, affected
}

// repair ends a fault and waits until the cluster is stable again.
func (w *World) repair(f *Fault, affected []*host) {
	f.Repair(w, affected)
	w.readmit(affected)
	for _, h := range affected {
		h.affected = false
	}
	w.awaitStable()
}

// describe returns the status of up to five hosts that do not publish the most common view.
func (w *World) describe() (s string) {
	var most uint64
	for k, n := range w.watch.holds {
		if n == w.watch.largestAgreement() {
			most = k
		}
	}
	n := 0
	for i := range w.hosts {
		h := &w.hosts[i]
		if !h.up || h.view != nil && h.view.Hash() == most {
			continue
		}
		if n++; n > 5 {
			break
		}
		st := h.daemon.Status(h.Clock(), h.registers())
		s += fmt.Sprintf("%s %s state %d slot %d of %d, leader %q, ballot %v, last heartbeat %v ago, idle %v, waiting for %q\n",
			h.peer.Name, st.Group.Role, h.reg.State, h.reg.Slot, h.group.number, st.Group.Leader, h.reg.Promised,
			h.Clock().Since(h.reg.HeartbeatAt), h.group.idle, st.Group.Awaiting)
	}
	return s
}
