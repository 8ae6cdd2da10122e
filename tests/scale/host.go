package scale

import (
	"cmp"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"rollcall/control"
	"rollcall/tests/world"
	"rollcall/view"
)

// host is one machine: what its kernel holds, and a control.Host.
type host struct {
	w     *World
	id    int
	group *group
	peer  control.Peer

	up              bool
	out             bool // it is not expected to be in views
	struck          bool // by the fault that is measured
	lossIn, lossOut float32
	boots           int
	draws           uint64
	reg             control.Register                  // of place 0
	above           *[control.Places]control.Register // of the others; nil: all are vacant
	lead            *leading                          // nil: it asks nothing
	rosters         [control.Levels]*control.Roster   // that name the slots of a level
	record          *control.InstanceRecord           // on its disk
	watching        [control.Places]uint32            // tokens of the timers that tell of silence; 0: none runs

	released   bool // whether it follows the join and RPC rules of release 06af87a
	firewalled bool // whether it drops incoming TCP connections

	daemon   *control.Host                     // nil while the host is off
	rpc      *endpoint                         // likewise
	held     [control.Places][]*control.Roster // for the next daemon of this boot
	stepping uint32                            // token of the step that is scheduled
	stepAt   time.Duration                     // when; 0: none is
	stepped  time.Duration                     // when the last one was
	wakes    control.Wakes
	inbox    []delivery
	answers  []string // to knocks
	readmits []string // the operator's orders: who may come back
	sent     control.Time
	view     *view.ClusterView
	load     load

	ordered *control.VirtualOrder // about virtual clusters, at this host
	placed  bool                  // the last table that it shows has a living host for each machine
}

// leading is what a host holds that asks a group: who answers, and where the slots are.
type leading struct {
	tallies [control.Levels]*control.Tally
	routes  world.Routes[host]
	pacing  [control.Levels]uint32
}

func (h *host) init(w *World, g *group, id int) {
	h.w, h.group, h.id = w, g, id
	h.peer = control.Peer{Name: fmt.Sprintf("n%07d", id)}
	at := netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, byte(id >> 16), byte(id >> 8), byte(id)}), 7746)
	h.peer.RPC, h.peer.Rails = at.String(), []control.Endpoint{{UDP: at}}
	w.byAddress[h.peer.RPC] = h
}

// named returns the host with that name, or nil.
func (w *World) named(name string) *host {
	id, err := strconv.Atoi(strings.TrimPrefix(name, "n"))
	if err != nil || id >= len(w.hosts) {
		return nil
	}
	return &w.hosts[id]
}

// resolve returns the host at an RPC address, or nil if the address has a name that does not resolve.
func (w *World) resolve(address string) *host {
	if h := w.byAddress[address]; h != nil || w.NoNames {
		return h
	}
	name, _, _ := strings.Cut(address, ":")
	return w.named(name)
}

// Clock is alike for all, so that nothing has to be computed for each frame.
func (h *host) Clock() control.Time                { return control.Time(h.w.Now) + 3600*second }
func (h *host) until(t control.Time) time.Duration { return t.Since(h.Clock()) }

func (h *host) NewIncarnation(control.Place) uint64 {
	h.draws++
	return uint64(h.id+1)<<24 | 1<<23 | h.draws<<1 | 1
}

// at is the register of a place.
func (h *host) at(p control.Place) *control.Register {
	if p == 0 {
		return &h.reg
	}
	if h.above == nil {
		h.w.regs[p] = h.vacant(p)
		return &h.w.regs[p]
	}
	return &h.above[p]
}

// vacant is a register that was never used since the host was booted.
func (h *host) vacant(p control.Place) control.Register {
	return control.Register{Incarnation: uint64(h.id+1)<<24 | uint64(h.boots)<<8 | uint64(p)<<1 | 1}
}

// own gives the host registers of its own above level 0.
func (h *host) own() {
	if h.above == nil {
		h.above = new([control.Places]control.Register)
		for p := range h.above {
			h.above[p] = h.vacant(control.Place(p))
		}
	}
}

// registers are copies of all of them.
func (h *host) registers() *[control.Places]control.Register {
	if h.above != nil {
		r := &h.w.regs
		*r = *h.above
		r[0] = h.reg
		return r
	}
	r := &h.w.plain
	for p := range r {
		r[p].Incarnation = h.vacant(control.Place(p)).Incarnation
	}
	r[0] = h.reg
	return r
}

func (h *host) boot() {
	if h.up {
		return
	}
	h.happens()
	h.up = true
	h.boots++
	h.reg = control.Register{Incarnation: h.NewIncarnation(0)}
	h.w.watch.up(h)
	h.start()
	h.poke()
}

// A daemon at rest, with the default agent_grace.
const agentGrace = 30 * time.Second

var (
	nap    = control.Nap(agentGrace)
	asleep = control.DaemonHealth(control.HealthVirtual|control.HealthGroupVirtual|control.HealthDisks|control.HealthGroupDisks, nap)
)

// start starts the daemon with the configuration that all hosts share.
func (h *host) start() {
	w := h.w
	c := control.HostConfig{Top: w.Top(), Held: h.held}
	c.Config = control.Config{
		Cluster: cluster, ClusterID: clusterID, Self: h.peer, Group: h.group.number, Interval: w.Interval, Rounds: rounds,
		JoinWindow: 250 * time.Millisecond, FoundWait: 10 * time.Second, AgentGrace: agentGrace,
		Quarantine: quarantine, Founders: w.founders, Contacts: w.contacts, Contents: w.contents,
		Allowed: h.group.names, Inventory: w.inventory, VirtualHosts: w.machines.offers,
	}
	if h.record != nil {
		c.Record = *h.record
	}
	if h.released {
		c.RelayAbove = math.MaxInt
	}
	h.daemon, h.rpc = control.NewHost(c), &endpoint{host: h, outboxes: map[string]*outbox{}}
}

// restart replaces the daemon, as an upgrade does. The registers stay, and the new daemon lacks the view.
func (h *host) restart() {
	h.happens()
	h.w.watch.drop(h)
	h.w.watch.changed()
	h.dropInbox()
	h.view = nil
	h.start()
	h.poke()
}

func (h *host) crash() {
	if !h.up {
		return
	}
	h.happens()
	h.w.watch.down(h)
	h.dropInbox()
	h.held = [control.Places][]*control.Roster{}
	h.up, h.daemon, h.view, h.above, h.rpc = false, nil, nil, nil, nil
	h.reg = control.Register{}
	h.stepping++
	h.stepAt = 0
	h.wakes, h.readmits, h.sent = control.Wakes{}, nil, 0
	h.rosters = [control.Levels]*control.Roster{}
	for level := range control.Levels {
		h.asksNoMore(uint8(level))
	}
	h.lead = nil
	for p := range h.watching {
		h.watching[p] = 0
	}
}

// poke has the daemon look soon.
func (h *host) poke() { h.schedule(wakeTakes) }

func (h *host) schedule(d time.Duration) {
	at := h.w.Now + d
	if !h.up || h.stepAt != 0 && h.stepAt <= at {
		return
	}
	h.stepping++
	h.stepAt = at
	h.later(d, eventStep, 0, h.stepping)
}

// wake has the daemon look.
func (h *host) wake(why *control.Wakes) {
	if why.Any() && h.up {
		h.wakes.Join(why)
		h.poke()
	}
}

// step is the driver's contract of control.Host.
func (h *host) step() {
	w, now := h.w, h.Clock()
	h.group.settle(h)
	h.stepAt, h.stepped = 0, w.Now
	h.reg.AgentAt, h.reg.Health = now, asleep
	if h.above != nil {
		for p := range h.above {
			h.above[p].AgentAt, h.above[p].Health = now, asleep
		}
	}
	tallies := [control.Levels]*control.Tally{&w.blank, &w.blank, &w.blank, &w.blank}
	if h.lead != nil {
		for level, t := range h.lead.tallies {
			if t != nil {
				tallies[level] = t
			}
		}
	}
	in := control.HostInput{Registers: h.registers(), Tallies: &tallies, Wakes: h.wakes.Take(), Sent: h.sent, Answered: h.answers}
	h.answers = nil
	if len(h.inbox) > 0 {
		in.Message, h.rpc.answering = h.inbox[0].m, h.inbox[0].call
		if h.inbox = h.inbox[1:]; len(h.inbox) == 0 {
			h.inbox = nil
		}
	}
	if len(h.readmits) > 0 {
		in.Order, in.Name = control.OrderReadmit, h.readmits[0]
		h.readmits = h.readmits[1:]
	}
	in.Virtual, h.ordered = h.ordered, nil
	w.meter.steps++
	out := h.daemon.Step(now, in)
	for i := range out.Events {
		h.happened(&out.Events[i])
	}
	w.machines.told(h, &out)
	_ = control.Carry(&out, driver{world.Driver{Host: h}, h}) // nothing fails here
	if c := h.rpc.answering; c != nil {
		h.rpc.answering = nil
		c.respond()
	}
	for level := range uint8(control.Levels) {
		if h.lead != nil && h.lead.tallies[level] != nil && h.daemon.Watch(level).Empty() {
			h.asksNoMore(level)
		}
	}
	switch deadline := h.daemon.Deadline(); {
	case len(h.inbox)+len(h.readmits) > 0 || h.wakes.Any():
		h.poke()
	case h.group.idle && h.above == nil && h.reg.State == control.RegisterMember && now.Since(h.reg.BeatAt) <= 2*w.Interval && !deadline.Before(now.Add(time.Second)):
		// its housekeeping finds nothing to do
	default:
		h.schedule(max(h.until(deadline), w.Interval/1000))
	}
}

// driver also keeps the model: whose daemon orders anything takes part.
type driver struct {
	world.Driver
	h *host
}

// Command implements control.Driver.
func (d driver) Command(c control.Command) error {
	if c.Place() == 0 {
		d.h.happens()
	} else {
		d.h.own()
	}
	if c.Kind == control.CommandAsk || c.Kind == control.CommandBeat {
		d.h.asks(c.Level)
	}
	return d.Driver.Command(c)
}

// happens ends the rest of the host's group.
func (h *host) happens() {
	h.group.wake()
	h.group.news()
}

var _ world.Host = (*host)(nil)

// Kernel gives one that serves until the next is asked for.
func (h *host) Kernel(level uint8) *control.Kernel {
	k := &h.w.served
	*k = control.Kernel{Registers: [control.Places]*control.Register{&h.reg}}
	if h.above != nil {
		for p := 1; p < control.Places; p++ {
			k.Registers[p] = &h.above[p]
		}
	}
	if h.lead != nil {
		k.Tallies = h.lead.tallies
	}
	h.w.was = h.beaten(level)
	if level == 1 {
		h.w.epoch = h.at(control.LeaderAt(1)).Epoch
	}
	return k
}

// Served follows registers, and what the leader of a group below hears of epochs.
func (h *host) Served(level uint8, commanded bool) {
	if !commanded && level == 1 && h.at(control.LeaderAt(1)).Epoch != h.w.epoch {
		h.group.hears(h, h.w.epoch)
	}
	h.took(level, h.w.was)
}

func (h *host) Wake() {
	why := h.w.served.Wakes.Take()
	h.wake(&why)
}

// Asks has all hear a beat by the network, the host's own register in the group too: the model of idle groups counts on
// it that no two levels hear anything in the same instant.
func (h *host) ObserveRequest(o *control.Outgoing) {
	if o.Frame.Kind == control.KindBeat {
		h.w.hear, o.To = o.To, control.Bitmap{}
		return
	}
	if h.sent = o.Frame.Sent; o.Place.Level() == 0 {
		h.happens()
	}
	h.asks(o.Place.Level())
}

func (h *host) Write(r *control.InstanceRecord) { h.record = r }

func (h *host) KeepRosters(r control.PlaceRosters) {
	h.held[r.Place] = slices.Clone(r.Rosters)
	if r.Place.Votes() {
		h.rosters[r.Place.Level()] = r.Rosters[0]
	}
}

func (h *host) Route(level uint8, r *control.Roster) {
	if h.lead != nil && h.lead.tallies[level] != nil {
		h.lead.routes.Name(level, r, func(e *control.Entry) *host { return h.w.named(e.Name) })
	}
}

func (h *host) ObserveOutput(out *control.HostOutput) {
	if out.Group != nil || out.View != nil && h.above != nil {
		h.rpc.keepConnections()
	}
	if v := out.View; v != nil && (h.view == nil || h.view.Top != v.Top || h.view.Leader != v.Leader) {
		h.w.watch.installed(h, out.View)
		h.view = out.View
	}
}

// asks is the tally of a level, which is made where the host asks nothing there yet.
func (h *host) asks(level uint8) *control.Tally {
	if h.lead == nil {
		h.lead = new(leading)
	}
	if h.lead.tallies[level] == nil {
		h.lead.tallies[level] = h.w.tally()
		r := cmp.Or(h.rosters[level], new(control.Roster))
		h.Kernel(level).Name(level, r)
		h.Route(level, r)
	}
	return h.lead.tallies[level]
}

func (h *host) asksNoMore(level uint8) {
	if h.lead == nil || h.lead.tallies[level] == nil {
		return
	}
	h.w.tallies = append(h.w.tallies, h.lead.tallies[level])
	h.lead.tallies[level], h.lead.routes[level] = nil, nil
	h.lead.pacing[level]++
}

// silent wakes the daemon when its leader was silent, or looks again when it may be.
func (h *host) silent(p control.Place, token uint32) {
	if !h.up || h.watching[p] != token {
		return
	}
	h.watching[p] = 0
	if p == 0 && h.group.idle {
		return // the group watches again when it wakes
	}
	r := h.at(p)
	if r.State == control.RegisterVacant || r.BeatAt == 0 {
		return
	}
	if left := h.until(r.BeatAt.Add(r.SilentAfter())); left > 0 {
		h.watchLeader(p, left)
		return
	}
	var why control.Wakes
	why[p] = control.WakeSilent
	h.wake(&why)
}

// watchLeader has the register's silence looked for.
func (h *host) watchLeader(p control.Place, d time.Duration) {
	if h.watching[p] == 0 {
		h.w.watches++
		h.watching[p] = h.w.watches
		h.later(d, eventSilent, p, h.watching[p])
	}
}
