package calls

import (
	"cmp"
	"errors"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// What knocks may take: the hosts that answer do so within a round trip.
const (
	knockTimeout = 100 * time.Millisecond
	knocksOpen   = 1024 // sockets of one round; the oldest is given up for the next
	knocksMax    = 4096 // … of all; a round that finds no room is dropped whole, as if lost on its way
)

// Knock finds out whether hosts are there, and returns at once: answered is told of each whose kernel answers a
// connection, be it that nobody listens there. Knocks leave in the order given, none after one that this host had no
// means for, and answers are told in the order in which they came. So who hears of the last has missed no other for
// this host's sake.
func (s *Sender) Knock(addresses []string, answered func(address string)) {
	var knocks []knock
	for _, address := range addresses {
		for _, way := range s.ways.to(address) {
			knocks = append(knocks, knock{address: address, way: way, socket: -1})
		}
	}
	room := int64(min(len(knocks), knocksOpen))
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.knocks.Add(room) > knocksMax || s.context.Err() != nil {
		s.knocks.Add(-room)
		return
	}
	s.done.Go(func() {
		defer s.knocks.Add(-room)
		if err := (&round{knocks: knocks, answered: answered}).run(); err != nil {
			s.log.Warn().Err(err).Msg("a silent group's hosts cannot be asked whether they are there")
		}
	})
}

// knock is one at a host, by one way.
type knock struct {
	address, way string
	socket       int // -1: none is open
}

// round is the knocks that were asked for at once. One goroutine sees to all of them: with one for each, Go would start
// the last first, and the daemon's loop would wait until all had had their turn.
type round struct {
	knocks   []knock
	answered func(address string)
	epoll    int
	open     int // sockets
}

// run sends the knocks, and returns when all are answered or their time is over.
func (r *round) run() (err error) {
	if r.epoll, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC); err != nil {
		return os.NewSyscallError("epoll_create1", err)
	}
	err = unix.SetNonblock(r.epoll, true) // else Go would not watch it
	answers := os.NewFile(uintptr(r.epoll), "knocks")
	defer answers.Close()
	defer func() {
		for i := range r.knocks {
			r.end(i)
		}
	}()
	for i := 0; i < len(r.knocks) && err == nil; i++ {
		if i >= knocksOpen {
			r.hear()
			r.end(i - knocksOpen)
		}
		err = r.send(i)
	}
	return cmp.Or(err, r.await(answers))
}

// send has a knock leave. One to which there is no way is as one that nobody answers.
func (r *round) send(i int) error {
	k := &r.knocks[i]
	family, to := socketAddress(k.way)
	if to == nil {
		return nil
	}
	socket, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return os.NewSyscallError("socket", err)
	}
	k.socket = socket
	r.open++
	switch err := unix.Connect(socket, to); err {
	case nil, unix.EINPROGRESS:
		return os.NewSyscallError("epoll_ctl", unix.EpollCtl(r.epoll, unix.EPOLL_CTL_ADD, socket, &unix.EpollEvent{Events: unix.EPOLLOUT, Fd: int32(i)}))
	case unix.ENOBUFS, unix.ENOMEM, unix.EAGAIN:
		return os.NewSyscallError("connect", err)
	case unix.ECONNREFUSED:
		r.answered(k.address)
	}
	r.end(i)
	return nil
}

// await hears answers until none is missing, or it is too late for them.
func (r *round) await(answers *os.File) error {
	conn, err := answers.SyscallConn()
	if err == nil {
		err = answers.SetReadDeadline(time.Now().Add(knockTimeout))
	}
	if err == nil {
		err = conn.Read(func(uintptr) bool { r.hear(); return r.open == 0 })
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		r.hear() // this goroutine may be what was late
		return nil
	}
	return err
}

// hear tells of the answers that have come.
func (r *round) hear() {
	var events [64]unix.EpollEvent
	for {
		n, err := unix.EpollWait(r.epoll, events[:], 0)
		if err != nil || n == 0 {
			return
		}
		for _, e := range events[:n] {
			k := &r.knocks[e.Fd]
			if why, err := unix.GetsockoptInt(k.socket, unix.SOL_SOCKET, unix.SO_ERROR); err == nil && isAnswer(unix.Errno(why)) {
				r.answered(k.address)
			}
			r.end(int(e.Fd))
		}
	}
}

// isAnswer reports whether a connection that has come to this was taken, or refused, by a host.
func isAnswer(why unix.Errno) bool {
	return why == 0 || why == unix.ECONNREFUSED || why == unix.ECONNRESET
}

// end closes a knock's socket, if it has one. The connection is reset: so no handshake fails at the other end.
func (r *round) end(i int) {
	k := &r.knocks[i]
	if k.socket < 0 {
		return
	}
	_ = unix.EpollCtl(r.epoll, unix.EPOLL_CTL_DEL, k.socket, nil) // a child that is being started has it open, too
	_ = unix.SetsockoptLinger(k.socket, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
	unix.Close(k.socket)
	k.socket = -1
	r.open--
}

// socketAddress is the address of a daemon as rosters have it, for the kernel; nil: it is none.
func socketAddress(way string) (family int, to unix.Sockaddr) {
	at, err := netip.ParseAddrPort(way)
	if err != nil {
		return 0, nil
	}
	addr := at.Addr().Unmap()
	if addr.Is4() {
		return unix.AF_INET, &unix.SockaddrInet4{Addr: addr.As4(), Port: int(at.Port())}
	}
	six := &unix.SockaddrInet6{Addr: addr.As16(), Port: int(at.Port())}
	if addr.Zone() != "" {
		link, err := net.InterfaceByName(addr.Zone())
		if err != nil {
			return 0, nil
		}
		six.ZoneId = uint32(link.Index)
	}
	return unix.AF_INET6, six
}

// sleepThroughKnocks has the kernel keep a connection from a daemon until the caller says something, as TLS does at
// once and a knock never.
func sleepThroughKnocks(_, _ string, c syscall.RawConn) error {
	var err error
	failed := c.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_DEFER_ACCEPT, 1) })
	return cmp.Or(failed, os.NewSyscallError("set TCP_DEFER_ACCEPT", err))
}
