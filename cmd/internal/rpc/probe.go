package rpc

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// These limits apply to TCP probes. The timeout is short because a live host answers within one round trip.
const (
	probeTimeout = 100 * time.Millisecond
	// probesOpenMax is the number of sockets that one round keeps open. The oldest is closed to make room for the next.
	probesOpenMax = 1024
	// probeSocketsMax is the number of sockets of all rounds. A round that exceeds it is dropped whole, as if the
	// network had lost it.
	probeSocketsMax = 4096
)

// Probe sends a TCP probe to each address, in the order given, and returns immediately. It calls answered for each host
// whose kernel accepts or refuses the connection, in the order of the answers. If a probe does not leave this host,
// Probe withholds the answers of the last protocol.Witnesses addresses, so that the round counts against no host.
func (s *Sender) Probe(addresses []string, answered func(address string)) {
	r := &round{answered: s.prober.withoutWitnesses(addresses, answered)}
	for _, address := range addresses {
		for _, railAddress := range s.rails.addresses(address) {
			r.probes = append(r.probes, probe{address: address, railAddress: railAddress, socket: -1})
		}
	}
	room := int64(min(len(r.probes), probesOpenMax))
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.prober.sockets.Add(room) > probeSocketsMax || s.context.Err() != nil {
		s.prober.sockets.Add(-room)
		s.prober.noteFault()
		return
	}
	s.done.Go(func() {
		defer s.prober.sockets.Add(-room)
		s.runRound(r)
	})
}

// runRound runs one round. It reports no answer until it knows whether all probes have left.
func (s *Sender) runRound(r *round) {
	overflows := s.prober.overflows()
	if err := r.start(); err != nil {
		s.probesFailed(err)
		return
	}
	defer r.close()
	err := r.sendAll()
	if err == nil && s.prober.overflows() > overflows {
		err = errNeighborTableFull
	}
	if err != nil {
		s.probesFailed(err)
	}
	if err := r.await(); err != nil {
		s.probesFailed(err)
	}
}

func (s *Sender) probesFailed(err error) {
	if s.prober.noteFault() {
		s.log.Warn().Err(err).Msg("failed to send TCP probes, so silent nodes stay in the view longer")
	}
}

// probe is a connection attempt to one host over one rail.
type probe struct {
	address, railAddress string
	socket               int // socket is -1 if none is open.
}

// round is the set of probes from one call of Probe. A single goroutine handles all of them. With one goroutine per
// probe, Go would start the last one first, and the daemon's loop would have to wait until all of them had run.
type round struct {
	probes   []probe
	answered func(address string)
	epoll    int
	poller   *os.File // wraps epoll, so that Go's runtime can wait for it
	open     int      // the number of open sockets
	answers  []string // not yet reported
}

// start creates the round's epoll instance.
func (r *round) start() (err error) {
	if r.epoll, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC); err != nil {
		return os.NewSyscallError("epoll_create1", err)
	}
	if err := unix.SetNonblock(r.epoll, true); err != nil { // Go's poller only watches nonblocking descriptors.
		unix.Close(r.epoll)
		return os.NewSyscallError("fcntl", err)
	}
	r.poller = os.NewFile(uintptr(r.epoll), "probes")
	return nil
}

func (r *round) close() {
	for i := range r.probes {
		r.end(i)
	}
	r.poller.Close()
}

// sendAll sends the probes. It returns an error if this host could not send a probe to some address on any rail.
func (r *round) sendAll() (unsent error) {
	sent := false // to the current address
	for i := range r.probes {
		if i >= probesOpenMax {
			r.collect()
			r.end(i - probesOpenMax)
		}
		k, err := &r.probes[i], r.send(i)
		if err != nil {
			r.end(i)
		}
		sent = sent || err == nil
		last := i+1 == len(r.probes) || r.probes[i+1].address != k.address
		if unsent == nil && err != nil && (!isNoRoute(err) || last && !sent) {
			unsent = fmt.Errorf("probe %s: %w", k.railAddress, err)
		}
		sent = sent && !last
	}
	return unsent
}

// isNoRoute reports whether err is what a probe gets on a rail that is down. The other rails can make up for it.
func isNoRoute(err error) bool {
	return errors.Is(err, unix.ENETUNREACH) || errors.Is(err, unix.EHOSTUNREACH) || errors.Is(err, unix.ENETDOWN)
}

// send starts one connection. It returns an error if the probe did not leave this host.
func (r *round) send(i int) error {
	k := &r.probes[i]
	at, err := netip.ParseAddrPort(k.railAddress)
	if err != nil {
		return nil // no host can be reached at such an address, whatever the state of this one
	}
	family, to, err := socketAddress(at)
	if err != nil {
		return err
	}
	socket, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return os.NewSyscallError("socket", err)
	}
	k.socket = socket
	r.open++
	switch err := unix.Connect(socket, to); err {
	case nil, unix.EINPROGRESS:
		return os.NewSyscallError("epoll_ctl",
			unix.EpollCtl(r.epoll, unix.EPOLL_CTL_ADD, socket, &unix.EpollEvent{Events: unix.EPOLLOUT, Fd: int32(i)}))
	case unix.ECONNREFUSED:
		r.answers = append(r.answers, k.address)
		r.end(i)
		return nil
	default: // for example, no free port, no memory, no route, or a local policy
		return os.NewSyscallError("connect", err)
	}
}

// await reports answers until none is missing or probeTimeout has passed.
func (r *round) await() error {
	conn, err := r.poller.SyscallConn()
	if err == nil {
		err = r.poller.SetReadDeadline(time.Now().Add(probeTimeout))
	}
	if err == nil {
		err = conn.Read(func(uintptr) bool { r.report(); return r.open == 0 })
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		r.report() // Answers may have arrived in time while this goroutine was delayed.
		return nil
	}
	return err
}

// report passes on all answers that have arrived.
func (r *round) report() {
	r.collect()
	for _, address := range r.answers {
		r.answered(address)
	}
	r.answers = r.answers[:0]
}

// collect gathers the answers that have arrived.
func (r *round) collect() {
	var events [64]unix.EpollEvent
	for {
		n, err := unix.EpollWait(r.epoll, events[:], 0)
		if err != nil || n == 0 {
			return
		}
		for _, e := range events[:n] {
			k := &r.probes[e.Fd]
			if why, err := unix.GetsockoptInt(k.socket, unix.SOL_SOCKET, unix.SO_ERROR); err == nil && isAnswer(unix.Errno(why)) {
				r.answers = append(r.answers, k.address)
			}
			r.end(int(e.Fd))
		}
	}
}

// isAnswer reports whether a connection's SO_ERROR shows that the remote host accepted or refused it.
func isAnswer(why unix.Errno) bool {
	return why == 0 || why == unix.ECONNREFUSED || why == unix.ECONNRESET
}

// end closes the socket of a probe, if it has one. It resets the connection, so that the peer does not report a failed
// TLS handshake.
func (r *round) end(i int) {
	k := &r.probes[i]
	if k.socket < 0 {
		return
	}
	// Closing is not enough, because a child process that is being started shares the socket.
	_ = unix.EpollCtl(r.epoll, unix.EPOLL_CTL_DEL, k.socket, nil)
	_ = unix.SetsockoptLinger(k.socket, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
	unix.Close(k.socket)
	k.socket = -1
	r.open--
}

// socketAddress converts an address for the kernel.
func socketAddress(at netip.AddrPort) (family int, to unix.Sockaddr, err error) {
	addr := at.Addr().Unmap()
	if addr.Is4() {
		return unix.AF_INET, &unix.SockaddrInet4{Addr: addr.As4(), Port: int(at.Port())}, nil
	}
	six := &unix.SockaddrInet6{Addr: addr.As16(), Port: int(at.Port())}
	if addr.Zone() != "" {
		link, err := net.InterfaceByName(addr.Zone())
		if err != nil {
			return 0, nil, err
		}
		six.ZoneId = uint32(link.Index)
	}
	return unix.AF_INET6, six, nil
}

// AcceptsTCP reports whether a peer's host accepts a connection to its daemon's port on any rail before ctx ends. It
// returns an error if this host could not even try. The peer's daemon notices the connection only if wake is true,
// because its listener waits for data.
func (s *Sender) AcceptsTCP(ctx context.Context, address string, wake bool) (accepted bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	addresses := s.rails.addresses(address)
	results := make(chan error, len(addresses))
	for _, at := range addresses {
		go func() {
			c, err := (&net.Dialer{LocalAddr: s.rails.local, KeepAlive: -1, Control: resetOnClose}).DialContext(ctx, "tcp", at)
			if err == nil {
				if wake {
					_, _ = c.Write([]byte{0})
				}
				c.Close()
			}
			results <- err
		}()
	}
	for range addresses {
		failure := <-results
		if failure == nil {
			return true, nil
		}
		isRefused := isNoRoute(failure) || errors.Is(failure, syscall.ECONNREFUSED) || errors.Is(failure, syscall.EACCES)
		if isLate := os.IsTimeout(failure) || errors.Is(failure, context.Canceled); !isRefused && !isLate {
			err = failure
		}
	}
	return false, err
}

// resetOnClose makes a socket end with a reset, after which the peer does not report a failed TLS handshake. The option
// must be set before the connection exists, because a canceled dial closes the socket itself.
func resetOnClose(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) {
		_ = unix.SetsockoptLinger(int(fd), unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
	})
}
