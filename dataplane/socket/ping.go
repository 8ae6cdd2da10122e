package socket

import (
	"time"

	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
)

// overflowMemory is how long replies to pings report that the socket has dropped packets. It must exceed the time for
// which a sender waits for a reply.
const overflowMemory = 10 * time.Second

// dropWatch remembers when a socket last dropped packets. It reads the counter only for pings, so heartbeats do not
// pay for it, and a drop dates from the first ping after it.
type dropWatch struct {
	drops uint32     // drops is the socket's counter, as last read.
	until rules.Time // until is when the last drop is no longer recent, or 0 if there was none.
}

// hasOverflowed reports whether a socket has recently dropped packets.
func (s *Plane) hasOverflowed(fd int) bool {
	now := plane.Now()
	if drops := plane.SocketDrops(fd); drops != s.drops[fd].drops {
		s.drops[fd] = dropWatch{drops, now.Add(overflowMemory)}
	}
	return now < s.drops[fd].until
}

// answerPing sends the reply that Serve has built for a ping. It uses the ping's traffic class, as the BPF programs do,
// and marks the reply if the socket has overflowed. A failed send is treated like packet loss.
func (s *Plane) answerPing(in receiver, request, reply []byte, to unix.Sockaddr) {
	ping, _ := wire.ParseFrame(request[:wire.FrameLen], s.keys)
	dscp, hasDSCP := ping.PingDSCP()
	if s.hasOverflowed(in.descriptor()) {
		ping.AnswerPing(rules.HealthOverflowed)
		wire.AppendFrame(reply[:0], &ping, s.keys) // This overwrites the frame and keeps the padding.
	}
	if u, isUDP := in.(*udpReceiver); isUDP && hasDSCP {
		_, isIPv4 := to.(*unix.SockaddrInet4)
		unix.Sendmsg(u.Socket, reply, plane.DSCPMessage(isIPv4, dscp), to, unix.MSG_DONTWAIT)
	} else {
		in.answer(reply, to)
	}
}
