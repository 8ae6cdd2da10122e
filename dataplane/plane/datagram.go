package plane

import (
	"encoding/binary"
	"time"

	"rollcall/control/rules"
)

// DatagramMagic begins a datagram, which is a UDP packet between two daemons that uses the port of the frames. A data
// plane only carries datagrams, and does not authenticate them. The value is RC_DATAGRAM_MAGIC in bpf/packet/wire.h.
const DatagramMagic = 0x52434550 // "RCEP"

// DatagramMax is the largest length of a datagram in bytes. With its headers it fits into 1,280 bytes, the smallest MTU
// that IPv6 allows.
const DatagramMax = 1200

// IsDatagram reports whether a UDP payload is a datagram and not a frame.
func IsDatagram(b []byte) bool { return len(b) >= 4 && binary.BigEndian.Uint32(b) == DatagramMagic }

// Datagram is an outgoing datagram.
type Datagram struct {
	Bytes []byte
	To    []rules.Endpoint // To holds the receiver's address on each rail.
}

// DatagramHandler processes a received datagram, whose bytes it must not keep. It returns a reply for the sender, or
// nil. isNew must be set only if the datagram is authentic and cannot be a replay.
type DatagramHandler func(b []byte) (reply []byte, isNew bool)

// DatagramCarrier is implemented by both data planes. Only the goroutine that calls Plane.Wait may call its methods.
type DatagramCarrier interface {
	// SendDatagrams sends each datagram on every rail that both nodes have. It never blocks, and treats a failure like
	// packet loss.
	SendDatagrams([]Datagram)
	// HandleDatagrams sets the function that Plane.Wait calls for each datagram. Wait returns after a new one.
	HandleDatagrams(DatagramHandler)
}

// DatagramCounter is implemented by both data planes. Any goroutine may call its method.
type DatagramCounter interface {
	// FailedDatagrams returns how often the kernel has refused a datagram of SendDatagrams on a rail, for example
	// because the socket's buffer was full or a route was missing.
	FailedDatagrams() uint64
}

// These limits bound the CPU time that forged or replayed datagrams can take from the daemon.
const (
	// A DatagramGate admits unwantedMax datagrams that are not new in each gatePeriod.
	unwantedMax = 32
	gatePeriod  = 100 * time.Millisecond
	// copiesMax is the number of further copies that a new datagram may have: for each rail, one under each of two keys.
	// The gate admits those besides, up to a total of allowanceMax.
	copiesMax    = 2*rules.RailsMax - 1
	allowanceMax = 1024
)

// DatagramGate passes datagrams to a handler, and closes for the rest of a period during a flood. The zero value drops
// all datagrams.
type DatagramGate struct {
	Handler DatagramHandler

	periodEnd rules.Time
	allowance int // allowance is the number of datagrams that are not new and may still pass before periodEnd.
}

// OpensAt returns when a closed gate opens again, or 0 if the gate is open.
func (g *DatagramGate) OpensAt(now rules.Time) rules.Time {
	if g.allowance > 0 || now >= g.periodEnd {
		return 0
	}
	return g.periodEnd
}

// Pass calls the handler unless the gate is closed, and returns its results.
func (g *DatagramGate) Pass(now rules.Time, b []byte) (reply []byte, isNew bool) {
	if now >= g.periodEnd {
		g.periodEnd, g.allowance = now.Add(gatePeriod), max(g.allowance, unwantedMax)
	}
	if g.allowance == 0 {
		return nil, false
	}
	if g.Handler != nil {
		reply, isNew = g.Handler(b)
	}
	if isNew {
		g.allowance = min(g.allowance+copiesMax, allowanceMax)
	} else {
		g.allowance--
	}
	return reply, isNew
}
