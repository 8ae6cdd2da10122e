package rpc

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"time"

	"rollcall/control"
)

// These limits apply to outbound connections.
const (
	dialTimeout       = time.Second
	idleClientTimeout = 20 * time.Second  // shorter than any server's idleTimeout
	idleMax           = 2 * control.Slots // idle connections of one pool: a group and the level above it
	replyIdleMax      = 128               // idle connections that were opened for low-priority replies
)

// purpose says why a connection is opened.
type purpose int

const (
	forRequest  purpose = iota // a query or a deferrable message; the server decides the priority by our address
	forPriority                // any other message; the ClientHello asks for priority
	forReply                   // a low-priority reply; the handshake is subject to our own rate limit
)

// These are the context keys under which a request passes its purpose and its own context to dial.
type (
	purposeKey struct{}
	requestKey struct{}
)

func withPurpose(ctx context.Context, why purpose) context.Context {
	return context.WithValue(ctx, purposeKey{}, why)
}

// bindDial makes a dial for the request end when the request does. net/http passes only the values of a request's
// context to its dialer, and would let the dial continue.
func bindDial(r *http.Request) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), requestKey{}, r.Context()))
}

// BindTo sets the source address of all connections, for a process that simulates several nodes. It must be called
// before the first RPC.
func (s *Sender) BindTo(source netip.Addr) { s.rails.local = &net.TCPAddr{IP: source.AsSlice()} }

// newClient returns a client that keeps at most limit idle connections, each for the given time.
func (s *Sender) newClient(idle time.Duration, limit int) http.Client {
	return http.Client{
		Timeout: sendTimeout,
		Transport: &observingTransport{s, &http.Transport{
			DialTLSContext:      s.dial,
			IdleConnTimeout:     idle,
			MaxIdleConnsPerHost: 1,
			MaxIdleConns:        limit,
			DisableCompression:  true,
		}},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// dial opens a connection on the first rail that works, and secures it with the current keys.
func (s *Sender) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if request, ok := ctx.Value(requestKey{}).(context.Context); ok {
		ctx = request
	}
	why, _ := ctx.Value(purposeKey{}).(purpose)
	c, err := s.attempts.connect(ctx, address, func(ctx context.Context) (net.Conn, error) {
		return s.rails.dial(ctx, network, address)
	})
	if err != nil {
		return nil, err
	}
	if why == forPriority {
		s.peers.noteDialed(c)
	}
	secured, err := s.secure(ctx, c, why)
	if err != nil {
		c.Close()
		return nil, fmt.Errorf("TLS handshake: %w", err)
	}
	return secured, nil
}

// secure runs the client's side of the handshake. Only a host that has accepted the connection uses up the rate limit.
func (s *Sender) secure(ctx context.Context, c net.Conn, why purpose) (*tls.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	config, gate := s.identity.clientTLS(), &s.gate
	switch why {
	case forPriority:
		config.NextProtos = append(config.NextProtos, priorityProtocol)
	case forReply:
		if err := s.replyRate.wait(ctx); err != nil {
			return nil, err
		}
		gate = &s.replyGate
	}
	gated := &gatedConn{Conn: c}
	gated.enter(gate)
	defer gated.leave()
	secured := tls.Client(gated, config)
	return secured, secured.HandshakeContext(ctx)
}
