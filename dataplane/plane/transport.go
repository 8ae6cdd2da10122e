package plane

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"rollcall/control/rules"
	"rollcall/dataplane/wire"
)

// Transport sends signed requests on one rail or on all rails. It never receives, and is not safe for concurrent
// use, except that one goroutine may change the group while another sends. Only the Ethernet transport can block: in
// Send for a bounded time (see sendTimeout), and in a change of the group for any time (see Worker).
type Transport interface {
	// SetGroup sets this node's group at level 0. Over Ethernet, it leaves the previous group's multicast address and
	// joins the new one. The membership outlives the process.
	SetGroup(group uint16) error

	// LeaveGroup leaves the multicast address that SetGroup joined.
	LeaveGroup() error

	// SetPeers sets the addresses of a level's slots from its roster.
	SetPeers(level uint8, r *rules.Roster)

	// Send sends a frame to each of a level's slots in to. Over Ethernet, a frame that is addressed to rules.ToAll is
	// sent once to the group's multicast address instead. Send continues after a failure, and returns the first error.
	Send(level uint8, frame []byte, to rules.Bitmap) error

	// Close does not leave the multicast group, because the kernel may continue to answer heartbeats.
	Close() error
}

// GroupMAC returns a group's multicast address on one rail. The address is locally administered, and outside the 33:33
// range of IPv6. If the addresses of two clusters collide, each receives the other's frames and drops them.
func GroupMAC(cluster uint64, level uint8, group uint16, rail int) [6]byte {
	b := binary.BigEndian.AppendUint64([]byte("rollcall group "), cluster)
	b = append(b, level)
	b = binary.BigEndian.AppendUint16(b, group)
	h := sha256.Sum256(b)
	return [6]byte{0x07, h[0], h[1], h[2], h[3], h[4] + byte(rail)}
}

// sendError adds the destination slot to a send error.
func sendError(slot uint16, err error) error {
	return fmt.Errorf("send to slot %d: %w", slot, err)
}

// Rails is a Transport that sends on all rails. It is indexed by rail number.
type Rails []Transport

// SetGroup implements Transport.
func (all Rails) SetGroup(group uint16) error {
	return all.each(func(t Transport) error { return t.SetGroup(group) })
}

// LeaveGroup implements Transport.
func (all Rails) LeaveGroup() error { return all.each(Transport.LeaveGroup) }

// SetPeers implements Transport.
func (all Rails) SetPeers(level uint8, r *rules.Roster) {
	for _, t := range all {
		t.SetPeers(level, r)
	}
}

// Send implements Transport, and returns the error of the lowest rail that failed. A recipient may lack some of this
// node's rails, so ErrNoAddress counts only if every rail returns it.
func (all Rails) Send(level uint8, frame []byte, to rules.Bitmap) (first error) {
	var unaddressed []error
	for rail, t := range all {
		switch err := t.Send(level, frame, to); {
		case first != nil || err == nil:
		case errors.Is(err, ErrNoAddress):
			unaddressed = append(unaddressed, err)
		case rail > 0:
			first = fmt.Errorf("rail %d: %w", rail, err)
		default:
			first = err
		}
	}
	if len(unaddressed) > 0 && len(unaddressed) == len(all) {
		return unaddressed[0]
	}
	return first
}

// Close implements Transport.
func (all Rails) Close() error { return all.each(Transport.Close) }

func (all Rails) each(do func(Transport) error) error {
	var errs []error
	for _, t := range all {
		errs = append(errs, do(t))
	}
	return errors.Join(errs...)
}

// Mixed is a Transport that uses Ethernet at level 0 and UDP at all higher levels.
type Mixed struct {
	*Ether
	Above *UDP
}

// SetPeers implements Transport.
func (m *Mixed) SetPeers(level uint8, r *rules.Roster) {
	if level == 0 {
		m.Ether.SetPeers(level, r)
	} else {
		m.Above.SetPeers(level, r)
	}
}

// Send implements Transport.
func (m *Mixed) Send(level uint8, frame []byte, to rules.Bitmap) error {
	if level == 0 {
		return m.Ether.Send(level, frame, to)
	}
	return m.Above.Send(level, frame, to)
}

// Close implements Transport.
func (m *Mixed) Close() error { return errors.Join(m.Ether.Close(), m.Above.Close()) }

// absent is the Transport of an absent rail. It keeps the options with which to open the rail later.
type absent struct{ opt *Options }

func (absent) SetGroup(uint16) error                  { return nil }
func (absent) LeaveGroup() error                      { return nil }
func (absent) SetPeers(uint8, *rules.Roster)          {}
func (absent) Send(uint8, []byte, rules.Bitmap) error { return ErrNoAddress }
func (absent) Close() error                           { return nil }

// OpenRail is like Open, but opens no socket while the rail is absent.
func (open *Sockets) OpenRail(opt *Options, b *Binding) (Transport, error) {
	if b.IsAbsent() {
		return absent{opt}, nil
	}
	return open.Open(opt)
}

// Sockets holds the functions that open the parts of a rail's transport.
type Sockets struct {
	Ether func() (*Ether, error)
	UDP   func() (*UDP, error)
}

// DeafSockets returns send-only sockets, for use when a BPF program receives the frames.
func DeafSockets(link Link, opt *Options, rail int) *Sockets {
	return &Sockets{
		func() (*Ether, error) { return OpenEther(link, opt, rail) },
		func() (*UDP, error) {
			u, err := OpenUDP(opt, rail)
			if err != nil {
				return nil, err
			}
			if err := u.dropInput(); err != nil {
				u.Close()
				return nil, err
			}
			return u, nil
		},
	}
}

// Open opens the transport that the options select.
func (open *Sockets) Open(opt *Options) (Transport, error) {
	var u *UDP
	var err error
	if opt.UsesUDP() {
		if u, err = open.UDP(); err != nil {
			return nil, err
		}
		if opt.Transport == TransportUDP {
			return u, nil
		}
	}
	e, err := open.Ether()
	switch {
	case err == nil && u != nil:
		return &Mixed{e, u}, nil
	case err == nil:
		return e, nil
	case u != nil:
		u.Close()
	}
	return nil, err
}

// Reopen returns a rail's transport after a change of binding, with the affected sockets reopened. Unaffected sockets
// stay open, because only one socket can be bound to an address and port. After an error, the returned transport can be
// passed to Reopen again.
func (open *Sockets) Reopen(t Transport, previous, current *Binding) (Transport, error) {
	next, retired, err := open.reopen(t, previous, current)
	retired.Close()
	return next, err
}

// reopen is like Reopen, but leaves t usable. The caller must close the retired parts once it no longer uses t.
func (open *Sockets) reopen(t Transport, previous, current *Binding) (next Transport, retired Rails, err error) {
	switch old := t.(type) {
	case absent:
		if t, err = open.Open(old.opt); err != nil {
			t = old
		}
	case *Ether:
		if !current.sameDevice(previous) {
			t, err = replace(old, open.Ether, &retired)
		}
	case *UDP:
		if !current.sameAddress(previous) {
			t, err = replace(old, open.UDP, &retired)
		}
	case *Mixed:
		mixed := *old
		if !current.sameDevice(previous) {
			mixed.Ether, err = replace(old.Ether, open.Ether, &retired)
		}
		if err == nil && !current.sameAddress(previous) {
			mixed.Above, err = replace(old.Above, open.UDP, &retired)
		}
		t = &mixed
	}
	return t, retired, err
}

func replace[T Transport](old T, open func() (T, error), retired *Rails) (T, error) {
	next, err := open()
	if err != nil {
		return old, err
	}
	*retired = append(*retired, old)
	return next, nil
}

// Parcel is one frame and its recipients. If Own is true, a local register is also a recipient, and must get the frame
// first.
type Parcel struct {
	Frame rules.Frame
	To    rules.Bitmap // the remote recipients
	At    rules.Place  // the place of the local register
	Own   bool
}

// Parcels splits a request into the frames to send, starting with those that have a local recipient. At level 0 there
// is one frame. Above level 0, a frame that is addressed to all members goes to the registers of group leaders, so each
// seat gets a separate frame. members holds the members in the level's roster.
func Parcels(out *rules.Outgoing, own *[rules.Places]rules.Register, members *[rules.Slots]rules.Member) []Parcel {
	level := out.Place.Level()
	claim := func(f rules.Frame, to rules.Bitmap, p rules.Place) Parcel {
		a := Parcel{Frame: f, To: to, At: p}
		if r := &own[p]; to.Has(r.Slot) && out.Reaches(p, r, members) {
			a.Own = true
			a.To.Clear(r.Slot)
		}
		return a
	}
	if level == 0 {
		return []Parcel{claim(out.Frame, out.To, 0)}
	}
	voters := rules.Voters(level, out.To)
	var all []Parcel
	if leaders := out.To.Minus(voters); !leaders.Empty() {
		all = append(all, claim(out.Frame, leaders, rules.LeaderAt(level)))
	}
	for s := range voters.All() {
		f := out.Frame
		f.To = f.For(s)
		all = append(all, claim(f, rules.Of(s), rules.SeatAt(level)))
	}
	slices.SortStableFunc(all, func(a, b Parcel) int {
		switch {
		case a.Own == b.Own:
			return 0
		case a.Own:
			return -1
		}
		return 1
	})
	return all
}

// Retry resends the heartbeat that was just sent to the members that missed a round, directly and through relays.
func Retry(by Transport, a *rules.Asking, heartbeat rules.Frame, keys *wire.Keys) error {
	var first error
	for _, f := range a.Retries(heartbeat) {
		first = cmp.Or(first, by.Send(f.Level, wire.AppendFrame(nil, &f, keys), rules.Of(f.Hop())))
	}
	return first
}
