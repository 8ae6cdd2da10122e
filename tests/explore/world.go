package explore

import (
	"fmt"
	"slices"
	"time"

	"rollcall/control"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/tests/world"
	"rollcall/tests/world/vms"
)

const (
	interval  = 100 * time.Millisecond
	foundWait = 20 * interval // foundWait is the time for which founders wait for other nodes.
	forever   = time.Duration(1) << 62
	cluster   = 0x6578706c6f7265
)

// World holds the hosts of a cluster and the packets between them. It changes only through events.
type World struct {
	*shape
	hosts    []*host // hosts are shared with the original of a clone, and are copied on the first write.
	founders []string
	packets  []packet
	probes   []tcpProbe // probes holds the unanswered TCP probes. It is nil outside stall walks.
	ledger   ledger
	eager    bool // eager makes daemons step as soon as they are woken, and drops probe frames.
	lockstep bool // lockstep makes all clocks advance together, and enables the checks of leases.
	trace    func(line string)
	observer func(observation) // observer, if set, receives the observations instead of the ledger.
	scratch  *scratch          // scratch is shared by all clones.
	// rosters holds every roster that any daemon has held, by version. It is shared by all clones.
	rosters map[uint64]*rules.Roster
	offers  []virtual.Host // offers is the capacity that hosts offer to VMs, or nil if they run none.
}

// scratch is temporary storage for the host that is currently handling an event.
type scratch struct {
	// tallies holds full-size tallies, one set for the daemon and one for the kernel. Hosts store only the slots in
	// use.
	tallies [2][maxLevels]rules.Tally
	kernel  rules.Kernel
	// before holds the registers of the level that the kernel is serving, from before the change.
	before [2]rules.Register
}

// host is one simulated computer. A copy shares the targets of its pointers and slices, so these must be replaced
// instead of modified.
type host struct {
	*shape
	id    int
	group uint16
	peer  rules.Peer

	record         record.InstanceRecord // record is the founder's record on the host's disk.
	boots          uint32
	drawn          uint32 // drawn counts the incarnations that the host has drawn.
	clock          rules.Time
	publishedEpoch epoch // publishedEpoch is the epoch that the host published last.
	cut            bool  // cut is set while the host is cut off from all others.
	user           vms.User
	runs           *virtual.Table // runs is the latest placement of VMs that the daemon published, or nil.
	migration      migration

	up     bool
	levels []levelState // levels is indexed by level.
	held   [rules.Places][]*rules.Roster

	daemon *control.Host
	wakes  rules.Wakes
	sent   rules.Time

	owner       *World // owner is the world that may modify this host.
	daemonOwner *World // daemonOwner is the world that may modify the host's daemon.
	sum         uint64 // sum caches the digest, and is 0 if that must be recomputed.
}

// New returns a world with one group of n powered-off hosts, the first of which are the founders. The world and its
// clones must be used by only one goroutine.
func New(n, founders int) *World { return newWorld(singleGroup, 1, n, founders) }

// NewGroups returns a world with several groups. The founders are the first hosts of the first groups.
func NewGroups(groups, perGroup, founders int) *World {
	return newWorld(multiGroup, groups, perGroup, founders)
}

func newWorld(s *shape, groups, perGroup, founders int) *World {
	w := &World{shape: s, scratch: new(scratch), rosters: map[uint64]*rules.Roster{}}
	w.ledger.top = s.top
	for i := range groups * perGroup {
		h := &host{shape: s, id: i, group: uint16(i / perGroup), owner: w, daemonOwner: w}
		h.peer = rules.Peer{Name: fmt.Sprintf("n%d", i), RPC: fmt.Sprintf("n%d:1", i)}
		h.clock = rules.Time(time.Hour) * rules.Time(i+1)
		h.clearMemory()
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

// hostsIn returns the hosts of a group.
func (w *World) hostsIn(group uint16) (l []*host) {
	for _, h := range w.hosts {
		if h.group == group {
			l = append(l, h)
		}
	}
	return l
}

// Clone returns a copy of the world. Changes to the copy do not affect the original.
func (w *World) Clone() *World {
	c := *w
	c.hosts, c.packets = slices.Clone(w.hosts), slices.Clone(w.packets)
	c.ledger = *w.ledger.Clone()
	return &c
}

// own returns host i for modification, and copies it first if it is shared.
func (w *World) own(i int) *host {
	h := w.hosts[i]
	if h.owner != w {
		c := *h
		c.owner, c.levels = w, slices.Clone(h.levels)
		h, w.hosts[i] = &c, &c
	}
	h.sum = 0
	return h
}

// Violation returns the first violation of a guarantee, or nil.
func (w *World) Violation() error { return w.ledger.violation }

// hostIndex returns the index of the host with a given name or address.
func hostIndex(name string) int { return int(name[1] - '0') }

// observe passes an action of a host to the ledger.
func (w *World) observe(s observation) {
	if w.observer != nil {
		w.observer(s)
		return
	}
	w.ledger.Observe(&s)
}

func (w *World) tracef(h *host, format string, args ...any) {
	if w.trace != nil {
		w.trace(fmt.Sprintf("n%d: %s", h.id, fmt.Sprintf(format, args...)))
	}
}

func (h *host) draw() uint64 {
	h.drawn++
	return rules.IncarnationOf(h.boots, uint32(h.id+1)<<16|h.drawn)
}

// clearMemory discards the state that a host loses with its power.
func (h *host) clearMemory() {
	h.levels, h.held = make([]levelState, h.top+1), [rules.Places][]*rules.Roster{}
	for level := range h.levels {
		actor{host: h}.Route(uint8(level), &rules.Roster{})
	}
}

func (w *World) boot(h *host) {
	h.up = true
	h.boots++
	h.clearMemory()
	for p := range h.numRegisters() {
		h.reg(p).Incarnation = h.draw()
	}
	w.start(h)
}

func (w *World) crash(h *host) {
	h.clearMemory()
	h.up, h.daemon, h.wakes, h.sent, h.runs = false, nil, rules.Wakes{}, 0, nil
	h.migration.pending, h.migration.stopped = 0, 0
	h.migration.handover = handover{enabled: h.migration.handover.enabled}
	if h.top > 0 { // The next view that the host publishes belongs to a new incarnation.
		h.publishedEpoch = epoch{}
	}
}

// start starts a daemon, which adopts the registers that its predecessor left.
func (w *World) start(h *host) {
	c := protocol.HostConfig{Top: w.top, Held: h.held}
	c.Config = protocol.Config{
		Cluster: "explore", ClusterID: cluster, Self: h.peer, Group: h.group, Interval: interval, Rounds: w.rounds,
		FoundWait: foundWait, DaemonGrace: forever, Founders: w.founders, Record: h.record, VirtualHosts: w.offers,
	}
	if w.ledger.localDisks {
		c.VirtualLocalDisks, c.VirtualGrace = true, forever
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
	h.daemon, h.daemonOwner = control.NewHost(c), w
	h.user.AbandonCommand()
	h.updatePending(true)
	h.sent, h.wakes = 0, rules.Wakes{}
	w.step(h, protocol.HostInput{})
}

// kernelEpoch returns the highest epoch that the host's kernel knows. A new daemon inherits only that, so it forgets an
// epoch that arrived by message ahead of the heartbeats.
func (h *host) kernelEpoch() uint64 {
	return max(h.reg(0).Epoch, h.reg(rules.LeaderAt(h.top)).Committed.Seq, h.reg(rules.SeatAt(h.top)).Committed.Seq)
}

// step runs one step of a daemon and executes its output immediately.
func (w *World) step(h *host, in protocol.HostInput) {
	if h.daemonOwner != w {
		h.daemon, h.daemonOwner = w.daemons.Copy(h.daemon), w
	}
	var regs [rules.Places]rules.Register
	var tallies [rules.Levels]*rules.Tally
	for p := range h.numRegisters() {
		r := h.reg(p)
		r.DaemonAt, r.Health = h.clock, rules.DaemonHealth(h.daemon.Health(), 0)
		regs[p] = *r
	}
	for level := range h.levels {
		tallies[level] = h.tally(uint8(level), &w.scratch.tallies[0][level])
	}
	in.Registers, in.Tallies, in.Wakes, in.Sent = &regs, &tallies, h.wakes.Take(), h.sent
	out := h.daemon.Step(h.clock, in)
	_ = control.Carry(&out, world.Driver{Host: actor{w, h}}) // world.Driver never fails.
}

func (a actor) Write(r *record.InstanceRecord) { a.record = *r }

// ProbeTCP records a TCP probe for a stall walk to answer. In other walks and in searches no host answers.
func (a actor) ProbeTCP(rpc string) {
	if a.w.probes != nil {
		a.w.probes = append(a.w.probes, tcpProbe{a.id, hostIndex(rpc)})
	}
}

func (a actor) ObserveOutput(out *protocol.HostOutput) {
	w, h := a.w, a.host
	if out.Group != nil && w.top > 0 {
		w.observe(groupViewOf(h, out.Group))
	}
	if out.View != nil {
		w.install(h, out.View, out.Virtual)
	}
	for _, o := range out.Outcomes {
		w.reportOutcome(h, o)
	}
	for i := range out.Events {
		e := &out.Events[i]
		if w.trace != nil {
			w.tracef(h, "  %s level %d, %d to %d, joined %v, removed %v: %s", e.Kind, e.Level, e.From, e.To, e.Joined, e.Removed, e.Why)
		}
		if e.Kind == protocol.EventMismatch || e.Kind == protocol.EventBug {
			w.observe(violationOf(h, "G1", "n%d: %s", h.id, e.Why))
		}
	}
}

// maxLevels is the largest number of levels in a world.
const maxLevels = 2

// slotsKept is the number of slots per level that a host stores. At level 0 these are the first slots. At level 1 they
// are the slots of the first four groups and all seats.
const slotsKept = 12

// levelState is a host's compact kernel state for one level.
type levelState struct {
	regs    [2]rules.Register // regs is indexed by Place.Seat.
	asking  rules.Asking
	heard   [slotsKept]rules.Heard
	members [slotsKept]rules.Member
	routes  [slotsKept]int8 // routes holds the index of the host in each slot, or -1 if the slot is empty.
}

// slotAt returns the slot that is stored at index i of a levelState.
func slotAt(level uint8, i int) uint16 {
	if level > 0 && i >= 4 {
		return rules.FirstSeat + uint16(i-4)
	}
	return uint16(i)
}

// index returns the index at which a levelState stores a slot.
func index(slot uint16) int {
	if slot >= rules.FirstSeat {
		return int(slot-rules.FirstSeat) + 4
	}
	return int(slot)
}

// numRegisters returns the number of registers that a host can use.
func (s *shape) numRegisters() rules.Place        { return rules.SeatAt(s.top) + 1 }
func (h *host) reg(p rules.Place) *rules.Register { return &h.levels[p.Level()].regs[p.Seat()] }

// tally expands the host's compact state into t, which has the layout that daemons and kernels expect.
func (h *host) tally(level uint8, t *rules.Tally) *rules.Tally {
	kept := &h.levels[level]
	t.Asking = kept.asking
	for i := range h.usedSlots {
		s := slotAt(level, i)
		t.Heard[s], t.Members[s] = kept.heard[i], kept.members[i]
	}
	return t
}

// actor implements world.Host for one host of a world.
type actor struct {
	w *World
	*host
}

var _ world.Host = actor{}

func (a actor) Clock() rules.Time                 { return a.clock }
func (a actor) NewIncarnation(rules.Place) uint64 { return a.draw() }
func (a actor) Wake()                             {} // Daemons step only when the explorer schedules them.

// Kernel expands the host's compact state into the scratch kernel. Served stores the result.
func (a actor) Kernel(level uint8) *rules.Kernel {
	s := a.w.scratch
	for p := range a.numRegisters() {
		s.kernel.Registers[p] = a.reg(p)
	}
	s.kernel.Tallies[level] = a.tally(level, &s.tallies[1][level])
	s.before = a.levels[level].regs
	return &s.kernel
}

func (a actor) Served(level uint8, _ bool) {
	s := a.w.scratch
	a.store(level, &s.kernel)
	for p := rules.LeaderAt(level); p <= rules.SeatAt(level); p++ {
		if before := &s.before[p.Seat()]; a.reg(p).Incarnation == before.Incarnation { // Otherwise the register was vacated.
			a.w.checkRegister(a.host, p, before)
		}
	}
}

func (a actor) ObserveRequest(o *rules.Outgoing) {
	if o.Frame.Kind != rules.KindHeartbeat {
		a.sent = a.clock
	}
}

func (a actor) SendFrame(f rules.Frame, to rules.Bitmap) {
	for s := range to.All() {
		if at := a.levels[f.Level].routes[index(s)]; at >= 0 {
			f.To = f.For(s)
			a.w.send(a.host, int(at), f)
		}
	}
}

func (a actor) Heartbeat(level uint8) {
	if a.levels[level].asking.Heartbeating != 0 {
		world.Heartbeat(a, level, false) // Skip retries, which are equivalent to duplicates for agreement.
	}
}

func (a actor) KeepRosters(r protocol.PlaceRosters) {
	a.held[r.Place] = slices.Clone(r.Rosters)
	a.w.rosters[r.Rosters[0].Version()] = r.Rosters[0]
}

func (a actor) Route(level uint8, r *rules.Roster) {
	routes := &a.levels[level].routes
	for i := range routes {
		routes[i] = -1
	}
	for i := range r.Entries {
		routes[index(r.Entries[i].Slot)] = int8(hostIndex(r.Entries[i].Name))
	}
}

// store copies the state of a kernel back into the host's compact state.
func (h *host) store(level uint8, k *rules.Kernel) {
	kept, t := &h.levels[level], k.Tallies[level]
	kept.asking = t.Asking
	for i := range h.usedSlots {
		s := slotAt(level, i)
		kept.heard[i], kept.members[i] = t.Heard[s], t.Members[s]
	}
	why := k.Wakes.Take()
	h.wakes.Join(&why)
}

// packet is a frame or a message in transit. Clones of a world share it.
type packet struct {
	from, to int
	frame    *rules.Frame
	message  *protocol.Message
}

// Kind returns the kind of event that delivers the packet.
func (p packet) Kind() Kind {
	if p.frame != nil {
		return Deliver
	}
	return Read
}

// isMessage reports whether the packet is a message of the given kind.
func (p packet) isMessage(k protocol.MessageKind) bool {
	return p.message != nil && p.message.Kind == k
}

// Accepts reports whether the host can receive a packet. A frame needs a register that is in use, and a message needs a
// running daemon.
func (h *host) Accepts(p packet) bool {
	return p.frame != nil && h.up && h.reg(rules.PlaceOf(p.frame.Level, p.frame.To)).State != rules.RegisterVacant ||
		p.message != nil && h.daemon != nil
}

func (w *World) send(h *host, to int, f rules.Frame) {
	if h.cut || w.eager && f.Kind == rules.KindProbe {
		return
	}
	w.packets = append(w.packets, packet{from: h.id, to: to, frame: &f})
}

func (a actor) SendMessage(l *protocol.Envelope) {
	w, h, m := a.w, a.host, l.Message
	if err := m.Validate(); err != nil {
		w.observe(violationOf(h, "contract", "n%d sends an invalid message: %v", h.id, err))
	}
	if !h.cut {
		w.packets = append(w.packets, packet{from: h.id, to: hostIndex(l.To), message: &m})
	}
}

// receive processes a frame in the kernel of a host.
func (w *World) receive(h *host, x packet) {
	f, a := *x.frame, actor{w, h}
	_, o := a.Kernel(f.Level).Serve(h.clock, &f)
	a.Served(f.Level, false)
	w.checkReply(h, &f, o.Reason)
	if o.Reply {
		w.send(h, x.from, f)
	}
}

// due reports whether the daemon has a reason to step. An expired deadline counts only in clusters with several groups,
// where other levels continue meanwhile. In a single group, the events Tick and Sleep cover deadlines.
func (h *host) due() bool {
	return h.daemon != nil && (h.wakes.Any() || h.top > 0 && !h.clock.Before(h.daemon.Deadline()))
}

// nextHeartbeat returns the time at which the host's next heartbeat is due.
func (h *host) nextHeartbeat() rules.Time {
	at := rules.MaxTime
	for level := range h.levels {
		at = min(at, h.levels[level].asking.Due())
	}
	return at
}
