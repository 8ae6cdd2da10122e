package explore

import (
	"fmt"
	"slices"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// Kind is the kind of an event.
type Kind uint8

// These are the kinds of events.
const (
	Deliver   Kind = iota // A frame reaches its destination's kernel.
	Read                  // A message reaches a daemon.
	Step                  // A daemon that was woken steps.
	Tick                  // One interval passes at a host, its daemon steps, and its heartbeats are sent.
	Heartbeat             // One interval passes at a host, and its heartbeats are sent.
	Sleep                 // A long time passes at a host, and its daemon steps.
	Leave                 // An operator tells a node to leave.
	Rejoin                // An operator tells a node to rejoin.
	Crash                 // A host loses power.
	Boot                  // A host boots.
	Restart               // A daemon is killed and started again.
	VMCommand             // A user gives a command for a virtual cluster.
	// Duplicate is not an event. In Limits, it counts the deliveries that leave a copy in the network.
	Duplicate

	// The remaining kinds occur only in walks.
	advanceAll      // A quarter of an interval passes at all hosts.
	cut             // A host is cut off from all others.
	heal            // A host is reconnected.
	finishMigration // A host stops a migrating VM and reports that to the leader.
	failHandover    // A host's next step in a handover fails.
	numKinds        // numKinds is the number of kinds.
)

var kindNames = [numKinds]string{
	"deliver", "read", "step", "tick", "beat", "sleep", "leave", "rejoin", "crash", "boot", "restart", "VM command", "duplicate",
	"advance all", "cut off", "heal", "complete migration", "fail handover",
}

// String returns the name of the kind as it appears in traces.
func (k Kind) String() string { return kindNames[k] }

// Event is something that can happen to a frame, a message or a host.
type Event struct {
	Kind Kind
	At   int // At is the index of the packet or of the host.
}

// Events returns the events that can happen now. It reuses the storage of to.
func (w *World) Events(to []Event) []Event {
	to = to[:0]
	for i, p := range w.packets {
		if h := w.hosts[p.to]; !h.cut && h.Accepts(p) {
			to = append(to, Event{Kind: p.Kind(), At: i})
		}
	}
	for i, h := range w.hosts {
		for _, k := range h.Enabled() {
			// Leave is excluded too, because a host that announces its leave has given up its lease, regardless of its
			// clock.
			alone := k == Tick || k == Heartbeat || k == Sleep || k == Leave
			if !alone || !w.lockstep {
				to = append(to, Event{Kind: k, At: i})
			}
		}
		if h.canAdvanceHandover() {
			to = append(to, Event{Kind: finishMigration, At: i}, Event{Kind: failHandover, At: i})
		} else if h.up && h.migration.pending != 0 {
			to = append(to, Event{Kind: finishMigration, At: i})
		}
		switch {
		case w.top == 0:
		case h.cut:
			to = append(to, Event{Kind: heal, At: i})
		default:
			to = append(to, Event{Kind: cut, At: i})
		}
	}
	if w.lockstep {
		to = append(to, Event{Kind: advanceAll})
	}
	return to
}

// Enabled returns the kinds of events that can happen to a host without a packet arriving.
func (h *host) Enabled() []Kind {
	if !h.up {
		return []Kind{Boot}
	}
	l := []Kind{Sleep, Crash, Restart}
	if h.due() {
		l = append(l, Step)
	}
	if h.leadsOrCampaigns() {
		l = append(l, Tick)
	}
	if h.heartbeating() {
		l = append(l, Heartbeat)
	}
	if h.user.CanSubmit() || h.migration.commandsLeft > 0 {
		l = append(l, VMCommand)
	}
	switch h.reg(0).State {
	case rules.RegisterMember:
		l = append(l, Leave)
	case rules.RegisterVacant:
		l = append(l, Rejoin)
	}
	return l
}

// heartbeating reports whether the host sends periodic heartbeats at any level.
func (h *host) heartbeating() bool {
	for level := range h.levels {
		if h.levels[level].asking.Heartbeating != 0 {
			return true
		}
	}
	return false
}

// leadsOrCampaigns reports whether the host has promised its own ballot at any level.
func (h *host) leadsOrCampaigns() bool {
	for level := range h.top + 1 {
		r := h.reg(rules.SeatAt(level))
		if r.State != rules.RegisterVacant && r.Promised != 0 && r.Promised.Slot() == r.Slot {
			return true
		}
	}
	return false
}

// Do applies an event. If keep is set, a delivered packet also stays in the network.
func (w *World) Do(e Event, keep bool) {
	if w.trace != nil {
		w.trace(w.describe(e))
	}
	if e.Kind == Deliver || e.Kind == Read {
		p := w.packets[e.At]
		if !keep {
			w.packets = append(w.packets[:e.At], w.packets[e.At+1:]...)
		}
		h := w.own(p.to)
		switch {
		case !h.Accepts(p):
		case p.frame != nil:
			w.receive(h, p)
		default:
			m := *p.message
			w.step(h, protocol.HostInput{Message: &m})
		}
		w.stepIfEager(p.to)
	} else {
		w.apply(e.Kind, e.At)
		w.stepIfEager(e.At)
	}
	if w.lockstep {
		w.checkFencing()
		w.settleCopies()
		w.checkOneCopy()
	}
}

// maxEagerSteps limits the consecutive steps of an eager daemon after one event.
const maxEagerSteps = 5

// stepIfEager steps a woken daemon immediately if the world is eager.
func (w *World) stepIfEager(i int) {
	for n := 0; n < maxEagerSteps && w.eager && w.hosts[i].due() && w.Violation() == nil; n++ {
		w.step(w.own(i), protocol.HostInput{})
	}
}

// apply applies an event to host i, or to all hosts if k is advanceAll.
func (w *World) apply(k Kind, i int) {
	if k == advanceAll {
		for i := range w.hosts {
			h := w.own(i)
			h.clock = h.clock.Add(interval / 4)
			if !h.clock.Before(h.nextHeartbeat()) {
				w.sendHeartbeats(h)
			}
		}
		return
	}
	h := w.own(i)
	switch k {
	case Step:
		w.step(h, protocol.HostInput{})
	case Tick:
		h.clock = h.clock.Add(interval)
		w.step(h, protocol.HostInput{})
		w.sendHeartbeats(h)
	case Heartbeat:
		h.clock = h.clock.Add(interval)
		w.sendHeartbeats(h)
	case Sleep:
		h.clock = h.clock.Add(w.longJump)
		w.step(h, protocol.HostInput{})
		w.sendHeartbeats(h)
	case Leave:
		w.step(h, protocol.HostInput{Command: protocol.CommandLeave})
	case Rejoin:
		w.step(h, protocol.HostInput{Command: protocol.CommandJoin})
	case VMCommand:
		w.giveVMCommand(h)
	case Crash:
		w.crash(h)
	case Boot:
		w.boot(h)
	case Restart:
		if w.top > 0 {
			h.publishedEpoch.number = min(h.publishedEpoch.number, h.kernelEpoch())
		}
		w.start(h)
	case cut, heal:
		h.cut = k == cut
	case finishMigration:
		w.completeMigration(h)
	case failHandover:
		w.advanceHandover(h, true)
	}
}

// sendHeartbeats sends the heartbeats that are due. It starts at the highest level, because the heartbeats of lower
// levels pass on its epoch and lease.
func (w *World) sendHeartbeats(h *host) {
	for level := int(w.top); level >= 0; level-- {
		actor{w, h}.Heartbeat(uint8(level))
	}
}

// DropOldest drops the oldest packets until at most limit frames and limit messages remain.
func (w *World) DropOldest(limit int) {
	frames, messages := 0, 0
	for i := len(w.packets) - 1; i >= 0; i-- {
		n := &messages
		if w.packets[i].frame != nil {
			n = &frames
		}
		if *n++; *n > limit {
			w.packets = slices.Delete(w.packets, i, i+1)
		}
	}
}

func (w *World) describe(e Event) string {
	switch e.Kind {
	case Deliver:
		p := &w.packets[e.At]
		f := p.frame
		return fmt.Sprintf("deliver kind %d level %d of %v round %d (seq %d, committed %d) from n%d to n%d", f.Kind, f.Level, f.Ballot, f.Round,
			max(f.Ask.Seq, f.Reply.Accepted.Seq), max(f.Ask.Committed, f.Reply.Committed), p.from, p.to)
	case Read:
		p := &w.packets[e.At]
		return fmt.Sprintf("read %s of level %d, group %d, from n%d at n%d", p.message.Kind, p.message.Level, p.message.Group, p.from, p.to)
	case advanceAll:
		return "time passes"
	case finishMigration:
		return fmt.Sprintf("n%d completes a migration", e.At)
	}
	return fmt.Sprintf("%s n%d", e.Kind, e.At)
}
