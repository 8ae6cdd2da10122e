package rpc

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"
)

// handshakeTimeout bounds a TLS handshake, unless it is part of an outbound RPC, which sendTimeout bounds.
const handshakeTimeout = 5 * time.Second

// These limits apply to low-priority handshakes, separately in each direction.
const (
	handshakeRate    = 500 // per second
	handshakeBurst   = 256 // enough for a whole group
	handshakeWaitMax = 500 * time.Millisecond
)

// errOverloaded reports that a low-priority handshake would have waited longer than handshakeWaitMax.
var errOverloaded = errors.New("too many low-priority handshakes; the message will be repeated")

// rateLimit is a token bucket for low-priority handshakes. Under overload it rejects the excess before any CPU time is
// spent on it, so the handshakes that it admits finish before their callers give up.
type rateLimit struct {
	mu   sync.Mutex
	next time.Time // when the next token becomes available
}

// reserve takes a token and returns how long to wait for it. It takes none if the wait would be too long.
func (r *rateLimit) reserve(now time.Time) (wait time.Duration, ok bool) {
	const each = time.Second / handshakeRate
	r.mu.Lock()
	defer r.mu.Unlock()
	if full := now.Add(-(handshakeBurst - 1) * each); r.next.Before(full) {
		r.next = full
	}
	if wait = r.next.Sub(now); wait > handshakeWaitMax {
		return 0, false
	}
	r.next = r.next.Add(each)
	return wait, true
}

// wait returns when the caller may start a handshake.
func (r *rateLimit) wait(ctx context.Context) error {
	wait, ok := r.reserve(time.Now())
	if !ok {
		return errOverloaded
	}
	if wait <= 0 {
		return nil
	}
	select {
	case <-time.After(wait):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// gatedConn lets only one of the handshakes that share a gate compute at a time. Otherwise a burst of handshakes would
// fill Go's run queues, and the daemon's loop would wait behind them. A handshake releases the gate whenever it uses
// the network, so a slow peer delays no other handshake.
type gatedConn struct {
	net.Conn
	gate *sync.Mutex // nil outside the handshake
}

// enter takes the gate. Only the goroutine that runs the handshake may call enter and leave.
func (c *gatedConn) enter(gate *sync.Mutex) {
	gate.Lock()
	c.gate = gate
}

// leave releases the gate, if the connection has entered one.
func (c *gatedConn) leave() {
	if c.gate != nil {
		c.gate.Unlock()
		c.gate = nil
	}
}

func (c *gatedConn) Read(b []byte) (int, error) {
	if c.gate != nil {
		c.gate.Unlock()
		defer c.gate.Lock()
	}
	return c.Conn.Read(b)
}

func (c *gatedConn) Write(b []byte) (int, error) {
	if c.gate != nil {
		c.gate.Unlock()
		defer c.gate.Lock()
	}
	return c.Conn.Write(b)
}
