package world

import (
	"rollcall/control"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// Host is a simulated host: its clock, its kernel, its network and the checkers that observe it. Driver and Heartbeat
// implement the behavior that is the same in every simulation on top of this interface.
type Host interface {
	Clock() rules.Time
	NewIncarnation(rules.Place) uint64 // NewIncarnation returns an incarnation that has not been used before.

	// Kernel returns the kernel so that the caller can apply a command or frames to one level. The caller must then
	// call Served, which lets the checkers inspect the changes to that level.
	Kernel(level uint8) *rules.Kernel
	Served(level uint8, commanded bool)
	Wake() // Wake schedules a step of the daemon if the kernel has raised a wake-up.

	// ObserveRequest records a request frame before any register receives it.
	ObserveRequest(*rules.Outgoing)
	SendFrame(f rules.Frame, to rules.Bitmap) // SendFrame sends a copy of a request frame to each of the slots.
	// Heartbeat sends a heartbeat with the package's Heartbeat function and schedules the next one.
	Heartbeat(level uint8)

	Write(*record.InstanceRecord)      // Write stores a founder's record on the host's disk.
	KeepRosters(protocol.PlaceRosters) // KeepRosters stores rosters where a restarted daemon finds them.
	// Route directs frames for the slots of a level to the hosts that the roster lists.
	Route(level uint8, r *rules.Roster)
	SendMessage(*protocol.Envelope)
	ProbeTCP(address string) // ProbeTCP sends a TCP probe to the address.
	ObserveOutput(*protocol.HostOutput)
}

// Driver executes a daemon's output on a Host. Writes reach the disk immediately.
type Driver struct{ Host }

var _ control.Driver = Driver{}

// Written implements control.Driver.
func (d Driver) Written() error { return nil }

// Hold implements control.Driver.
func (d Driver) Hold(held protocol.PlaceRosters) error {
	d.KeepRosters(held)
	if level, newest := held.Place.Level(), held.Rosters[0]; held.Place.Votes() {
		d.Kernel(level).Name(level, newest)
		d.Served(level, false)
		d.Route(level, newest)
	}
	return nil
}

// Operate implements control.Driver.
func (d Driver) Operate(c rules.Operation) error {
	if c.Kind == rules.OperationVacate {
		c.Incarnation = d.NewIncarnation(c.Place())
	}
	d.Kernel(c.Level).Apply(&c)
	d.Served(c.Level, true)
	d.Heartbeat(c.Level)
	return nil
}

// Send implements control.Driver. The host's own registers process a request before it is sent.
func (d Driver) Send(asks []rules.Outgoing) error {
	for i := range asks {
		o := &asks[i]
		o.Frame.Sent = d.Clock()
		d.ObserveRequest(o)
		others := d.Kernel(o.Place.Level()).Ask(o.Frame.Sent, o)
		d.Served(o.Place.Level(), false)
		d.Wake()
		d.SendFrame(o.Frame, others)
	}
	return nil
}

// Message implements control.Driver.
func (d Driver) Message(m protocol.Envelope) error {
	d.SendMessage(&m)
	return nil
}

// SendTCPProbes implements control.Driver.
func (d Driver) SendTCPProbes(addresses []string) error {
	for _, a := range addresses {
		d.ProbeTCP(a)
	}
	return nil
}

// Publish implements control.Driver.
func (d Driver) Publish(out *protocol.HostOutput) error {
	d.ObserveOutput(out)
	return nil
}

// Heartbeat sends the heartbeat of a level if one is due or was requested, and reports whether it sent one. If retry is
// set, Heartbeat also sends the retries for members that missed the previous round.
func Heartbeat(h Host, level uint8, retry bool) (sent bool) {
	k := h.Kernel(level)
	if k.Tallies[level].Heartbeating == 0 {
		h.Wake()
		return false
	}
	o, sent := k.Heartbeat(h.Clock(), level)
	if sent {
		h.ObserveRequest(&o)
		o.To = k.Ask(o.Frame.Sent, &o) // The heartbeat may also address another register of this host.
	}
	h.Served(level, false)
	if sent {
		h.SendFrame(o.Frame, o.To)
	}
	if sent && retry {
		for _, frame := range k.Tallies[level].Retries(o.Frame) {
			h.SendFrame(frame, rules.Of(frame.Hop()))
		}
	}
	h.Wake()
	return sent
}

// Routes maps each slot of each level to a host.
type Routes[H any] [rules.Levels]*[rules.Slots]*H

// Name replaces the routes of a level with those of a roster.
func (r *Routes[H]) Name(level uint8, of *rules.Roster, host func(*rules.Entry) *H) {
	r[level] = new([rules.Slots]*H)
	for i := range of.Entries {
		r[level][of.Entries[i].Slot] = host(&of.Entries[i])
	}
}

// To returns the host in a slot, or nil.
func (r *Routes[H]) To(level uint8, slot uint16) *H {
	if int(level) >= len(r) || r[level] == nil || slot >= rules.Slots {
		return nil
	}
	return r[level][slot]
}
