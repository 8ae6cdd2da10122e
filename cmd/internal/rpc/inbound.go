package rpc

import (
	"net"
	"sync"
	"time"
)

// pool is a class of inbound connections with a limit of its own. A connection that enters a full pool evicts the one
// that has been inactive for longest, so the server never stops accepting.
type pool int

const (
	poolNew      pool = iota // the ClientHello has not been read yet
	poolBusy                 // low priority, in a handshake or a request
	poolIdle                 // low priority, between requests
	poolPriority             // founders, voters, leaders and members of this node's group
	pools
)

// poolMax holds the limit of each pool.
var poolMax = [pools]int{poolNew: 256, poolBusy: 768, poolIdle: 256, poolPriority: 2048}

// newConnGrace is how long a connection in poolNew is safe from eviction. It keeps the accept loop from evicting
// connections whose ClientHello has arrived and only waits for a goroutine to read it.
const newConnGrace = 100 * time.Millisecond

// inboundConn is an accepted connection.
type inboundConn struct {
	gatedConn
	table *inbound
	pool  pool // guarded by table.mu
}

// Close closes the connection and removes it from its pool.
func (c *inboundConn) Close() error {
	c.table.forget(c)
	return c.Conn.Close()
}

// reset closes the connection without a TLS alert, which the caller would report as a problem with its keys, and
// without leaving a socket in TIME_WAIT.
func (c *inboundConn) reset() {
	if tcp, ok := c.Conn.(interface{ SetLinger(int) error }); ok {
		_ = tcp.SetLinger(0) // fails only if the connection is closed already
	}
	c.Close()
}

// inbound tracks the connections of a server, across all its listeners.
type inbound struct {
	mu    sync.Mutex
	pools [pools]lru[*inboundConn, time.Time] // with the time of the last activity
}

// add starts to track a connection. If poolNew is full, add waits for room for at most newConnGrace.
func (in *inbound) add(raw net.Conn, to pool) *inboundConn {
	for to == poolNew && !in.hasRoomForNew() {
		time.Sleep(time.Millisecond)
	}
	c := &inboundConn{gatedConn: gatedConn{Conn: raw}, table: in}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.put(c, to)
	return c
}

func (in *inbound) hasRoomForNew() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.pools[poolNew].len() < poolMax[poolNew] {
		return true
	}
	_, since := in.pools[poolNew].oldest()
	return time.Since(since) >= newConnGrace
}

// move records activity on a connection and moves it to a pool. A priority connection stays one. move reports whether
// the connection has priority.
func (in *inbound) move(c *inboundConn, to pool) (priority bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if c.pool == poolPriority {
		to = poolPriority
	}
	if in.pools[c.pool].remove(c) {
		in.put(c, to)
	}
	return to == poolPriority
}

func (in *inbound) put(c *inboundConn, to pool) {
	c.pool = to
	in.pools[to].put(c, time.Now())
	if evicted, _, ok := in.pools[to].trim(poolMax[to]); ok {
		go evicted.Conn.Close() // Close waits for the goroutine that reads from the connection
	}
}

// forget stops tracking a connection.
func (in *inbound) forget(c *inboundConn) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.pools[c.pool].remove(c)
}
