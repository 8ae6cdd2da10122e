package apiserver

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"sync"
	"time"

	"rollcall/cmd/internal/daemon/unixsock"
	"rollcall/view/publish"
)

// These are the limits on concurrent connections to the API socket, in total and per user. They do not apply to root.
const (
	maxConns        = 512
	maxConnsPerUser = 64
)

// maxRejections is how many excess connections can receive an error response concurrently. Further connections are
// closed without one.
const maxRejections = 16

// limitListener prevents a single user from exhausting the daemon's connections.
type limitListener struct {
	net.Listener
	maxPerUser int
	conns      *unixsock.Quota
	rejecting  chan struct{}

	mu      sync.Mutex
	budgets map[uint32]*budget
}

func limitAPIConns(l net.Listener) *limitListener {
	return newLimitListener(l, maxConns, maxConnsPerUser)
}

func newLimitListener(l net.Listener, maxTotal, maxPerUser int) *limitListener {
	return &limitListener{
		Listener: l, maxPerUser: maxPerUser, conns: unixsock.NewQuota(maxTotal, maxPerUser),
		rejecting: make(chan struct{}, maxRejections), budgets: map[uint32]*budget{},
	}
}

// Limited returns a listener for use with Serve that admits at most the given number of concurrent connections from l.
// Excess connections receive status 503. On a Unix socket, root is exempt.
func Limited(l net.Listener, limit int) net.Listener { return newLimitListener(l, limit, limit) }

// peerConn is an accepted connection together with the credentials of its peer.
type peerConn struct {
	net.Conn
	peer     unixsock.Peer
	meter    *meter
	closed   sync.Once
	listener *limitListener
}

func (l *limitListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		p := unixsock.Anonymous
		if _, local := c.(*net.UnixConn); local {
			if p, err = unixsock.PeerOf(c); err != nil {
				unixsock.Release(c)
				continue
			}
		}
		if l.conns.Acquire(p.UID) {
			return &peerConn{Conn: c, peer: p, meter: l.meterFor(p.UID), listener: l}, nil
		}
		select {
		case l.rejecting <- struct{}{}:
			go func() {
				l.reject(&peerConn{Conn: c, meter: l.meterFor(p.UID)})
				<-l.rejecting
			}()
		default:
			unixsock.Release(c)
		}
	}
}

// reject responds with status 503 and closes c. It reads the request first, because a client whose connection is closed
// while it is still writing may never see the response.
func (l *limitListener) reject(c *peerConn) {
	defer unixsock.Release(c.Conn) // The connection was never counted.
	_ = c.SetDeadline(time.Now().Add(time.Second))
	_, _ = http.ReadRequest(bufio.NewReader(io.LimitReader(c, headerMax)))
	why := fmt.Sprintf("the limit of %d concurrent connections is reached; close a watch or try again later", l.maxPerUser)
	b, err := json.Marshal(publish.ErrorDocument{Error: why})
	if err == nil {
		_, _ = fmt.Fprintf(c,
			"HTTP/1.1 503 Service Unavailable\r\nContent-Type: application/json\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s\n",
			len(b)+1, b)
	}
}

// meterFor returns a meter for a new connection of a user, or nil if the user has no budget. It also forgets the
// budgets that are no longer needed.
func (l *limitListener) meterFor(uid uint32) *meter {
	if !unixsock.IsLimited(uid) {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.budgets, func(user uint32, b *budget) bool {
		conns, _ := l.conns.Count(user)
		return conns == 0 && b.isFull()
	})
	if l.budgets[uid] == nil {
		l.budgets[uid] = newBudget()
	}
	return &meter{budget: l.budgets[uid]}
}

func (c *peerConn) Close() error {
	c.closed.Do(func() {
		c.listener.conns.Return(c.peer.UID)
		unixsock.Release(c.Conn)
	})
	return nil
}
