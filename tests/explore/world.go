package explore

import (
	"fmt"
	"slices"
	"time"

	"rollcall/control"
	"rollcall/control/virtual"
	"rollcall/tests/world"
	"rollcall/tests/world/vms"
)

const (
	interval = 100 * time.Millisecond
	wait     = 20 * interval // of founders, for others
	forever  = time.Duration(1) << 62
	cluster  = 0x6578706c6f7265
)

// World is the hosts of a cluster, and what is on its way between them. Events change it; it
// never changes by itself.
type World struct {
	*shape
	hosts    []*host // shared with the world it was copied from, until one of them changes
	founders []string
	parcels  []parcel
	probes   []tcpProbe // unanswered; nil outside stall walks
	ledger   ledger
	prompt   bool // daemons look as soon as they are woken, and probes are lost
	abreast  bool // time passes at all hosts at once, and leases are looked at
	trace    func(line string)
	seen     func(sighting)             // instead of the ledger
	scratch  *scratch                   // shared by copies
	rosters  map[uint64]*control.Roster // that any daemon ever held, by version; shared by copies
	offers   []virtual.Host             // what hosts give to virtual machines; nil: they run none
}

// scratch is what the host has that does something.
type scratch struct {
	tallies [2][levels]control.Tally // whole ones, of which hosts keep a few slots: for the daemon, and for the kernel
	kernel  control.Kernel
	was     [2]control.Register // those of a level that the kernel serves, before
}

// host is one machine. A copy of it shares what is behind pointers and slices, which are
// replaced where they change.
type host struct {
	*shape
	id    int
	group uint16
	peer  control.Peer

	record control.InstanceRecord // on its disk
	boots  uint32
	drawn  uint32 // incarnations so far
	clock  control.Time
	shown  epoch // the last that it published
	cut    bool  // off from all others
	user   vms.User
	runs   *virtual.Table // as it was told last; nil: nothing
	moves  moves

	up   bool
	kept []kept // by level
	held [control.Places][]*control.Roster

	daemon *control.Host
	wakes  control.Wakes
	sent   control.Time

	owner  *World // that may change this host
	thinks *World // that may change its daemon
	sum    uint64 // digest; 0: not known
}

// New makes a world of one group of so many hosts, which are switched off and of which the first are founders. It and
// its copies belong to one goroutine.
func New(n, founders int) *World { return newWorld(one, 1, n, founders) }

// NewGroups makes one of several groups. The first hosts of so many groups are founders.
func NewGroups(groups, perGroup, founders int) *World {
	return newWorld(several, groups, perGroup, founders)
}

func newWorld(s *shape, groups, perGroup, founders int) *World {
	w := &World{shape: s, scratch: new(scratch), rosters: map[uint64]*control.Roster{}}
	w.ledger.top = s.top
	for i := range groups * perGroup {
		h := &host{shape: s, id: i, group: uint16(i / perGroup), owner: w, thinks: w}
		h.peer = control.Peer{Name: fmt.Sprintf("n%d", i), RPC: fmt.Sprintf("n%d:1", i)}
		h.clock = control.Time(time.Hour) * control.Time(i+1)
		h.forget()
		w.hosts = append(w.hosts, h)
	}
	for i := range founders {
		if s.top > 0 {
			i *= perGroup
		}
		w.founders = append(w.founders, w.hosts[i].peer.Name)
	}
	return w
}

// in lists the hosts of a group.
func (w *World) in(group uint16) (l []*host) {
	for _, h := range w.hosts {
		if h.group == group {
			l = append(l, h)
		}
	}
	return l
}

// Clone copies the world; neither the copy nor the original sees what the other does later.
func (w *World) Clone() *World {
	c := *w
	c.hosts, c.parcels = slices.Clone(w.hosts), slices.Clone(w.parcels)
	c.ledger = *w.ledger.Clone()
	return &c
}

// own is a host that is about to change.
func (w *World) own(i int) *host {
	h := w.hosts[i]
	if h.owner != w {
		c := *h
		c.owner, c.kept = w, slices.Clone(h.kept)
		h, w.hosts[i] = &c, &c
	}
	h.sum = 0
	return h
}

// Violation is the first guarantee that was broken, or nil.
func (w *World) Violation() error { return w.ledger.violation }

// number is which host has a name or an address.
func number(name string) int { return int(name[1] - '0') }

// see tells the ledger, which knows of all hosts, what one of them did.
func (w *World) see(s sighting) {
	if w.seen != nil {
		w.seen(s)
		return
	}
	w.ledger.Saw(&s)
}

func (w *World) tell(h *host, format string, args ...any) {
	if w.trace != nil {
		w.trace(fmt.Sprintf("n%d: %s", h.id, fmt.Sprintf(format, args...)))
	}
}

func (h *host) draw() uint64 {
	h.drawn++
	return control.IncarnationOf(h.boots, uint32(h.id+1)<<16|h.drawn)
}

// forget is what a host without power does.
func (h *host) forget() {
	h.kept, h.held = make([]kept, h.top+1), [control.Places][]*control.Roster{}
	for level := range h.kept {
		acting{host: h}.Route(uint8(level), &control.Roster{})
	}
}

func (w *World) boot(h *host) {
	h.up = true
	h.boots++
	h.forget()
	for p := range h.places() {
		h.reg(p).Incarnation = h.draw()
	}
	w.start(h)
}

func (w *World) crash(h *host) {
	h.forget()
	h.up, h.daemon, h.wakes, h.sent, h.runs = false, nil, control.Wakes{}, 0, nil
	h.moves.hands, h.moves.stands = 0, 0
	if h.top > 0 { // what it shows next is another incarnation's
		h.shown = epoch{}
	}
}

// start starts a daemon; it finds the registers that the last one left.
func (w *World) start(h *host) {
	c := control.HostConfig{Top: w.top, Held: h.held}
	c.Config = control.Config{
		Cluster: "explore", ClusterID: cluster, Self: h.peer, Group: h.group, Interval: interval, Rounds: w.rounds,
		FoundWait: wait, AgentGrace: forever, Founders: w.founders, Record: h.record, VirtualHosts: w.offers,
		VirtualLocalDisks: w.ledger.localDisks, VirtualGrace: forever,
	}
	for i, other := range w.hosts {
		if i == 0 || other.group != w.hosts[i-1].group {
			c.Inventory = append(c.Inventory, nil)
		}
		group := &c.Inventory[len(c.Inventory)-1]
		*group = append(*group, other.peer.Name)
		if w.top == 0 || slices.Contains(w.founders, other.peer.Name) {
			c.Contacts = append(c.Contacts, other.peer.RPC)
		}
	}
	h.daemon, h.thinks = control.NewHost(c), w
	h.user.Forsaken()
	h.told(true)
	h.sent, h.wakes = 0, control.Wakes{}
	w.step(h, control.HostInput{})
}

// known is the highest epoch that the host's kernel knows of: all that a daemon which is killed leaves
// to the next. What came by a message that was ahead of every beat is forgotten with it.
func (h *host) known() uint64 {
	return max(h.reg(0).Epoch, h.reg(control.LeaderAt(h.top)).Committed.Seq, h.reg(control.SeatAt(h.top)).Committed.Seq)
}

// step lets a daemon look, and carries out what it says at once.
func (w *World) step(h *host, in control.HostInput) {
	if h.thinks != w {
		h.daemon, h.thinks = w.daemons.Copy(h.daemon), w
	}
	var regs [control.Places]control.Register
	var tallies [control.Levels]*control.Tally
	for p := range h.places() {
		r := h.reg(p)
		r.AgentAt, r.Health = h.clock, control.DaemonHealth(h.daemon.Health(), 0)
		regs[p] = *r
	}
	for level := range h.kept {
		tallies[level] = h.tally(uint8(level), &w.scratch.tallies[0][level])
	}
	in.Registers, in.Tallies, in.Wakes, in.Sent = &regs, &tallies, h.wakes.Take(), h.sent
	out := h.daemon.Step(h.clock, in)
	_ = control.Carry(&out, world.Driver{Host: acting{w, h}}) // nothing fails here
}

func (a acting) Write(r *control.InstanceRecord) { a.record = *r }

// Ring records a TCP probe for a stall walk to answer. In other walks and in searches no host answers.
func (a acting) ProbeTCP(rpc string) {
	if a.w.probes != nil {
		a.w.probes = append(a.w.probes, tcpProbe{a.id, number(rpc)})
	}
}

func (a acting) ObserveOutput(out *control.HostOutput) {
	w, h := a.w, a.host
	if out.Group != nil && w.top > 0 {
		w.see(formed(h, out.Group))
	}
	if out.View != nil {
		w.install(h, out.View, out.Virtual)
	}
	for _, o := range out.Outcomes {
		w.hears(h, o)
	}
	for i := range out.Events {
		e := &out.Events[i]
		if w.trace != nil {
			w.tell(h, "  %s level %d, %d to %d, joined %v, removed %v: %s", e.Kind, e.Level, e.From, e.To, e.Joined, e.Removed, e.Why)
		}
		if e.Kind == control.EventMismatch {
			w.see(broken(h, "G1", "n%d: %s", h.id, e.Why))
		}
	}
}

// levels is how many a cluster has at most.
const levels = 2

// slotsKept is how many slots of a level hosts keep: the first of a group, or the first groups and all seats.
const slotsKept = 12

// kept is what a host keeps of a level.
type kept struct {
	regs    [2]control.Register // by Place.Seat
	asking  control.Asking
	heard   [slotsKept]control.Heard
	members [slotsKept]control.Member
	routes  [slotsKept]int8 // host in each slot; -1: nobody
}

// slotAt is the slot that a host keeps there.
func slotAt(level uint8, i int) uint16 {
	if level > 0 && i >= 4 {
		return control.FirstSeat + uint16(i-4)
	}
	return uint16(i)
}

// index is where a host keeps a slot.
func index(slot uint16) int {
	if slot >= control.FirstSeat {
		return int(slot-control.FirstSeat) + 4
	}
	return int(slot)
}

// places are those that a host may have.
func (s *shape) places() control.Place                { return control.SeatAt(s.top) + 1 }
func (h *host) reg(p control.Place) *control.Register { return &h.kept[p.Level()].regs[p.Seat()] }

// tally lays the few slots out as a daemon and a kernel expect them.
func (h *host) tally(level uint8, t *control.Tally) *control.Tally {
	kept := &h.kept[level]
	t.Asking = kept.asking
	for i := range h.few {
		s := slotAt(level, i)
		t.Heard[s], t.Members[s] = kept.heard[i], kept.members[i]
	}
	return t
}

// acting is a host that does something in a world.
type acting struct {
	w *World
	*host
}

var _ world.Host = acting{}

func (a acting) Clock() control.Time                 { return a.clock }
func (a acting) NewIncarnation(control.Place) uint64 { return a.draw() }
func (a acting) Wake()                               {} // daemons look when the explorer has them

// Kernel lays out what the host keeps, and Served has it take back what became of that.
func (a acting) Kernel(level uint8) *control.Kernel {
	s := a.w.scratch
	for p := range a.places() {
		s.kernel.Registers[p] = a.reg(p)
	}
	s.kernel.Tallies[level] = a.tally(level, &s.tallies[1][level])
	s.was = a.kept[level].regs
	return &s.kernel
}

func (a acting) Served(level uint8, _ bool) {
	s := a.w.scratch
	a.took(level, &s.kernel)
	for p := control.LeaderAt(level); p <= control.SeatAt(level); p++ {
		if was := &s.was[p.Seat()]; a.reg(p).Incarnation == was.Incarnation { // else the place was given up
			a.w.changed(a.host, p, was)
		}
	}
}

func (a acting) ObserveRequest(o *control.Outgoing) {
	if o.Frame.Kind != control.KindBeat {
		a.sent = a.clock
	}
}

func (a acting) SendFrame(f control.Frame, to control.Bitmap) {
	for s := to.First(); s < control.Slots; s = to.Next(s + 1) {
		if at := a.kept[f.Level].routes[index(s)]; at >= 0 {
			f.To = f.For(s)
			a.w.send(a.host, int(at), f)
		}
	}
}

func (a acting) Beat(level uint8) {
	if a.kept[level].asking.Beating != 0 {
		world.Beat(a, level, false) // for agreement, one more is the same frame twice
	}
}

func (a acting) KeepRosters(r control.PlaceRosters) {
	a.held[r.Place] = slices.Clone(r.Rosters)
	a.w.rosters[r.Rosters[0].Version()] = r.Rosters[0]
}

func (a acting) Route(level uint8, r *control.Roster) {
	routes := &a.kept[level].routes
	for i := range routes {
		routes[i] = -1
	}
	for i := range r.Seats {
		routes[index(r.Seats[i].Slot)] = int8(number(r.Seats[i].Name))
	}
}

// took has the host keep what a kernel came to.
func (h *host) took(level uint8, k *control.Kernel) {
	kept, t := &h.kept[level], k.Tallies[level]
	kept.asking = t.Asking
	for i := range h.few {
		s := slotAt(level, i)
		kept.heard[i], kept.members[i] = t.Heard[s], t.Members[s]
	}
	why := k.Wakes.Take()
	h.wakes.Join(&why)
}

// parcel is a frame or a message on its way. Copies of the world share it.
type parcel struct {
	from, to int
	frame    *control.Frame
	message  *control.Message
}

// Kind is what happens when it arrives.
func (p parcel) Kind() Kind {
	if p.frame != nil {
		return Deliver
	}
	return Read
}

// says reports whether it is a message of that kind.
func (p parcel) says(k control.MessageKind) bool { return p.message != nil && p.message.Kind == k }

// Takes reports whether a parcel can reach the host: its kernel, or its daemon.
func (h *host) Takes(p parcel) bool {
	return p.frame != nil && h.up && h.reg(control.PlaceOf(p.frame.Level, p.frame.To)).State != control.RegisterVacant || p.message != nil && h.daemon != nil
}

func (w *World) send(h *host, to int, f control.Frame) {
	if h.cut || w.prompt && f.Kind == control.KindProbe {
		return
	}
	w.parcels = append(w.parcels, parcel{from: h.id, to: to, frame: &f})
}

func (a acting) SendMessage(l *control.Envelope) {
	w, h, m := a.w, a.host, l.Message
	if err := m.Validate(); err != nil {
		w.see(broken(h, "contract", "n%d sends a bad message: %v", h.id, err))
	}
	if !h.cut {
		w.parcels = append(w.parcels, parcel{from: h.id, to: number(l.To), message: &m})
	}
}

// receive is what the kernel of a host does with a frame.
func (w *World) receive(h *host, x parcel) {
	f, a := *x.frame, acting{w, h}
	_, o := a.Kernel(f.Level).Serve(h.clock, &f)
	a.Served(f.Level, false)
	w.counted(h, &f, o.Reason)
	if o.Reply {
		w.send(h, x.from, f)
	}
}

// due reports whether the daemon has a reason to look. That a deadline has passed is one where other levels go on
// meanwhile; in one group it looks whenever time passes, or does not.
func (h *host) due() bool {
	return h.daemon != nil && (h.wakes.Any() || h.top > 0 && !h.clock.Before(h.daemon.Deadline()))
}

// beats is when the next beat of the host should leave.
func (h *host) beats() control.Time {
	at := control.MaxTime
	for level := range h.kept {
		t := control.Tally{Asking: h.kept[level].asking}
		at = min(at, t.Due())
	}
	return at
}
