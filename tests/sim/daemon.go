package sim

import (
	"encoding/json"
	"errors"
	"slices"
	"time"

	"rollcall/control"
	"rollcall/tests/world"
	"rollcall/view"
)

type daemonState uint8

const (
	daemonDead daemonState = iota
	daemonRunning
	daemonStopped // SIGSTOP
)

var daemonStateNames = [...]string{"dead", "running", "stopped"}

// daemon is the daemon on a host.
type daemon struct {
	*control.Host
	state   daemonState
	life    uint32             // counts daemons over all boots
	view    *view.ClusterView  // last installed
	stall   time.Duration      // starved until then
	token   uint32             // of the turn that is due
	due     time.Duration      // when; never: no turn is in the queue
	poked   bool               // a turn is wanted though nothing happened
	wakes   control.Wakes      // since the last step
	inbox   []*control.Message //
	order   control.Order      //
	out     control.HostOutput // what of it is not carried out
	part    part               // of out, the last that it began to carry out
	busy    bool               // out is not carried out whole
	waits   bool               // … since it was interrupted, or waits for its disk
	spun    int                // steps within the interval that began at spinAt
	spinAt  time.Duration
	decree  uint32       // Input.Abandon
	sent    control.Time // Input.Sent
	orders  []control.VirtualOrder
	answers []string // to knocks
	steps   int

	lacks uint16 // bits of health: it is of an earlier version

	writing *control.InstanceRecord // on its way to the disk
	next    *control.InstanceRecord // the newest of those that wait for it
}

// startDaemon starts the daemon; the register it finds is the one the last left.
func (h *host) startDaemon() {
	if !h.up || h.daemon.state != daemonDead {
		return
	}
	h.leaves = false // the order died with the daemon that had it
	life := h.daemon.life + 1
	h.daemon = daemon{state: daemonRunning, life: life, token: h.daemon.token, due: world.Never, poked: true}
	h.w.tell(h.id, "start", "%s", h.describe())
	h.daemon.Host = control.NewHost(h.config())
	h.kernel.Wakes = control.Wakes{}
	h.stamp(life)
	h.plan()
	h.pace()
}

// config is what the daemon is started with.
func (h *host) config() control.HostConfig {
	w := h.w
	c := control.Config{
		Cluster: "sim", ClusterID: 0x73696d, Self: h.peer, Group: h.group, Prefer: w.Prefer, Avoid: w.Avoid,
		Interval: w.Interval, Rounds: w.Rounds, JoinWindow: w.JoinWindow, FoundWait: w.FoundWait, AskMost: w.AskMost,
		AgentGrace: w.AgentGrace, Quarantine: w.Quarantine, RemoveStale: w.OnStale, WriteBehind: w.Disk > 0, VirtualHosts: w.offers(),
		VirtualLocalDisks: w.LocalDisks, VirtualGrace: w.Grace,
	}
	for i, h := range w.hosts {
		if i == 0 || h.group != w.hosts[i-1].group {
			c.Inventory = append(c.Inventory, nil)
		}
		group := &c.Inventory[len(c.Inventory)-1]
		*group = append(*group, h.name)
	}
	if w.Relays {
		own := slices.IndexFunc(c.Inventory, func(names []string) bool { return slices.Contains(names, h.name) })
		c.Allowed, c.RelayAbove = c.Inventory[own], 1
	}
	for _, h := range w.ranked[:w.Founders] {
		c.Founders = append(c.Founders, h.name)
	}
	for _, h := range w.ranked[:w.Contacts] {
		c.Contacts = append(c.Contacts, h.peer.RPC)
	}
	if h.disk != nil {
		if err := json.Unmarshal(h.disk, &c.Record); err != nil {
			w.fail("contract", "%s cannot read its record: %v", h.name, err)
		}
	}
	return control.HostConfig{Config: c, Top: w.Top, Held: h.held}
}

// killDaemon ends the daemon between two instructions; the register serves on.
func (h *host) killDaemon() {
	if h.daemon.state == daemonDead {
		return
	}
	h.w.tell(h.id, "kill", "")
	h.daemon = daemon{life: h.daemon.life, token: h.daemon.token + 1, due: world.Never}
}

// stopDaemon is SIGSTOP.
func (h *host) stopDaemon() {
	if h.daemon.state == daemonRunning {
		h.w.tell(h.id, "stop", "")
		h.daemon.state = daemonStopped
	}
}

// contDaemon is SIGCONT.
func (h *host) contDaemon() {
	if h.daemon.state == daemonStopped {
		h.w.tell(h.id, "cont", "")
		h.daemon.state = daemonRunning
		h.stamp(h.daemon.life)
		h.plan()
		h.pace()
	}
}

// starve keeps the CPU from the daemon for d.
func (h *host) starve(d time.Duration) {
	if h.daemon.state == daemonRunning {
		h.w.tell(h.id, "stall", "%v", d)
		h.daemon.stall = max(h.daemon.stall, h.w.Now+d)
	}
}

// command gives the daemon an operator's order.
func (h *host) command(o control.Order, abandon uint32) {
	if h.daemon.state == daemonDead {
		return
	}
	h.w.tell(h.id, "order", "%d", o)
	switch o {
	case control.OrderLeave:
		h.leaves, h.farewell = true, true
	case control.OrderJoin:
		h.leaves = false
	}
	h.daemon.order, h.daemon.decree, h.daemon.poked = o, abandon, true
	h.plan()
}

// stamp is the daemon's sign of life, whatever else it does.
func (h *host) stamp(life uint32) {
	a := &h.daemon
	if !h.up || a.life != life || a.state != daemonRunning {
		return
	}
	if a.stall <= h.w.Now {
		h.signs()
	}
	h.later(h.w.Now+control.Nap(h.w.AgentGrace), eventStamp, life)
}

func (h *host) signs() {
	health := h.daemon.Health() &^ h.daemon.lacks
	h.kernel.Stamp(h.Clock(), control.DaemonHealth(health, control.Nap(h.w.AgentGrace)))
}

func (h *host) Wake() {
	if why := h.kernel.Wakes.Take(); why.Any() && h.daemon.state != daemonDead {
		h.daemon.wakes.Join(&why)
		h.plan()
	}
}

// plan puts the daemon's next turn into the queue.
func (h *host) plan() {
	a := &h.daemon
	if !h.up || a.state != daemonRunning || a.busy {
		return
	}
	at := world.Never
	if a.wakes.Any() || len(a.inbox) > 0 || len(a.orders) > 0 || len(a.answers) > 0 || a.poked {
		at = h.w.Now
	} else if d := a.Deadline(); d != control.MaxTime {
		at = max(h.clock.When(d), h.w.Now)
	}
	if at == world.Never {
		a.token++
		a.due = world.Never
		return
	}
	at = max(at, a.stall)
	if a.due != world.Never && a.due <= at+h.w.Nap && a.due >= at && a.due > h.w.Now {
		return
	}
	at += h.w.upto(h.w.Nap)
	a.token++
	a.due = at
	h.later(at, eventStep, a.token)
}

// turn is the daemon's: it steps, unless something came between.
func (h *host) turn(token uint32) {
	a := &h.daemon
	if !h.up || a.state != daemonRunning || a.busy || token != a.token {
		return
	}
	a.due = world.Never
	if a.stall > h.w.Now {
		h.plan()
		return
	}
	if h.w.Now-a.spinAt > h.w.Interval {
		a.spinAt, a.spun = h.w.Now, 0
	}
	if a.spun++; a.spun > 1000+100*len(h.w.hosts) {
		h.w.fail("contract", "%s stepped %d times within an interval", h.name, a.spun)
		return
	}
	h.step()
}

func (h *host) step() {
	a := &h.daemon
	now := h.Clock()
	h.signs()
	h.snapshot()
	in := control.HostInput{
		Registers: &h.w.seen.registers, Tallies: &h.w.seen.tallies,
		Wakes: a.wakes.Take(), Sent: a.sent, Unsaved: a.writing != nil, Order: a.order, Abandon: a.decree, Answered: a.answers,
	}
	if len(a.inbox) > 0 {
		in.Message = a.inbox[0]
		a.inbox = a.inbox[1:]
	}
	if len(a.orders) > 0 {
		in.Virtual = &a.orders[0]
		a.orders = a.orders[1:]
	}
	a.order, a.decree, a.answers, a.poked = control.OrderNone, 0, nil, false
	h.w.Steps++
	a.steps++
	out := a.Step(now, in)
	if h.w.lie != nil {
		h.w.lie(h, &in, &out)
	}
	if h.w.seen.registers[0] != *h.reg {
		h.w.fail("contract", "%s: Step wrote to the register it was shown", h.name)
	}
	a.out, a.part, a.busy = out, partRecord, true
	h.carry()
}

// snapshot is what a daemon sees of a kernel. All steps share it.
type snapshot struct {
	registers [control.Places]control.Register
	tallies   [control.Levels]*control.Tally
	members   [control.Levels]control.Bitmap // of the tallies, that are not empty
}

// registers copies them, as a plane does.
func (h *host) registers() *[control.Places]control.Register {
	for p := range h.w.places() {
		h.w.seen.registers[p] = *h.kernel.Registers[p]
	}
	return &h.w.seen.registers
}

// snapshot copies the registers, what was asked, and of the members the slots that the daemon wants to see,
// as a plane does; what it did not ask for it finds empty.
func (h *host) snapshot() {
	h.registers()
	seen := &h.w.seen
	for level := range h.w.Top + 1 {
		t, from, of := seen.tallies[level], h.kernel.Tallies[level], h.daemon.Watch(level)
		t.Asking, t.Heard = from.Asking, from.Heard
		old := seen.members[level].Minus(of)
		for s := old.First(); s < control.Slots; s = old.Next(s + 1) {
			t.Members[s] = control.Member{}
		}
		for s := of.First(); s < control.Slots; s = of.Next(s + 1) {
			t.Members[s] = from.Members[s]
		}
		seen.members[level] = of
	}
}

// part is one of those of an output before which a daemon may be interrupted for long, stopped, or killed.
type part uint8

const (
	partRecord part = iota // before which it is not
	partRosters
	partCommands
	partFrames
	partMessages
	partView
)

var errInterrupted = errors.New("interrupted")

// carry carries out what is left of the output.
func (h *host) carry() {
	a := &h.daemon
	if control.Carry(&a.out, driver{world.Driver{Host: h}, h}) != nil {
		a.waits = true
		return
	}
	a.busy = false
	a.out = control.HostOutput{}
	h.plan()
	h.pace()
}

// begins has the daemon be interrupted before a part of its output, or not.
func (h *host) begins(p part) error {
	a := &h.daemon
	if h.w.failure != nil {
		return errInterrupted
	}
	if a.part == p {
		return nil
	}
	a.part = p
	if !h.w.chance(h.w.Preempt) {
		return nil
	}
	h.later(h.w.Now+h.w.upto(h.w.PreemptMax), eventCarry, a.life)
	h.w.tell(h.id, "preempt", "before part %d", p)
	return errInterrupted
}

// resume goes on after an interruption, when the daemon may.
func (h *host) resume(life uint32) {
	a := &h.daemon
	if !h.up || a.life != life || !a.busy || !a.waits {
		return
	}
	if a.state == daemonStopped || a.stall > h.w.Now {
		h.later(max(a.stall, h.w.Now+h.w.Interval), eventCarry, life)
		return
	}
	a.waits = false
	h.carry()
}

// driver is interrupted now and then.
type driver struct {
	world.Driver
	h *host
}

// Written implements control.Driver.
func (d driver) Written() error {
	if d.h.daemon.writing == nil {
		return nil
	}
	d.h.daemon.part = partRosters
	return errInterrupted
}

// Hold implements control.Driver.
func (d driver) Hold(held control.PlaceRosters) error {
	if err := d.h.begins(partRosters); err != nil {
		return err
	}
	return d.Driver.Hold(held)
}

// Command implements control.Driver.
func (d driver) Command(c control.Command) error {
	if err := d.h.begins(partCommands); err != nil {
		return err
	}
	d.h.order(c)
	return nil
}

// Send implements control.Driver.
func (d driver) Send(asks []control.Outgoing) error {
	if err := d.h.begins(partFrames); err != nil {
		return err
	}
	return d.Driver.Send(asks)
}

// Message implements control.Driver.
func (d driver) Message(m control.Envelope) error {
	if err := d.h.begins(partMessages); err != nil {
		return err
	}
	return d.Driver.Message(m)
}

// Publish implements control.Driver.
func (d driver) Publish(out *control.HostOutput) error {
	if out.Group != nil || out.View != nil {
		if err := d.h.begins(partView); err != nil {
			return err
		}
	}
	return d.Driver.Publish(out)
}

// order gives the kernel a command.
func (h *host) order(c control.Command) {
	h.w.command = c
	_ = world.Driver{Host: h}.Command(c) // which does not fail
	h.pace()
}

func (h *host) Write(r *control.InstanceRecord) { h.save(r) }

func (h *host) KeepRosters(held control.PlaceRosters) {
	newest := held.Rosters[0]
	if err := newest.Validate(); err != nil {
		h.w.fail("contract", "%s gives a bad roster: %v", h.name, err)
	}
	h.w.tell(h.id, "roster", "%s", describeRoster(newest))
	h.held[held.Place] = held.Rosters
	for _, r := range held.Rosters {
		h.w.ledger.name(r)
	}
}

// Show has the checkers see what a daemon publishes.
func (h *host) ObserveOutput(out *control.HostOutput) {
	if out.Group != nil {
		h.w.ledger.installed(h, out.Group)
	}
	if out.View != nil {
		before := h.daemon.view
		h.daemon.view = out.View
		h.w.ledger.shown(h, before, out.View)
		h.w.reach.published(h.w, out.View)
	}
	if out.Virtual != nil {
		h.w.ledger.placed(h, out.View, out.Virtual)
	}
	for i := range out.Events {
		if h.w.trace != nil {
			h.w.tell(h.id, "event", "%s", describeEvent(&out.Events[i]))
		}
		h.w.ledger.happened(h, &out.Events[i])
	}
	for _, o := range out.Outcomes {
		h.w.machines.Ordered(h.machines, o)
	}
}

// save has a founder's record written, which takes Options.Disk. What is on its way is lost with the daemon.
func (h *host) save(r *control.InstanceRecord) {
	a := &h.daemon
	switch {
	case h.w.Disk == 0:
		h.write(r)
	case a.writing != nil:
		a.next = r
	default:
		a.writing = r
		h.later(h.w.Now+h.w.Disk, eventSaved, a.life)
	}
}

// saved is when a record is on disk: the daemon hears of it, and goes on if it waits for that.
func (h *host) saved(life uint32) {
	a := &h.daemon
	if !h.up || a.life != life || a.state == daemonDead {
		return
	}
	h.write(a.writing)
	next := a.next
	a.writing, a.next = nil, nil
	if next != nil {
		h.save(next)
		return
	}
	a.poked = true
	if a.busy && a.out.RecordFirst {
		h.resume(life)
		return
	}
	h.plan()
}

// record is what a founder has on disk.
func (h *host) record() (r control.InstanceRecord) {
	if h.disk != nil {
		_ = json.Unmarshal(h.disk, &r) // written by write
	}
	return r
}

// write replaces the record on disk.
func (h *host) write(r *control.InstanceRecord) {
	was := h.record()
	h.recorded(&was, r)
	h.disk, _ = json.Marshal(r) // a struct of plain fields
	h.w.tell(h.id, "record", "%s", h.disk)
}
