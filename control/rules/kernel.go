package rules

// Kernel is an in-memory equivalent of the BPF program, for the socket data plane and the simulators. The caller
// provides the clock and the network.
//
// Its parts are pointers, so that a simulator of many hosts can omit those that it does not need. A nil register is
// vacant. A level with nil Relays relays nothing. A level needs a tally only if the host sends requests there.
type Kernel struct {
	Registers [Places]*Register
	Tallies   [Levels]*Tally
	Relays    [Levels]*Relays
	Wakes     Wakes        // the pending reasons to wake the daemon
	Told      [Places]Time // the HeartbeatAt after which WakeSilent was last raised, by place
}

// NewKernel returns a Kernel for a host that takes part in the given number of levels.
func NewKernel(levels int) *Kernel {
	k := new(Kernel)
	for p := range k.Registers {
		k.Registers[p] = new(Register)
	}
	for level := range levels {
		k.Tallies[level], k.Relays[level] = new(Tally), new(Relays)
	}
	return k
}

// KernelOf returns a Kernel that operates on the given arrays.
func KernelOf(registers *[Places]Register, tallies *[Levels]Tally, relays *[Levels]Relays) *Kernel {
	k := new(Kernel)
	for p := range registers {
		k.Registers[p] = &registers[p]
	}
	for level := range tallies {
		k.Tallies[level], k.Relays[level] = &tallies[level], &relays[level]
	}
	return k
}

// Reset clears all state, as a power failure would.
func (k *Kernel) Reset() {
	for _, r := range k.Registers {
		*r = Register{}
	}
	for level, t := range k.Tallies {
		if t != nil {
			*t, *k.Relays[level] = Tally{}, Relays{}
		}
	}
	k.Wakes, k.Told = Wakes{}, [Places]Time{}
}

// Wakes holds the pending reasons to wake the daemon, by place. Reasons that concern a tally belong to the voting place
// of its level.
type Wakes [Places]Wake

// Any reports whether any reason is pending.
func (w *Wakes) Any() bool { return *w != Wakes{} }

// Join adds the reasons in more.
func (w *Wakes) Join(more *Wakes) {
	for p := range w {
		w[p] |= more[p]
	}
}

// Take returns the pending reasons and clears them.
func (w *Wakes) Take() Wakes {
	all := *w
	*w = Wakes{}
	return all
}

// registerWakes is the set of reasons that concern a register. All other reasons concern a tally.
const registerWakes = WakeCommitted | WakeRemoved | WakeRoster | WakeSilent | WakeHandOver | WakeInstance | WakeAway | WakeNews

// Delivered records the result of delivering a request within one host, from the place from to the place at. Register
// reasons go to the receiver, and tally reasons go to the sender.
func (w *Wakes) Delivered(from, at Place, wake Wake) {
	w[at] |= wake & registerWakes
	w[from] |= wake &^ registerWakes
}

// Serve handles a received frame as the BPF program does, and returns the place that handled it. If Outcome.Reply is
// set, f has been rewritten into the reply. If Outcome.PassOn is set, the caller must forward f to slot f.To.
func (k *Kernel) Serve(now Time, f *Frame) (Place, Outcome) {
	switch {
	case f.IsPing():
		f.AnswerPing(0)
		return 0, Outcome{Reply: true, Reason: ReasonProbeAnswered}
	case f.IsPingReply():
		return 0, Outcome{Reason: ReasonAnswerTaken}
	case f.Level >= Levels:
		return 0, Outcome{Reason: ReasonNotMember}
	}
	if p := PlaceOf(f.Level, f.Via); k.Relays[f.Level] != nil && k.Registers[p].Passes(f) {
		return p, k.Registers[p].PassOn(k.Relays[f.Level], f)
	}
	p := PlaceOf(f.Level, f.To)
	r := k.Registers[p]
	if r == nil {
		return p, Outcome{Reason: ReasonNotMember}
	}
	o := r.Receive(now, f)
	if t := k.Tallies[f.Level]; !o.Reply && o.Reason == ReasonBadKind && t != nil { // The frame is a reply.
		o = t.Receive(now, f)
	}
	k.Wakes[p] |= o.Wake
	return p, o
}

// Ask delivers an outgoing request to the local registers that it addresses. It returns the remaining slots, to which
// the caller must send it.
func (k *Kernel) Ask(now Time, o *Outgoing) (others Bitmap) {
	others = o.To
	level := o.Place.Level()
	t := k.Tallies[level]
	for p := LeaderAt(level); p <= SeatAt(level); p++ {
		r := k.Registers[p]
		if r == nil || !others.Has(r.Slot) || !o.Reaches(p, r, &t.Members) {
			continue
		}
		others.Clear(r.Slot)
		f := o.Frame
		f.To = r.Slot
		k.Wakes.Delivered(o.Place, p, Deliver(now, r, t, f).Wake)
	}
	return others
}

// Heartbeat returns the next heartbeat of a level and its destinations, if one is due or was requested. The leader's
// own register has already received it.
func (k *Kernel) Heartbeat(now Time, level uint8) (o Outgoing, sent bool) {
	o.Place = SeatAt(level)
	r, upper := k.Registers[o.Place], new(Register)
	if level+1 < Levels && k.Registers[LeaderAt(level+1)] != nil {
		upper = k.Registers[LeaderAt(level+1)]
	}
	var wake Wake
	o.Frame, o.To, wake, sent = k.Tallies[level].Heartbeat(now, r, upper)
	k.Wakes[o.Place] |= wake
	o.To.Clear(r.Slot) // The leader has already voted.
	return o, sent
}

// Due returns the time at which the next heartbeat of any level is due, or MaxTime if there is none.
func (k *Kernel) Due() Time {
	at := MaxTime
	for _, t := range k.Tallies {
		if t != nil {
			at = min(at, t.Due())
		}
	}
	return at
}

// Apply executes one operation. It does not send the heartbeats that become due as a result, so the caller must call
// Heartbeat.
func (k *Kernel) Apply(c *Operation) {
	p := c.Place()
	if c.Kind == OperationVacate {
		k.Told[p] = 0
	}
	Apply(c, k.Registers[p], k.Tallies[p.Level()])
}

// Name installs the roster of a level, which determines the incarnation whose replies count for each slot.
func (k *Kernel) Name(level uint8, r *Roster) {
	if k.Tallies[level] == nil {
		return
	}
	members := &k.Tallies[level].Members
	for slot := range members {
		members[slot].Expected, members[slot].Name = 0, [64]byte{}
	}
	for i := range r.Entries {
		seat := &r.Entries[i]
		m := &members[seat.Slot]
		m.Expected = seat.Incarnation
		copy(m.Name[:], seat.Name)
	}
}

// Stamp records in all registers that the daemon is alive. The value of health comes from DaemonHealth.
func (k *Kernel) Stamp(now Time, health uint32) {
	for _, r := range k.Registers {
		if r != nil {
			r.DaemonAt, r.Health = now, health
		}
	}
}

// SilentAt returns the earliest time at which TellSilence has something to report, or MaxTime. A leader counts as
// silent ceil(k/2) intervals after its last heartbeat, and each silence is reported once.
func (k *Kernel) SilentAt() Time {
	at := MaxTime
	for p := range k.Registers {
		at = min(at, k.silentAt(p))
	}
	return at
}

func (k *Kernel) silentAt(p int) Time {
	r := k.Registers[p]
	if r == nil || !r.Serves() || r.HeartbeatAt == 0 || r.HeartbeatAt == k.Told[p] {
		return MaxTime
	}
	return r.HeartbeatAt.Add(r.SilentAfter())
}

// TellSilence raises WakeSilent for each place whose leader has become silent.
func (k *Kernel) TellSilence(now Time) {
	for p, r := range k.Registers {
		if now >= k.silentAt(p) {
			k.Told[p] = r.HeartbeatAt
			k.Wakes[p] |= WakeSilent
		}
	}
}
