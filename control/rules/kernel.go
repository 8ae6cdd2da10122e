package rules

// Kernel serves frames by the rules of the kernel program, in memory: for the socket plane, and for simulators.
// Who drives it has the time and the network.
//
// Its parts are pointers, so that who simulates many hosts keeps of them what they need. A register that is nil is
// vacant. A level without relays passes nothing on, and has no tally where the host asks nothing.
type Kernel struct {
	Registers [Places]*Register
	Tallies   [Levels]*Tally
	Relays    [Levels]*Relays
	Wakes     Wakes        // reasons for the daemon to look, until it does
	Told      [Places]Time // the BeatAt whose silence is among them, or was
}

// NewKernel returns one that has all that a host needs who takes part in so many levels.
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

// KernelOf returns one that has these parts.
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

// Reset is what the loss of power does.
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

// Wakes are reasons to look, by the place whose register or, where the place votes, whose level's tally they are of.
type Wakes [Places]Wake

// Any reports whether there is a reason at all.
func (w *Wakes) Any() bool { return *w != Wakes{} }

// Join adds the reasons in more.
func (w *Wakes) Join(more *Wakes) {
	for p := range w {
		w[p] |= more[p]
	}
}

// Take gives the reasons, and has none left.
func (w *Wakes) Take() Wakes {
	all := *w
	*w = Wakes{}
	return all
}

// ofRegister are the wakes that tell of a register; all others tell of a tally.
const ofRegister = WakeCommitted | WakeRemoved | WakeRoster | WakeSilent | WakeHandOver | WakeInstance | WakeAway | WakeNews

// Delivered adds what it gives reason to look at that a place's ask came to another of the same host.
func (w *Wakes) Delivered(from, at Place, wake Wake) {
	w[at] |= wake & ofRegister
	w[from] |= wake &^ ofRegister
}

// Serve does with a frame what the kernel program does: at the place that it is addressed to, or that it travels
// through. With Outcome.Reply it has become the answer; with PassOn it is to leave for the slot that it names.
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
	if t := k.Tallies[f.Level]; !o.Reply && o.Reason == ReasonBadKind && t != nil { // an answer to it
		o = t.Receive(now, f)
	}
	k.Wakes[p] |= o.Wake
	return p, o
}

// Ask hands an ask of this host to those of its own registers that it is for, and returns the slots of others.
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

// Beat gives the beat of a level that is due or ordered, if one is, and the slots that it is for. The register that
// leads has taken it.
func (k *Kernel) Beat(now Time, level uint8) (o Outgoing, sent bool) {
	o.Place = SeatAt(level)
	r, upper := k.Registers[o.Place], new(Register)
	if level+1 < Levels && k.Registers[LeaderAt(level+1)] != nil {
		upper = k.Registers[LeaderAt(level+1)]
	}
	var wake Wake
	o.Frame, o.To, wake, sent = k.Tallies[level].Beat(now, r, upper)
	k.Wakes[o.Place] |= wake
	o.To.Clear(r.Slot) // it has voted
	return o, sent
}

// Due is when the next beat has to leave.
func (k *Kernel) Due() Time {
	at := MaxTime
	for _, t := range k.Tallies {
		if t != nil {
			at = min(at, t.Due())
		}
	}
	return at
}

// Apply carries out one command, but for the beats that become due by it.
func (k *Kernel) Apply(c *Command) {
	p := c.Place()
	if c.Kind == CommandVacate {
		k.Told[p] = 0
	}
	Apply(c, k.Registers[p], k.Tallies[p.Level()])
}

// Name says who has the slots of a level: whose answers count.
func (k *Kernel) Name(level uint8, r *Roster) {
	if k.Tallies[level] == nil {
		return
	}
	members := &k.Tallies[level].Members
	for slot := range members {
		members[slot].Expected, members[slot].Name = 0, [64]byte{}
	}
	for i := range r.Seats {
		seat := &r.Seats[i]
		m := &members[seat.Slot]
		m.Expected = seat.Incarnation
		copy(m.Name[:], seat.Name)
	}
}

// Stamp tells all registers that the daemon lives, and what it says of itself (DaemonHealth).
func (k *Kernel) Stamp(now Time, health uint32) {
	for _, r := range k.Registers {
		if r != nil {
			r.AgentAt, r.Health = now, health
		}
	}
}

// SilentAt is when the first leader's silence is worth a wake: ceil(k/2) intervals after its last beat, once for each
// beat that stays the last.
func (k *Kernel) SilentAt() Time {
	at := MaxTime
	for p := range k.Registers {
		at = min(at, k.silentAt(p))
	}
	return at
}

func (k *Kernel) silentAt(p int) Time {
	r := k.Registers[p]
	if r == nil || !r.Serves() || r.BeatAt == 0 || r.BeatAt == k.Told[p] {
		return MaxTime
	}
	return r.BeatAt.Add(r.SilentAfter())
}

// TellSilence notes the leaders whose silence is worth a wake by now.
func (k *Kernel) TellSilence(now Time) {
	for p, r := range k.Registers {
		if now >= k.silentAt(p) {
			k.Told[p] = r.BeatAt
			k.Wakes[p] |= WakeSilent
		}
	}
}
