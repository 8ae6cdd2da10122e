package sim

import (
	"net/netip"
	"time"

	"rollcall/control"
	"rollcall/tests/world"
	"rollcall/tests/world/vms"
)

// host is one machine. What is in it but the disk and the name ends with its power.
type host struct {
	w     *World
	id    int
	rank  int    // the lowest are founders, and those that everybody is told of
	group uint16 // at level 0
	name  string
	peer  control.Peer
	clock world.Clock
	disk  []byte // what a founder wrote down

	up      bool
	boot    uint32 // counts power-ups
	kernel  *control.Kernel
	reg     *control.Register                 // of place 0
	tally   *control.Tally                    // of level 0
	held    [control.Places][]*control.Roster // kept beside the registers, so that a new daemon finds them
	watched bool                              // a silence event is in the queue
	pacing  uint32                            // token of the beat that is in the queue
	routes  world.Routes[host]
	daemon  daemon

	takes []bool // by the number of the key that signs a frame; nil: nobody looks at keys

	pause       pause
	unheard     bool // its messages are lost
	cannotProbe bool // its TCP probes do not leave

	machines *vms.Host // what it runs, whatever becomes of its daemon

	led      record // of the rounds by which this host led its group, for the checkers
	lease    leaseTruth
	life     uint32 // number of this boot, in its incarnations
	newest   uint64 // incarnation that was drawn last for place 0, be the host off since
	leaves   bool   // its daemon was told to leave the cluster
	farewell bool   // some daemon of this incarnation was
}

func newHost(w *World, id int) *host {
	h := &host{w: w, id: id, kernel: control.NewKernel(int(w.Top) + 1)}
	h.rank, h.group, h.name = w.identify(id)
	h.reg, h.tally = h.kernel.Registers[0], h.kernel.Tallies[0]
	h.peer = control.Peer{Name: h.name, RPC: h.name + ":7746"}
	for rail := range byte(w.Rails) {
		h.peer.Rails = append(h.peer.Rails, control.Endpoint{
			UDP: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, rail, byte(id >> 8), byte(id)}), 7746),
			MAC: [6]byte{2, 0, 0, rail, byte(id >> 8), byte(id)},
		})
	}
	h.clock = world.Clock{Offset: uint64(w.rng.Int64N(int64(time.Hour))) + 1, Rate: world.ExactRate, Stops: world.Never}
	if w.Drift > 0 {
		h.clock.Rate = world.ExactRate - w.Drift + w.rng.Uint64N(2*w.Drift+1)
	}
	return h
}

// named is the host of that name, or nil.
func (w *World) named(name string) *host {
	for _, h := range w.hosts {
		if h.name == name {
			return h
		}
	}
	return nil
}

// hostOf is the host of a daemon's address, or nil.
func (w *World) hostOf(rpc string) *host {
	for _, h := range w.hosts {
		if h.peer.RPC == rpc {
			return h
		}
	}
	return nil
}
func (h *host) Clock() control.Time { return h.clock.At(h.w.Now) }

// later has something happen on the host.
func (h *host) later(at time.Duration, what uint8, arg uint32) {
	h.w.Push(world.Event{At: at, Kind: what, Host: uint32(h.id), Arg: arg})
}

// places are those that a host of this cluster may have.
func (w *World) places() control.Place { return control.SeatAt(w.Top) + 1 }

// powerOn boots the host: new registers with new incarnations, the old disk, a daemon.
func (h *host) powerOn() {
	if h.up {
		return
	}
	h.up = true
	h.boot++
	h.farewell = false
	h.life = h.w.rng.Uint32()
	h.kernel.Reset()
	for p := range h.w.places() {
		h.kernel.Registers[p].Incarnation = h.NewIncarnation(p)
	}
	h.watched, h.held, h.routes = false, [control.Places][]*control.Roster{}, world.Routes[host]{}
	h.led, h.lease, h.pause, h.clock.Stops = record{}, leaseTruth{}, pause{}, world.Never
	h.machines.Ends()
	h.w.tell(h.id, "boot", "incarnation %x", h.reg.Incarnation)
	h.startDaemon()
}

func (h *host) NewIncarnation(p control.Place) uint64 {
	drawn := control.IncarnationOf(h.life, h.w.rng.Uint32())
	h.w.command.Incarnation = drawn
	if p == 0 {
		h.newest = drawn
	}
	return drawn
}

// powerOff ends everything on the host but its disk.
func (h *host) powerOff() {
	if !h.up {
		return
	}
	h.w.tell(h.id, "crash", "%s", h.describe())
	h.killDaemon()
	h.up = false
	for p := range h.w.places() {
		*h.kernel.Registers[p] = control.Register{}
	}
	h.lease = leaseTruth{}
}

// receive is the kernel's part in a frame: it happens at once, whatever the daemon does.
func (h *host) receive(fl *flight) {
	if !h.up {
		return
	}
	if h.pause.on {
		h.standIn(fl)
		return
	}
	f := &fl.frame
	if h.takes != nil && !h.takes[f.Key] {
		h.w.frame(h, fl, control.ReasonUnknownKey)
		return
	}
	if ask := f.Kind == control.KindBeat || f.Kind == control.KindPrepare || f.Kind == control.KindProbe || f.Kind == control.KindHandOver; ask && h.w.tamper != nil {
		h.w.tamper(h, f)
	}
	now, level, from, round := h.Clock(), f.Level, f.From, f.Round
	p, o := h.Kernel(level).Serve(now, f)
	if h.w.counted != nil && o.Reason == control.ReasonEchoTaken {
		h.w.counted(h, p)
	}
	if level == 0 {
		h.led.heard(o.Reason, from, round, now)
	}
	h.w.frame(h, fl, o.Reason)
	h.Served(level, false)
	if to := h.routes.To(level, f.To); o.PassOn && to != nil {
		h.w.net.carry(h, to, *f)
	}
	if o.Reply {
		h.w.net.carry(h, fl.from, *f)
	}
	h.Wake()
}

// watch arms the silence watch when a beat was taken and no watch runs: once per silence,
// not per beat.
func (h *host) watch() {
	if at := h.kernel.SilentAt(); !h.watched && at != control.MaxTime {
		h.watched = true
		h.later(h.clock.When(at), eventSilence, h.boot)
	}
}

func (h *host) silence(boot uint32) {
	if !h.up || boot != h.boot {
		return
	}
	h.watched = false
	h.kernel.TellSilence(h.Clock())
	h.Wake()
	h.watch()
}

var _ world.Host = (*host)(nil)

func (h *host) Kernel(level uint8) *control.Kernel {
	h.w.was = h.marks(level)
	return h.kernel
}

// Served has the checkers look at what became of registers, and at what a daemon orders.
func (h *host) Served(level uint8, commanded bool) {
	if commanded {
		by := &h.w.command
		if h.w.trace != nil {
			h.w.tell(h.id, "command", "%s", describeCommand(by))
		}
		if by.Kind == control.CommandAsk && level == 0 {
			h.led.campaign(by.Ballot, h.reg)
		}
		h.judge(by)
		if by.Kind == control.CommandVacate {
			if by.Place() == 0 {
				h.lease, h.farewell = leaseTruth{}, h.leaves
			}
			return
		}
	}
	h.changed(level, h.w.was)
	h.watch()
}

func (h *host) ObserveRequest(o *control.Outgoing) {
	f := &o.Frame
	if f.Kind != control.KindBeat {
		h.daemon.sent = f.Sent
	}
	if o.Place.Level() == 0 {
		h.led.sent(f, o.To, h.reg, f.Sent, h.tally.Interval())
		if f.Flags&control.FlagAway != 0 {
			h.accuse(f)
		}
	}
}

func (h *host) Route(level uint8, r *control.Roster) {
	h.routes.Name(level, r, func(e *control.Entry) *host { return h.w.hostOf(e.RPC) })
}

func (h *host) SendFrame(f control.Frame, to control.Bitmap) {
	if h.w.Multicast && f.Level == 0 && f.Kind == control.KindBeat && to.Len() > 1 {
		for _, other := range h.w.hosts {
			if other != h && other.group == h.group {
				h.w.net.send(h, other, f)
			}
		}
		return
	}
	for s := to.First(); s < control.Slots; s = to.Next(s + 1) {
		f.To = f.For(s)
		if other := h.routes.To(f.Level, s); other != nil {
			h.w.net.send(h, other, f)
		} else {
			h.w.Unnamed++
		}
	}
}

func (h *host) Beat(level uint8) {
	t := h.kernel.Tallies[level]
	beats := t.Beating
	if sent := world.Beat(h, level, !h.w.Unaided); !sent && t.Beating != beats {
		h.w.tell(h.id, "silent", "beats of level %d end after round %d", level, t.Round)
	}
}

// pace puts the next beat into the queue. Where the kernel keeps the time, it leaves whatever the
// daemon does; a thread of the daemon is starved, stopped and killed with it, and does nothing
// while it carries out what a step decided.
func (h *host) pace() {
	h.pacing++
	due := h.kernel.Due()
	if due == control.MaxTime || !h.keepsTime() {
		return
	}
	at := max(h.clock.When(due), h.w.Now)
	if !h.w.Kernel {
		at = max(at, h.daemon.stall)
	}
	at += h.w.upto(h.w.Tick)
	h.later(at, eventBeat, h.pacing)
}

// keepsTime reports whether there is anybody now who keeps the time, if not starved.
func (h *host) keepsTime() bool {
	return h.up && (h.w.Kernel || h.daemon.state == daemonRunning && !h.daemon.busy)
}

// beatDue sends the beats whose time has come.
func (h *host) beatDue(token uint32) {
	if token != h.pacing || !h.keepsTime() {
		return
	}
	if h.w.Kernel || h.daemon.stall <= h.w.Now {
		for level := range h.w.Top + 1 {
			h.Beat(level)
		}
	}
	h.pace()
}
