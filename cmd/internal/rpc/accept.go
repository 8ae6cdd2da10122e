package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"slices"
	"syscall"
	"time"

	"github.com/rs/zerolog"
)

// acceptor is the net.Listener of the HTTP server. It drains the kernel's backlog continuously and returns connections
// whose handshake is complete, so a priority connection never queues behind low-priority ones.
type acceptor struct {
	net.Listener
	server *Server
	log    zerolog.Logger
	ctx    context.Context // ends with the server
	ready  chan net.Conn
	closed chan struct{} // closed when the listener is closed
}

func newAcceptor(ctx context.Context, s *Server, l net.Listener) *acceptor {
	a := &acceptor{
		Listener: l, server: s, ctx: ctx, ready: make(chan net.Conn), closed: make(chan struct{}),
		log: s.Log.Sample(&zerolog.BurstSampler{Burst: 5, Period: time.Minute}),
	}
	go a.run()
	return a
}

// Accept implements net.Listener.
func (a *acceptor) Accept() (net.Conn, error) {
	select {
	case c := <-a.ready:
		return c, nil
	case <-a.closed:
		return nil, net.ErrClosed
	case <-a.ctx.Done():
		return nil, net.ErrClosed
	}
}

// acceptRetryDelay is the pause after a failure to accept a connection.
const acceptRetryDelay = 20 * time.Millisecond

// run accepts connections until the listener is closed. Every other error is temporary: the host lacks memory or
// descriptors, or Linux reports a network error of the new connection, as accept(2) describes.
func (a *acceptor) run() {
	s := a.server
	for {
		raw, err := a.Listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			close(a.closed)
			return
		}
		if err != nil {
			a.log.Warn().Err(err).Msg("failed to accept an RPC connection; retrying")
			time.Sleep(acceptRetryDelay)
			continue
		}
		s.connections.Add(1)
		setTCPKeepAlive(raw, false)
		to := poolNew
		if s.Sender != nil && s.Sender.peers.hasHost(remoteHost(raw)) {
			to = poolPriority
		}
		go a.secure(s.inbound.add(raw, to))
	}
}

var errClientGaveUp = errors.New("the client gave up before this daemon could answer; check whether this host is overloaded")

// secure runs the handshake and hands the connection to the HTTP server.
func (a *acceptor) secure(c *inboundConn) {
	ctx, cancel := context.WithTimeout(a.ctx, handshakeTimeout)
	defer cancel()
	secured := tls.Server(c, a.server.Identity.serverTLSIf(func(hello *tls.ClientHelloInfo) error {
		err := a.server.admit(ctx, c, hello)
		if err == nil && hasHungUp(c.Conn) { // A server that is behind would otherwise compute only useless handshakes.
			err = errClientGaveUp
		}
		return err
	}))
	err := secured.HandshakeContext(ctx)
	c.leave()
	if err != nil {
		c.Close()
		a.report(c, err)
		return
	}
	select {
	case a.ready <- secured:
	case <-a.ctx.Done():
		c.Close()
	}
}

// report counts and logs a failed handshake. It ignores TCP probes, which end with a reset, and connections that this
// server closed itself.
func (a *acceptor) report(c net.Conn, err error) {
	if errors.Is(err, syscall.ECONNRESET) || errors.Is(err, net.ErrClosed) || a.ctx.Err() != nil {
		return
	}
	a.server.rejected.Add(1)
	if errors.Is(err, errOverloaded) {
		a.log.Info().Stringer("from", c.RemoteAddr()).Msg("too many nodes connect at once; some have to retry")
		return
	}
	a.log.Warn().Stringer("from", c.RemoteAddr()).Str("why", err.Error()).Msg("rejected an RPC connection")
}

// admit classifies a connection by its ClientHello, and returns when the handshake may use the CPU.
func (s *Server) admit(ctx context.Context, c *inboundConn, hello *tls.ClientHelloInfo) error {
	to := poolBusy
	if slices.Contains(hello.SupportedProtos, priorityProtocol) {
		to = poolPriority
	}
	if s.inbound.move(c, to) {
		return nil
	}
	if err := s.rate.wait(ctx); err != nil {
		c.reset()
		return err
	}
	c.enter(&s.gate)
	return nil
}

// track is the HTTP server's ConnState hook.
func (s *Server) track(secured net.Conn, state http.ConnState) {
	switch c := inboundOf(secured); state {
	case http.StateActive:
		s.inbound.move(c, poolBusy)
	case http.StateIdle:
		s.inbound.move(c, poolIdle)
	case http.StateHijacked: // an upgraded connection, which stays open for as long as its user wants
		s.inbound.forget(c)
		setTCPKeepAlive(c.Conn, true)
	}
}

func inboundOf(secured net.Conn) *inboundConn { return secured.(*tls.Conn).NetConn().(*inboundConn) }

// connKey is the context key of the *inboundConn that carries a request.
type connKey struct{}

func withConn(ctx context.Context, secured net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, inboundOf(secured))
}

// promote gives priority to the connection that carries a request.
func (s *Server) promote(r *http.Request) {
	if c, ok := r.Context().Value(connKey{}).(*inboundConn); ok {
		s.inbound.move(c, poolPriority)
	}
}
