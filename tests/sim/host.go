package sim

import (
	"slices"
	"time"

	"rollcall/control/rules"
	"rollcall/tests/world"
	"rollcall/tests/world/vms"
)

// host is one simulated computer. Only its name and the files on its disk survive a power failure.
type host struct {
	w     *World
	id    int
	rank  int    // rank orders the hosts. Founders and contacts have the lowest ranks.
	group uint16 // group is the host's group at level 0.
	name  string
	peer  rules.Peer
	clock world.Clock
	stateDir

	oldFile       []*host   // oldFile lists the founders in the host's configuration file, or is nil if that is the newest.
	backups       [][]byte  // backups holds all earlier records, if Options.Administered is set.
	savedFiles    *stateDir // savedFiles holds a head node's files as they once were, or is nil.
	wasRolledBack bool      // wasRolledBack is set once the host has booted from savedFiles.

	formerNames []string
	slowDisk    time.Duration // slowDisk is the longest time of a write if the disk is slow, and otherwise 0.

	up      bool
	boot    uint32 // boot counts the boots of the host.
	kernel  *rules.Kernel
	reg     *rules.Register // reg is the register of level 0.
	tally   *rules.Tally    // tally is the tally of level 0.
	watched bool            // watched is set while an eventSilence is scheduled.
	// heartbeatToken identifies the scheduled heartbeat. Events with another token are obsolete.
	heartbeatToken uint32
	routes         world.Routes[host]
	daemon         daemon

	// acceptsKey is indexed by the number of the key that signs a frame. If it is nil, keys are not checked.
	acceptsKey []bool

	profile *Profile // profile is the timing in the host's configuration file. If it is nil, Options sets the timing.

	spreadsSeats bool // spreadsSeats is set if the host's file lacks the setting of Options.ServiceNodes.

	link         BadLink // link is the zero value while the host's port works.
	hadBadLink   bool    // hadBadLink is set if the port has ever been bad.
	pause        pause
	dropMessages bool // dropMessages makes the network drop all messages that the host sends.
	cannotProbe  bool // cannotProbe prevents the host's TCP probes from being sent.

	aliases [RailAliases + 1]string // aliases holds the daemon's address as a contact, for each value of Aliases.

	machines *vms.Host // machines tracks the VMs that the host runs, independently of its daemon.

	led            ballotRecord // led records the rounds in which this host led its group, for the checkers.
	lease          leaseRecord
	bootID         uint32 // bootID is the boot identity that all incarnations of this boot contain.
	newest         uint64 // newest is the last incarnation drawn for level 0. It is kept while the host is off.
	leaving        bool   // leaving is set if the current daemon received a leave command or found left.json.
	announcedLeave bool   // announcedLeave is set if any daemon of the current incarnation received a leave command.
}

func newHost(w *World, id int) *host {
	h := &host{w: w, id: id, kernel: rules.NewKernel(int(w.Top) + 1)}
	h.rank, h.group, h.name = w.identify(id)
	h.reg, h.tally = h.kernel.Registers[0], h.kernel.Tallies[0]
	h.peer = rules.Peer{Name: h.name}
	h.assignAddresses()
	for rail := range byte(w.Rails) {
		h.peer.Rails = append(h.peer.Rails, rules.Endpoint{
			UDP: railAddress(rail, id),
			MAC: [6]byte{2, 0, 0, rail, byte(id >> 8), byte(id)},
		})
	}
	h.clock = world.Clock{Offset: uint64(w.rng.Int64N(int64(time.Hour))) + 1 + uint64(w.Age.Uptime), Rate: world.ExactRate, PausedAt: world.Never}
	if w.Drift > 0 {
		h.clock.Rate = world.ExactRate - w.Drift + w.rng.Uint64N(2*w.Drift+1)
	}
	return h
}

// hostNamed returns the host that has or had the given name, or nil.
func (w *World) hostNamed(name string) *host {
	for _, h := range w.hosts {
		if h.name == name || slices.Contains(h.formerNames, name) {
			return h
		}
	}
	return nil
}

// hostOf returns the host with the given RPC address, or nil.
func (w *World) hostOf(rpc string) *host {
	for _, h := range w.hosts {
		if h.peer.RPC == rpc || w.Aliases != NoAliases && slices.Contains(h.aliases[:], rpc) {
			return h
		}
	}
	return nil
}
func (h *host) Clock() rules.Time { return h.clock.At(h.w.Now) }

// schedule schedules an event on the host.
func (h *host) schedule(at time.Duration, what uint8, arg uint32) {
	h.w.Push(world.Event{At: at, Kind: what, Host: uint32(h.id), Arg: arg})
}

// numRegisters returns the number of registers that a host of this cluster can use.
func (w *World) numRegisters() rules.Place { return rules.SeatAt(w.Top) + 1 }

// powerOn boots the host. It resets the registers, draws new incarnations and starts a daemon. The disk is kept.
func (h *host) powerOn() {
	if h.up {
		return
	}
	h.up = true
	h.boot++
	if h.w.changedAt != 0 { // A fault may have scheduled this boot.
		h.w.changedAt = h.w.Now
	}
	h.announcedLeave = false
	h.bootID = h.w.rng.Uint32()
	h.kernel.Reset()
	for p := range h.w.numRegisters() {
		h.kernel.Registers[p].Incarnation = h.NewIncarnation(p)
	}
	h.watched, h.routes = false, world.Routes[host]{}
	h.led, h.lease, h.pause, h.clock.PausedAt = ballotRecord{}, leaseRecord{}, pause{}, world.Never
	h.machines.PowerOff()
	h.w.tracef(h.id, "boot", "incarnation %x", h.reg.Incarnation)
	h.startDaemon()
}

func (h *host) NewIncarnation(p rules.Place) uint64 {
	drawn := rules.IncarnationOf(h.bootID, h.w.rng.Uint32())
	h.w.operation.Incarnation = drawn
	if p == 0 {
		h.newest = drawn
	}
	return drawn
}

// powerOff discards all state of the host except its disk.
func (h *host) powerOff() {
	if !h.up {
		return
	}
	h.w.tracef(h.id, "crash", "%s", h.describe())
	h.killDaemon()
	h.up = false
	h.loseVolatileFiles()
	for p := range h.w.numRegisters() {
		*h.kernel.Registers[p] = rules.Register{}
	}
	h.lease = leaseRecord{}
}

// receive processes a frame in the kernel. This happens immediately, regardless of the daemon's state.
func (h *host) receive(fl *flight) {
	if !h.up {
		return
	}
	if h.pause.on {
		h.answerForPaused(fl)
		return
	}
	f := &fl.frame
	if h.acceptsKey != nil && !h.acceptsKey[f.Key] {
		h.w.traceFrame(h, fl, f.Kind, rules.ReasonUnknownKey)
		return
	}
	ask := f.Kind == rules.KindHeartbeat || f.Kind == rules.KindPrepare || f.Kind == rules.KindProbe || f.Kind == rules.KindHandOver
	if ask && h.w.beforeRequest != nil {
		h.w.beforeRequest(h, f)
	}
	now, kind, level, from, round := h.Clock(), f.Kind, f.Level, f.From, f.Round // Serve turns a request into its reply.
	p, o := h.Kernel(level).Serve(now, f)
	if h.w.afterReply != nil && o.Reason == rules.ReasonReplyTaken {
		h.w.afterReply(h, p)
	}
	if level == 0 {
		h.led.received(o.Reason, from, round, now)
	}
	h.w.traceFrame(h, fl, kind, o.Reason)
	h.Served(level, false)
	if to := h.routes.To(level, f.To); o.PassOn && to != nil {
		h.w.net.transmit(h, to, *f)
	}
	if o.Reply {
		if ask {
			h.w.ledger.checkClaimedDecision(h, h.kernel.Registers[p], &f.Reply)
		}
		h.w.net.transmit(h, fl.from, *f)
	}
	h.Wake()
}

// watch arms the timer that detects a silent leader, unless it is already armed. The timer is not reset by each
// heartbeat; it rearms itself when it fires.
func (h *host) watch() {
	if at := h.kernel.SilentAt(); !h.watched && at != rules.MaxTime {
		h.watched = true
		h.schedule(h.clock.When(at), eventSilence, h.boot)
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

func (h *host) Kernel(level uint8) *rules.Kernel {
	h.w.before = h.marks(level)
	return h.kernel
}

// Served runs the checkers on the changed registers, and on the daemon's command if there was one.
func (h *host) Served(level uint8, commanded bool) {
	if commanded {
		by := &h.w.operation
		if h.w.trace != nil {
			h.w.tracef(h.id, "command", "%s", describeOperation(by))
		}
		if by.Kind == rules.OperationAsk && level == 0 {
			h.led.campaign(by.Ballot, h.reg)
		}
		h.checkProposal(by)
		if by.Kind == rules.OperationVacate {
			if by.Place() == 0 {
				h.lease, h.announcedLeave = leaseRecord{}, h.leaving
			}
			return
		}
	}
	h.checkChanges(level, h.w.before)
	h.watch()
}

func (h *host) ObserveRequest(o *rules.Outgoing) {
	f := &o.Frame
	if f.Kind != rules.KindHeartbeat {
		h.daemon.sent = f.Sent
	}
	if o.Place.Level() == 0 {
		h.led.sent(f, o.To, h.reg, f.Sent, h.tally.Interval())
		if f.Flags&rules.FlagAway != 0 {
			h.checkAccusations(f)
		}
	}
}

func (h *host) Route(level uint8, r *rules.Roster) {
	for i := range r.Entries {
		h.w.seen.named[level].Set(r.Entries[i].Slot)
	}
	h.routes.Name(level, r, func(e *rules.Entry) *host { return h.w.hostOf(e.RPC) })
}

func (h *host) SendFrame(f rules.Frame, to rules.Bitmap) {
	if h.w.Multicast && f.Level == 0 && f.Kind == rules.KindHeartbeat && to.Len() > 1 {
		for _, other := range h.w.hosts {
			if other != h && other.group == h.group {
				h.w.net.send(h, other, f)
			}
		}
		return
	}
	for s := range to.All() {
		f.To = f.For(s)
		if other := h.routes.To(f.Level, s); other != nil {
			h.w.net.send(h, other, f)
		} else {
			h.w.Unroutable++
		}
	}
}

func (h *host) Heartbeat(level uint8) {
	t := h.kernel.Tallies[level]
	heartbeats := t.Heartbeating
	if sent := world.Heartbeat(h, level, !h.w.NoRetries); !sent && t.Heartbeating != heartbeats {
		h.w.tracef(h.id, "silent", "heartbeats of level %d end after round %d", level, t.Round)
	}
}

// scheduleHeartbeat schedules the next heartbeat. If the kernel paces heartbeats, they are sent regardless of the
// daemon's state. Otherwise a thread of the daemon paces them. That thread is starved, stopped and killed with the
// daemon, and it sends nothing while the daemon executes an output.
func (h *host) scheduleHeartbeat() {
	h.heartbeatToken++
	due := h.kernel.Due()
	if due == rules.MaxTime || !h.hasPacer() {
		return
	}
	at := max(h.clock.When(due), h.w.Now)
	if !h.w.Kernel {
		at = max(at, h.daemon.starvedUntil)
	}
	at += h.w.upto(h.w.HeartbeatDelay)
	h.schedule(at, eventHeartbeat, h.heartbeatToken)
}

// hasPacer reports whether the kernel or a daemon thread can send heartbeats now. It ignores starvation.
func (h *host) hasPacer() bool {
	return h.up && (h.w.Kernel || h.daemon.state == daemonRunning && !h.daemon.busy)
}

// heartbeatDue sends the heartbeats that are due.
func (h *host) heartbeatDue(token uint32) {
	if token != h.heartbeatToken || !h.hasPacer() {
		return
	}
	if h.w.Kernel || h.daemon.starvedUntil <= h.w.Now {
		for level := range h.w.Top + 1 {
			h.Heartbeat(level)
		}
	}
	h.scheduleHeartbeat()
}
