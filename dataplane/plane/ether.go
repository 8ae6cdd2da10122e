package plane

import (
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/wire"
)

// sendTimeout limits how long a full transmit queue can block one Send. If the queue stays full for longer, as on a
// paused link, the remaining frames are lost.
const sendTimeout = 20 * time.Millisecond

// EtherHeader is the length in bytes of the destination, source and EtherType.
const EtherHeader = 14

// Ether is the Transport that sends frames directly over Ethernet, without IP.
type Ether struct {
	out         *rawSender
	rail        int
	Link        Link
	ioctlSocket int // a socket for ioctls, in the network namespace of the device
	cluster     uint64
	Joined      [6]byte                        // the group's multicast address, or zero if none is joined
	group       atomic.Pointer[multicastGroup] // the same for other goroutines, or nil
	peers       [rules.Slots]net.Addr
	fanOut      fanOut
}

// multicastGroup is a multicast address in both of the forms that are needed.
type multicastGroup struct {
	mac [6]byte
	to  net.Addr
}

// HasJoined reports whether mac is the multicast address of the group. Any goroutine may call it.
func (e *Ether) HasJoined(mac [6]byte) bool {
	group := e.group.Load()
	return group != nil && group.mac == mac
}

// OpenEther opens the Ethernet transport of a rail.
func OpenEther(link Link, opt *Options, rail int) (*Ether, error) {
	if link.MAC == [6]byte{} {
		return nil, fmt.Errorf("interface %s has no Ethernet address: choose transport %q", link.Name, TransportUDP)
	}
	requests, err := RequestSocket()
	if err != nil {
		return nil, err
	}
	out, err := openRaw(link, opt.EtherType)
	if err != nil {
		unix.Close(requests)
		return nil, err
	}
	return &Ether{rail: rail, out: out, Link: link, ioctlSocket: requests, cluster: opt.ClusterID}, nil
}

// SetGroup implements Transport.
func (e *Ether) SetGroup(group uint16) error {
	mac := GroupMAC(e.cluster, 0, group, e.rail)
	if mac == e.Joined {
		return nil
	}
	if err := e.LeaveGroup(); err != nil {
		return err
	}
	if err := Multicast(e.ioctlSocket, unix.SIOCADDMULTI, e.Link.Name, mac); err != nil {
		return fmt.Errorf("join %s on %s (needs CAP_NET_ADMIN): %w", net.HardwareAddr(mac[:]), e.Link.Name, err)
	}
	e.Joined = mac
	e.group.Store(&multicastGroup{mac, rawAddr(mac)})
	return nil
}

// LeaveGroup implements Transport.
func (e *Ether) LeaveGroup() error {
	mac := e.Joined
	if mac == [6]byte{} {
		return nil
	}
	e.Joined = [6]byte{}
	e.group.Store(nil)
	if err := Multicast(e.ioctlSocket, unix.SIOCDELMULTI, e.Link.Name, mac); err != nil {
		return fmt.Errorf("leave %s on %s: %w", net.HardwareAddr(mac[:]), e.Link.Name, err)
	}
	return nil
}

// SetPeers implements Transport.
func (e *Ether) SetPeers(level uint8, r *rules.Roster) {
	if level != 0 {
		return
	}
	clear(e.peers[:])
	for i := range r.Entries {
		if s := &r.Entries[i]; len(s.Rails) > e.rail && s.Rails[e.rail].MAC != [6]byte{} {
			e.peers[s.Slot] = rawAddr(s.Rails[e.rail].MAC)
		}
	}
}

// Send implements Transport.
func (e *Ether) Send(level uint8, frame []byte, to rules.Bitmap) error {
	if to.Empty() {
		return nil
	}
	if level != 0 {
		return ErrNoAddress
	}
	if err := e.out.setTimeout(sendTimeout); err != nil {
		return fmt.Errorf("send on %s: %w", e.Link.Name, err)
	}
	if group := e.group.Load(); group != nil && wire.Addressee(frame) == rules.ToAll {
		if err := e.out.write(frame, group.to); err != nil {
			return fmt.Errorf("send to the group: %w", err)
		}
		return nil
	}
	return e.fanOut.send(to, func(s uint16) error {
		if e.peers[s] == nil {
			return ErrNoAddress
		}
		return e.out.write(frame, e.peers[s])
	})
}

// SendTo sends a frame to a hardware address.
func (e *Ether) SendTo(mac [6]byte, frame []byte) error {
	if err := e.out.setTimeout(sendTimeout); err != nil {
		return err
	}
	return e.out.write(frame, rawAddr(mac))
}

// Close implements Transport.
func (e *Ether) Close() error {
	unix.Close(e.ioctlSocket)
	return e.out.close()
}

// RequestSocket opens a socket for ioctls on the interfaces of the calling thread's network namespace.
func RequestSocket() (int, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	return fd, os.NewSyscallError("socket", err)
}

// Multicast adds a multicast address to an interface (SIOCADDMULTI) or removes it (SIOCDELMULTI). The membership
// belongs to the interface and not to the socket, so it outlives the process.
func Multicast(fd int, request uint, ifname string, mac [6]byte) error {
	var req struct {
		name   [unix.IFNAMSIZ]byte
		family uint16 // AF_UNSPEC
		addr   [14]byte
		_      [8]byte
	}
	copy(req.name[:unix.IFNAMSIZ-1], ifname)
	copy(req.addr[:], mac[:])
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), uintptr(request), uintptr(unsafe.Pointer(&req)))
	if errno == 0 {
		return nil
	}
	if request == unix.SIOCDELMULTI && errno == unix.ENOENT {
		return nil // It is already gone, perhaps because the interface was recreated.
	}
	return os.NewSyscallError("ioctl", errno)
}
