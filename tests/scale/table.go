package scale

import (
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"rollcall/control"
)

// Shapes are those of the table. Groups are as large as racks of such clusters might be.
var Shapes = []Shape{
	{1, 39, 50},   // Dawning 5000A: 1,950
	{1, 20, 50},   // 1,000 and
	{1, 40, 50},   // 2,000, as in the evaluation of Rapid
	{1, 147, 64},  // Frontier: 9,408
	{1, 40, 256},  // 10,240
	{1, 248, 256}, // 63,488: the most that the daemon can be configured for
}

// Table is what a run of one cluster gave.
type Table struct {
	Options
	Start, Rest Result
	Faults      []Result
	Memory      uint64 // bytes of this process's heap a node
	Content     int    // bytes of the largest content that was sent
}

// Measure has a cluster start, rest, and live through the faults, and has every row told as it comes.
func Measure(o Options, faults []Fault, row func(string)) (*Table, error) {
	w := New(o)
	t := &Table{Options: w.Options, Start: w.Start()}
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	t.Memory = m.HeapAlloc / uint64(o.Nodes())
	t.Rest = w.Rest()
	row(t.head())
	row(t.row(&t.Start))
	for i := range faults {
		if w.failure != nil {
			break
		}
		r, struck := w.Strike(&faults[i])
		if w.failure != nil {
			break
		}
		t.Faults = append(t.Faults, r)
		row(t.row(&r))
		w.mend(&faults[i], struck)
	}
	t.Content = w.contents.largest
	return t, w.failure
}

// Rate is what a node sent a second, of a result.
func (t *Table) Rate(r *Result) (messages, bytes float64) {
	d := r.Window.Seconds() * float64(t.Nodes())
	return float64(r.All.messages) / d, float64(r.All.bytes) / d
}

// Extra is what a node sent for a fault, beside what it would have sent anyway.
func (t *Table) Extra(r *Result) (messages, bytes float64) {
	m, b := t.Rate(r)
	m0, b0 := t.Rate(&t.Rest)
	return (m - m0) * r.Window.Seconds(), (b - b0) * r.Window.Seconds()
}

// Header begins a table in Markdown.
const Header = `| fault | struck: nodes, leaders | rounds | seconds | views, sizes | left out | messages, KB a node | largest node: messages, KB a second |
|---|---|---|---|---|---|---|---|
`

// head is the row that tells of the cluster and of its rest.
func (t *Table) head() string {
	m, b := t.Rate(&t.Rest)
	d := t.Rest.Window.Seconds()
	shape := fmt.Sprintf("%d groups of %d", t.Groups, t.PerGroup)
	if t.Branches > 1 {
		shape = fmt.Sprintf("%d branches of %s", t.Branches, shape)
	}
	return fmt.Sprintf("| **%d nodes**, %s; nothing happens; %.1f KB of memory a node, %.0f MB in all | | | | | | %.1f, %.1f a second | %.0f, %.0f |\n", t.Nodes(), shape,
		float64(t.Memory)/1e3, float64(t.Memory)*float64(t.Nodes())/1e6, m, b/1000, float64(t.Rest.Largest.messages)/d, float64(t.Rest.Largest.bytes)/d/1000)
}

func (t *Table) row(r *Result) string {
	m, b := t.Extra(r)
	struck, left := fmt.Sprintf("%d, %s", r.Struck, r.led(t.Top())), strconv.Itoa(r.Wronged)
	if r == &t.Start { // everything that was sent is for it, and who is not in yet is not left out
		m, b = float64(r.All.messages)/float64(t.Nodes()), float64(r.All.bytes)/float64(t.Nodes())
		struck, left = "", ""
	}
	d := r.Window.Seconds()
	took := "not in time | "
	switch {
	case r.Lingers:
		took = fmt.Sprintf("%d of %d out | after %.0f", r.Out, r.Struck, d)
	case r.Took >= 0:
		took = fmt.Sprintf("%.1f | %.2f", float64(r.Took)/float64(t.Interval), r.Took.Seconds())
	}
	return fmt.Sprintf("| %s | %s | %s | %d, %d | %s | %.1f, %.2f | %.0f, %.0f |\n", r.Fault, struck, took, r.Views, r.Sizes, left, m, b/1000,
		float64(r.Largest.messages)/d, float64(r.Largest.bytes)/d/1000)
}

// led tells how many of those struck led a group of each level, from level 0 on.
func (r *Result) led(top uint8) string {
	var l []string
	for _, n := range r.Led[:top+1] {
		l = append(l, strconv.Itoa(n))
	}
	return strings.Join(l, "+")
}

// Cost is what the run took of this process.
func (t *Table) Cost() string {
	total := t.Start.Cost + t.Rest.Cost
	for i := range t.Faults {
		total += t.Faults[i].Cost
	}
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return fmt.Sprintf("%d nodes: %d MB taken from the system at most, largest content %d bytes, %v", t.Nodes(), m.Sys/1e6, t.Content, total.Round(100*time.Millisecond))
}

// paper is a line of what Suresh et al. published of three membership services of 1,000 or 2,000 processes
// (Stable and Consistent Membership at Scale with Rapid, USENIX ATC 2018, section 7), and how the
// same is told of a cluster of ours.
type paper struct {
	processes                    int
	what                         string
	rapid, memberlist, zookeeper string
	ours                         func(t *Table) string
}

var papers = []paper{
	{2000, "seconds to start", "2 to 2.32 times faster than Memberlist", "95 in the mean", "3.23 to 5.81 times slower than Rapid",
		func(t *Table) string { return fmt.Sprintf("%.1f", t.Start.Took.Seconds()) }},
	{2000, "distinct sizes seen while it starts", "4", "1,858", "2,000",
		func(t *Table) string { return fmt.Sprint(t.Start.Sizes) }},
	{1000, "views after 10 crash", "1", "several, not counted", "several, not counted",
		func(t *Table) string {
			return t.of("10 at once", func(r *Result) string { return fmt.Sprint(r.Views) })
		}},
	{1000, "KB a second and node, sent, mean", "0.71", "0.64", "0.01",
		func(t *Table) string { _, b := t.Rate(&t.Rest); return fmt.Sprintf("%.2f", b/1000) }},
	{1000, "… largest node, sent and received", "11.37 and 9.56", "8.04 and 7.36", "0.67 and 38.86",
		func(t *Table) string {
			return fmt.Sprintf("%.0f in all", float64(t.Rest.Largest.bytes)/t.Rest.Window.Seconds()/1000)
		}},
	{1000, "1 % deaf, 20 s of 40: views", "the faulty are removed", "never all removed", "none removed",
		func(t *Table) string {
			return t.of("1 % deaf", func(r *Result) string { return fmt.Sprintf("%d in %.0f s", r.Views, r.Window.Seconds()) })
		}},
	{1000, "1 % lose 80 % of what they send: removed", "exactly the faulty", "few, inconsistent", "not all",
		func(t *Table) string {
			return t.of("1 % lose", func(r *Result) string { return fmt.Sprintf("%d of %d in %.0f s", r.Out, r.Struck, r.Window.Seconds()) })
		}},
}

// of tells of the fault whose name begins so.
func (t *Table) of(fault string, tell func(r *Result) string) string {
	for i := range t.Faults {
		if r := &t.Faults[i]; strings.HasPrefix(r.Fault, fault) {
			return tell(r)
		}
	}
	return "not run"
}

// Beside is a table of what was published beside what this run gave; empty where nothing is like it. The
// paper's rates are of processes of which 10 crash, ours of nodes at rest.
func (t *Table) Beside() string {
	if n := t.Nodes(); n != 1000 && n != 2000 {
		return ""
	}
	var s strings.Builder
	fmt.Fprintf(&s, "| | ours: %d nodes, every %v | theirs: processes | Rapid | Memberlist | ZooKeeper |\n|---|---|---|---|---|---|\n", t.Nodes(), t.Interval)
	for _, p := range papers {
		fmt.Fprintf(&s, "| %s | %s | %d | %s | %s | %s |\n", p.what, p.ours(t), p.processes, p.rapid, p.memberlist, p.zookeeper)
	}
	return s.String()
}

// Result is what became of one fault.
type Result struct {
	Fault   string
	Lingers bool                // of the fault
	Took    time.Duration       // until the last host that is well showed a view of exactly those; negative: not in time
	Struck  int                 // hosts
	Led     [control.Levels]int // of those, how many led a group of each level
	Out     int                 // … that are no members at the end
	Views   int                 // distinct views that anybody showed
	Sizes   int                 // … of so many different numbers of members
	Wronged int                 // hosts that are well and were left out of one
	Window  time.Duration       // in which was counted:
	All     load                // what everybody sent
	Largest load                // what one host sent and received at most
	Cost    time.Duration       // of this process's processor time
	Steps   uint64
}

const patienceMax = 120 * time.Second

// measure lets something happen, and waits for its end, at least for so long. What is shown before
// from does not end it.
func (w *World) measure(name string, from, lasts time.Duration, lingers bool, do func()) Result {
	w.Run(time.Duration(w.rng.Int64N(int64(w.Interval))), nil)
	w.watch.reset()
	w.read()
	began, at := spent(), w.Now
	do()
	r := Result{Fault: name, Lingers: lingers, Took: -1}
	w.Run(from, nil)
	if !w.watch.standing && !lingers {
		w.Run(max(lasts, patienceMax), func() bool { return w.watch.standing })
	}
	if w.watch.standing {
		r.Took = w.watch.since - at
	}
	w.Run(max(at+lasts-w.Now, time.Second), nil)
	r.Steps = w.meter.steps
	r.Window = w.Now - at
	r.All, r.Largest = w.read()
	r.Views, r.Sizes, r.Wronged = len(w.watch.seen), len(w.watch.sizes), len(w.watch.missed)
	r.Cost = spent() - began
	return r
}

// spent is the processor time that this process took so far.
func spent() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// Start measures a cold start: all hosts are switched on within a second, in random order.
func (w *World) Start() Result {
	w.starting = true
	r := w.measure("cold start of everything", time.Second, 0, false, func() {
		for i := range w.hosts {
			w.After(time.Duration(w.rng.Int64N(int64(time.Second))), w.hosts[i].boot)
		}
	})
	w.starting = false
	w.settleDown()
	return r
}

// settleDown waits for seats to be filled, and for the cluster to be quiet.
func (w *World) settleDown() {
	seats := min(7, w.Branches*w.Groups)
	if w.Branches > 1 {
		seats = min(7, w.Branches)
	}
	for end := w.Now + patienceMax; !w.watch.standing || w.seats() < seats; w.Run(w.Interval, nil) {
		if w.Now > end || w.failure != nil {
			w.fail("%d seats of %d, %d of %d hosts agree\n%s", w.seats(), seats, w.watch.most(), w.watch.wanted, w.describe())
			return
		}
	}
	w.Run(50*w.Interval, nil)
}

// Rest is a time in which nothing happens.
func (w *World) Rest() Result { return w.measure("none", 0, 20*time.Second, false, func() {}) }

// Strike has a fault happen and measures it. The hosts that were struck are to be mended.
func (w *World) Strike(f *Fault) (r Result, struck []*host) {
	struck = f.Begin(w)
	var led [control.Levels]int
	for _, h := range struck {
		h.struck = true
		for level := range led {
			if h.leads(uint8(level)) {
				led[level]++
			}
		}
	}
	r = w.measure(f.Name, 0, f.Lasts, f.Lingers, func() { f.During(w, struck) })
	r.Struck, r.Led = len(struck), led
	for _, h := range struck {
		if h.reg.State != control.RegisterMember {
			r.Out++
		}
	}
	return r, struck
}

// mend ends a fault, and has the cluster settle.
func (w *World) mend(f *Fault, struck []*host) {
	f.End(w, struck)
	w.readmit(struck)
	for _, h := range struck {
		h.struck = false
	}
	w.settleDown()
}

// describe tells of some of the hosts that do not show what most do.
func (w *World) describe() (s string) {
	var most uint64
	for k, n := range w.watch.holds {
		if n == w.watch.most() {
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
		s += fmt.Sprintf("%s %s state %d slot %d of %d, leader %q, ballot %v, beat %v ago, idle %v, awaits %q\n", h.peer.Name, st.Group.Role, h.reg.State, h.reg.Slot, h.group.number, st.Group.Leader, h.reg.Promised,
			h.Clock().Since(h.reg.BeatAt), h.group.idle, st.Group.Awaiting)
	}
	return s
}
