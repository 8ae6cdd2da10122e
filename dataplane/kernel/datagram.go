package kernel

import (
	"cmp"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

// datagramInput holds the state for receiving datagrams. The BPF programs pass them to the network stack, which
// delivers them to the rails' UDP sockets.
type datagramInput struct {
	gate plane.DatagramGate
	// mutedUntil is when the poller watches the sockets again, or 0 if it watches them. During a flood their buffers fill
	// up, and the kernel drops the excess without waking the daemon.
	mutedUntil rules.Time
	buf        [plane.DatagramMax + 1]byte
}

var _ plane.DatagramCarrier = (*Plane)(nil)

// SendDatagrams implements plane.DatagramCarrier.
func (k *Plane) SendDatagrams(all []plane.Datagram) { k.transport.SendDatagrams(all) }

// FailedDatagrams implements plane.DatagramCounter.
func (k *Plane) FailedDatagrams() uint64 { return k.transport.FailedDatagrams() }

// HandleDatagrams implements plane.DatagramCarrier.
func (k *Plane) HandleDatagrams(h plane.DatagramHandler) { k.datagrams.gate.Handler = h }

// sockets returns functions that open the sockets of a rail, which receive only datagrams.
func (k *Plane) sockets(link plane.Link, rail int) *plane.Sockets {
	deaf := plane.DeafSockets(link, &k.opt, rail)
	return &plane.Sockets{Ether: deaf.Ether, UDP: func() (*plane.UDP, error) {
		u, err := deaf.UDP()
		if err != nil {
			return nil, err
		}
		// Wait cannot read the socket until the worker has made it the rail's transport, and must not spin meanwhile.
		if err := cmp.Or(u.AdmitOnlyDatagrams(), k.poller.WatchArrivals(u.Socket)); err != nil {
			u.Close()
			return nil, err
		}
		return u, nil
	}}
}

// datagramsDue returns when serveDatagrams must run even if no socket is reported as readable.
func (k *Plane) datagramsDue() rules.Time { return cmp.Or(k.datagrams.mutedUntil, rules.MaxTime) }

// serveDatagrams handles the datagrams of the sockets that ended the last wait, and reports whether one was new.
func (k *Plane) serveDatagrams() (anyNew bool) {
	in, now := &k.datagrams, k.Now()
	serve := func(b []byte) []byte {
		reply, isNew := in.gate.Pass(now, b)
		anyNew = anyNew || isNew
		return reply
	}
	k.transport.EachUDP(func(u *plane.UDP) {
		for more := k.poller.Has(u.Socket); more && in.gate.OpensAt(now) == 0; {
			more = u.ServeDatagram(&in.buf, serve)
		}
	})
	// A rail may have got a new socket since the gate closed, so muting is repeated.
	if opensAt := in.gate.OpensAt(now); opensAt != 0 || in.mutedUntil != 0 {
		in.mutedUntil = opensAt
		k.transport.EachUDP(func(u *plane.UDP) { k.poller.Mute(u.Socket, opensAt != 0) })
	}
	return anyNew
}
