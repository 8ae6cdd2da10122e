package rpc

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"
	"time"
)

// dialTimeout limits an attempt to open a TCP connection.
const dialTimeout = time.Second

// purpose says why a connection is opened.
type purpose int

const (
	forRequest  purpose = iota // a query or a deferrable message; the server decides the priority by our address
	forPriority                // any other message; the ClientHello asks for priority
	forReply                   // a low-priority reply; the handshake is subject to our own rate limit
)

// BindTo sets the source address of all connections, for a process that simulates several nodes. It must be called
// before the first RPC.
func (s *Sender) BindTo(source netip.Addr) { s.rails.local = &net.TCPAddr{IP: source.AsSlice()} }

// connect opens a connection on the first rail that works, and secures it with the current keys.
func (s *Sender) connect(ctx context.Context, address string, why purpose, deadline time.Time) (*outboundConn, error) {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	began := time.Now()
	c, err := s.attempts.connect(ctx, address, func(ctx context.Context) (net.Conn, error) {
		return s.rails.dial(ctx, "tcp", address)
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
	return newOutboundConn(secured, began), nil
}

// secure runs the client's side of the handshake. Only a host that has accepted the connection uses up the rate limit.
func (s *Sender) secure(ctx context.Context, c net.Conn, why purpose) (*tls.Conn, error) {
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
