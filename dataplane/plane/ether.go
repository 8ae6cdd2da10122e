package plane

import (
	"fmt"
	"net"
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/wire"
)

// sendPatience is how long a full queue of the interface may hold up one Send. A queue
// that is full for longer (a paused link) loses the rest of the frames, as a wire does.
const sendPatience = 20 * time.Millisecond

const EtherHeader = 14 // destination, source, EtherType

// Ether sends frames right behind the EtherType.
type Ether struct {
	out      *rawSender
	rail     int
	Link     Link
	requests int // socket for requests, of the network namespace it was opened in
	cluster  uint64
	Joined   [6]byte // multicast address of the group; zero: none
	group    net.Addr
	peers    [rules.Slots]net.Addr
	fanOut   fanOut
}

// OpenEther opens the transport of a rail at its device.
func OpenEther(link Link, opt *Options, rail int) (*Ether, error) {
	if link.MAC == [6]byte{} {
		return nil, fmt.Errorf("open interface %s: it has no Ethernet address, choose transport %q", link.Name, TransportUDP)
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
	return &Ether{rail: rail, out: out, Link: link, requests: requests, cluster: opt.ClusterID}, nil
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
	if err := Multicast(e.requests, unix.SIOCADDMULTI, e.Link.Name, mac); err != nil {
		return fmt.Errorf("join %s on %s (needs CAP_NET_ADMIN): %w", net.HardwareAddr(mac[:]), e.Link.Name, err)
	}
	e.Joined, e.group = mac, rawAddr(mac)
	return nil
}

// LeaveGroup implements Transport.
func (e *Ether) LeaveGroup() error {
	mac := e.Joined
	if mac == [6]byte{} {
		return nil
	}
	e.Joined, e.group = [6]byte{}, nil
	if err := Multicast(e.requests, unix.SIOCDELMULTI, e.Link.Name, mac); err != nil {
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
	for i := range r.Seats {
		if s := &r.Seats[i]; len(s.Rails) > e.rail && s.Rails[e.rail].MAC != [6]byte{} {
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
	if err := e.out.within(sendPatience); err != nil {
		return fmt.Errorf("send on %s: %w", e.Link.Name, err)
	}
	if wire.Addressee(frame) == rules.ToAll && e.group != nil {
		if err := e.out.write(frame, e.group); err != nil {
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
	if err := e.out.within(sendPatience); err != nil {
		return err
	}
	return e.out.write(frame, rawAddr(mac))
}

// Close implements Transport.
func (e *Ether) Close() error {
	unix.Close(e.requests)
	return e.out.close()
}

// RequestSocket opens a socket for requests to interfaces of the calling thread's network namespace.
func RequestSocket() (int, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	return fd, os.NewSyscallError("socket", err)
}

// Multicast adds an address to those the interface receives, or takes it away. The
// kernel keeps it for the interface, not for a socket: it outlives the process.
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
		return nil // gone already, perhaps with an earlier incarnation of the interface
	}
	return os.NewSyscallError("ioctl", errno)
}
