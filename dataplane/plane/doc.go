// Package plane contains what the kernel and socket data planes share: the Plane interface through which the daemon
// drives them, its options, its status report, and the sockets for sending. Start with plane.go.
//
// A data plane has eight registers (Paxos acceptor states), one for each rules.Place, and one tally for each of the
// four levels. At level 0 a node has one register, for its slot in its own group. At each higher level it can have two:
// one as the leader of a lower group, and one for a seat (a voting slot). Each frame identifies its register. Above
// level 0, frames always use UDP and may cross routers, regardless of the transport of level 0.
//
// # Rails
//
// A data plane serves one to four interfaces, called rails (see control/rules/rail.go). Each rail has its own addresses
// and its own transport, while all rails share the registers and tallies. A frame's destination address determines its
// rail, so each rail must be a separate network. If two interfaces are in the same network, the kernel answers ARP
// requests for both addresses on either one, unless arp_ignore prevents that.
//
// Devices and addresses may change while a data plane runs (see link.go). The data plane follows the device that
// currently has the configured name. Its Description carries a warning for as long as a problem lasts, and gives the
// endpoints at which peers can now reach the node.
//
// # Datagrams
//
// The daemons also exchange packets of their own through the UDP sockets of the rails (see datagram.go).
//
// # Wakes
//
// A wake is a reason for the daemon to read the register and the tally, which hold the details. Wakes may be merged or
// spurious. The exceptions are WakeHandOver and WakeInstance, which stand for a received frame and are never spurious.
// After the kernel's event ring overflows, and after pinned state is adopted, Wait reports every other wake that could
// apply. If one of the two exceptions is lost, the peer that caused it repeats its frame.
//
// This package is not supported for other programs, so it can change in any release.
package plane
