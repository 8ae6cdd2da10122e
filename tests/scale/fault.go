package scale

import (
	"fmt"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/control/virtual"
)

// Fault is a failure that is injected into a stable cluster. Select chooses the affected hosts, Inject starts the
// fault, and Repair ends it.
type Fault struct {
	Name string
	// Lasts is the time for which the fault is observed, or 0 if the measurement ends with the next complete view.
	Lasts time.Duration

	// Partial is set if the fault need not lead to a view of exactly the healthy nodes, because a node that answers
	// occasionally stays a member (G5).
	Partial bool

	Select func(w *World) (affected []*host)
	Inject func(w *World, affected []*host)
	Repair func(w *World, affected []*host)
}

// Faults lists the rows of the table.
var Faults = []Fault{
	{Name: "one crash", Select: func(w *World) []*host { return w.randomHosts(1) }, Inject: crash, Repair: boot},
	{Name: "10 crashes", Select: func(w *World) []*host { return w.randomHosts(10) }, Inject: crash, Repair: boot},
	{Name: "1% crash", Select: onePercent, Inject: crash, Repair: boot},
	{Name: "a rack", Select: func(w *World) []*host { return w.rack(false) }, Inject: crash, Repair: boot},
	{Name: "the root's rack", Select: func(w *World) []*host { return w.rack(true) }, Inject: crash, Repair: boot},
	{Name: "1% receive nothing for 20 s, twice", Lasts: 2 * 2 * deafFor, Select: onePercent, Inject: deafenTwice, Repair: heal},
	{Name: "1% lose 80% of what they send", Lasts: time.Minute, Partial: true, Select: onePercent, Inject: dropMostOutbound, Repair: heal},
}

func onePercent(w *World) []*host { return w.randomHosts(max(1, len(w.hosts)/100)) }

// randomHosts returns n random hosts.
func (w *World) randomHosts(n int) (l []*host) {
	for _, i := range w.rng.Perm(len(w.hosts))[:n] {
		l = append(l, &w.hosts[i])
	}
	return l
}

// rack returns all hosts of one group. If withRoot is set, this is the root's group. Otherwise it is a group that has
// no voter, or the root's group if every group has one.
func (w *World) rack(withRoot bool) (l []*host) {
	root := w.root()
	if root == nil {
		return nil
	}
	g := root.group
	for i := range w.rng.Perm(len(w.groups)) {
		if o := &w.groups[i]; !withRoot && o != root.group && !o.hasVoter() {
			g = o
			break
		}
	}
	for i := range g.hosts {
		l = append(l, &g.hosts[i])
	}
	return l
}

// hasVoter reports whether a host of the group has a seat at a higher level.
func (g *group) hasVoter() bool {
	for i := range g.hosts {
		if h := &g.hosts[i]; h.above != nil && (h.above[3].State != 0 || h.above[5].State != 0) {
			return true
		}
	}
	return false
}

func crash(_ *World, affected []*host) {
	for _, h := range affected {
		h.crash()
	}
}

func boot(_ *World, affected []*host) {
	for _, h := range affected {
		h.boot()
	}
}

const deafFor = 20 * time.Second

// deafenTwice drops all traffic to the hosts for deafFor, restores it for the same time, and repeats both.
func deafenTwice(w *World, affected []*host) {
	deafen := func() {
		for _, h := range affected {
			h.setLoss(1, 0)
		}
	}
	deafen()
	w.After(deafFor, func() { heal(w, affected) })
	w.After(2*deafFor, deafen)
	w.After(3*deafFor, func() { heal(w, affected) })
}

func dropMostOutbound(_ *World, affected []*host) {
	for _, h := range affected {
		h.setLoss(0, 0.8)
	}
}

func heal(_ *World, affected []*host) {
	for _, h := range affected {
		h.setLoss(0, 0)
	}
}

// setLoss sets the probabilities with which a host's inbound and outbound traffic is dropped.
func (h *host) setLoss(in, out float32) {
	h.markActive()
	h.lossIn, h.lossOut = in, out
	h.w.watch.expect(h, in+out == 0)
}

// readmit sends the operator command that releases the affected hosts from quarantine.
func (w *World) readmit(affected []*host) {
	for _, h := range affected {
		for i := range h.group.hosts {
			if o := &h.group.hosts[i]; !o.affected && o.up && o.reg.State == rules.RegisterMember {
				o.readmits = append(o.readmits, h.peer.Name)
				o.stepSoon()
				break
			}
		}
	}
}

// machines tracks the VMs of a cluster. Each host offers capacity for twice as many VMs as it gets.
type machines struct {
	w        *World
	offers   []virtual.Host
	placed   int // placed counts the hosts that publish a table in which every VM has a live host.
	complete map[*virtual.Table]bool
}

func (m *machines) start(w *World) {
	m.w = w
	for i := range w.hosts {
		if w.VMsPerHost > 0 {
			m.offers = append(m.offers, virtual.Host{Home: virtual.Home{Name: w.hosts[i].peer.Name}, CPUs: 2*w.VMsPerHost + 1, Memory: 1 << 40})
		}
	}
	m.forget()
}

// forget discards the cached results. It must be called when the set of live hosts changes.
func (m *machines) forget() {
	m.placed, m.complete = 0, map[*virtual.Table]bool{}
	for i := range m.w.hosts {
		m.w.hosts[i].placed = false
	}
}

// observe records the VM placement and the command outcomes in a daemon's output.
func (m *machines) observe(h *host, out *protocol.HostOutput) {
	for _, o := range out.Outcomes {
		if o.Why != "" {
			m.w.fail("the command for the VMs failed: %s", o.Why)
		}
	}
	t := out.Virtual
	if t == nil {
		return
	}
	allPlaced, known := m.complete[t]
	if !known {
		allPlaced = true
		for i := range t.Clusters {
			for _, o := range t.Clusters[i].Machines {
				allPlaced = allPlaced && o.Host != "" && m.w.named(o.Host).up
			}
		}
		m.complete[t] = allPlaced
	}
	if allPlaced != h.placed {
		h.placed = allPlaced
		m.placed += map[bool]int{true: 1, false: -1}[allPlaced]
	}
}

// CreateVMs creates the VMs and waits until all hosts know their placement.
func (w *World) CreateVMs() {
	h := w.root()
	h.vmCommand = &protocol.VirtualCommand{ID: 1, Command: &virtual.Command{Kind: virtual.CommandCreate, Spec: &virtual.Spec{
		Name: "mpi", Count: w.VMsPerHost * len(w.hosts), Kernel: "/vmlinuz", CPUs: 1, Memory: 1 << 30, MaxPerHost: 2 * w.VMsPerHost,
	}}}
	h.stepSoon()
	w.awaitPlacement(len(w.hosts))
}

// FailOver crashes hosts, and returns their number and the time until all other hosts know a new host for every VM.
func (w *World) FailOver(f *Fault) (affected int, took time.Duration) {
	hosts := f.Select(w)
	w.machines.forget()
	for _, h := range hosts {
		h.affected = true
	}
	f.Inject(w, hosts)
	took = w.awaitPlacement(len(w.hosts) - len(hosts))
	w.Run(time.Second, nil)
	w.repair(f, hosts)
	return len(hosts), took
}

// awaitPlacement waits until the given number of hosts know a live host for every VM, and returns how long that took.
func (w *World) awaitPlacement(hosts int) time.Duration {
	at := w.Now
	if !w.Run(convergeTimeout, func() bool { return w.machines.placed == hosts }) {
		w.fail("only %d of %d hosts know a live host for every VM", w.machines.placed, hosts)
	}
	return w.Now - at
}

// VMFailoverHeader begins the table of VM failovers in Markdown.
const VMFailoverHeader = `| fault | failed hosts | rounds until every VM has a new host | seconds |
|---|---|---|---|
`

// MeasureVMFailover measures the failover of VMs after several kinds of crashes. It calls row for each row of the
// table.
func MeasureVMFailover(o Options, row func(string)) ([]time.Duration, error) {
	w := New(o)
	w.Start()
	w.CreateVMs()
	w.awaitStable()
	var all []time.Duration
	for i := range Faults {
		f := &Faults[i]
		if f.Name != "one crash" && f.Name != "a rack" && f.Name != "the root's rack" || w.failure != nil {
			continue
		}
		affected, took := w.FailOver(f)
		all = append(all, took)
		row(fmt.Sprintf("| %s | %d | %.1f | %.2f |\n", f.Name, affected, float64(took)/float64(w.Interval), took.Seconds()))
	}
	return all, w.failure
}
