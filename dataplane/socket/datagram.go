package socket

import (
	"golang.org/x/sys/unix"

	"rollcall/dataplane/plane"
)

var _ plane.DatagramCarrier = (*Plane)(nil)

// SendDatagrams implements plane.DatagramCarrier.
func (s *Plane) SendDatagrams(all []plane.Datagram) { s.out.SendDatagrams(all) }

// FailedDatagrams implements plane.DatagramCounter.
func (s *Plane) FailedDatagrams() uint64 { return s.out.FailedDatagrams() }

// HandleDatagrams implements plane.DatagramCarrier.
func (s *Plane) HandleDatagrams(h plane.DatagramHandler) { s.datagrams.Handler = h }

// serveDatagram handles a packet and returns true if it is a datagram. A new datagram ends the Wait in progress.
func (s *Plane) serveDatagram(in receiver, packet []byte, from unix.Sockaddr) bool {
	if _, isUDP := in.(*udpReceiver); !isUDP || !plane.IsDatagram(packet) {
		return false
	}
	reply, isNew := s.datagrams.Pass(plane.Now(), packet)
	if len(reply) > 0 {
		in.answer(reply, from) // A failed send is treated like packet loss.
	}
	s.hasNewDatagram = s.hasNewDatagram || isNew
	return true
}
