package vmd

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"rollcall/view/publish"
)

// These are the limits of the migration port.
const (
	// handshakesMax limits the connections that have not been authenticated yet. One command can migrate all VMs of a
	// virtual cluster to this host simultaneously.
	handshakesMax = publish.VirtualMachinesMax
	// sessionsMax limits the authenticated connections.
	sessionsMax = publish.VirtualMachinesMax
	// handshakeSpacing is the minimum time between the cryptographic parts of two handshakes.
	handshakeSpacing = 10 * time.Millisecond
)

// migrationGate authenticates the connections to the migration port, and limits what they cost until then.
type migrationGate struct {
	identity *identityCache
	serve    func(context.Context, *tls.Conn)
	log      zerolog.Logger // log is rate-limited.

	turn     chan struct{} // turn is a semaphore that spaces handshakes.
	sessions chan struct{} // sessions is a semaphore with sessionsMax slots.

	mu         sync.Mutex
	records    publish.VirtualRecords
	guests     map[netip.Addr]bool // guests holds the addresses in records. It is nil until it is needed.
	handshakes []net.Conn          // handshakes holds the unauthenticated connections, oldest first.
}

func newMigrationGate(identity *identityCache, serve func(context.Context, *tls.Conn), log zerolog.Logger) *migrationGate {
	return &migrationGate{
		identity: identity, serve: serve,
		log:  log.Sample(&zerolog.BurstSampler{Burst: 1, Period: time.Minute}),
		turn: make(chan struct{}, 1), sessions: make(chan struct{}, sessionsMax),
	}
}

// setVMs records the VMs that exist on any host. It ignores nil, which means that the daemon has no view.
func (g *migrationGate) setVMs(records publish.VirtualRecords) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if records != nil {
		g.records, g.guests = records, nil
	}
}

// isGuest reports whether an address belongs to a VM. A guest cannot use another address, because of its fence. The
// network alone is not enough, because hosts may have addresses in it too.
func (g *migrationGate) isGuest(addr netip.Addr) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.guests == nil {
		g.guests = map[netip.Addr]bool{}
		for _, r := range g.records {
			for id, at := r.First, r.Address; id <= r.Last && at.IsValid(); id, at = id+1, at.Next() {
				g.guests[at] = true
			}
		}
	}
	return g.guests[addr]
}

// admit takes over a new connection, and does not block.
func (g *migrationGate) admit(ctx context.Context, c net.Conn) {
	if from, ok := c.RemoteAddr().(*net.TCPAddr); ok && g.isGuest(from.AddrPort().Addr().Unmap()) {
		g.reject(c, errors.New("the address belongs to a VM"))
		return
	}
	g.beginHandshake(c)
	go func() {
		conn, err := g.authenticate(ctx, c)
		g.endHandshake(c)
		if err != nil {
			g.reject(c, err)
			return
		}
		select {
		case g.sessions <- struct{}{}:
			g.serve(ctx, conn)
			c.Close()
			<-g.sessions
		default:
			g.reject(c, errors.New("this host is receiving too many VMs"))
		}
	}()
}

// beginHandshake records an unauthenticated connection. At the limit it closes the oldest one, so that idle connections
// cannot lock other hosts out.
func (g *migrationGate) beginHandshake(c net.Conn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.handshakes) == handshakesMax {
		g.handshakes[0].Close()
		g.handshakes = slices.Delete(g.handshakes, 0, 1)
	}
	g.handshakes = append(g.handshakes, c)
}

func (g *migrationGate) endHandshake(c net.Conn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.handshakes = slices.DeleteFunc(g.handshakes, func(other net.Conn) bool { return other == c })
}

// authenticate runs the TLS handshake. A client causes cryptographic work only if it names one of the cluster's keys,
// and only when its turn has come.
func (g *migrationGate) authenticate(ctx context.Context, c net.Conn) (*tls.Conn, error) {
	self, err := g.identity.get()
	if err != nil {
		return nil, err
	}
	return self.Accept(ctx, c, func(hello *tls.ClientHelloInfo) error {
		select {
		case g.turn <- struct{}{}:
			time.AfterFunc(handshakeSpacing, func() { <-g.turn })
			return nil
		case <-hello.Context().Done():
			return errors.New("too many handshakes are waiting")
		}
	})
}

func (g *migrationGate) reject(c net.Conn, why error) {
	c.Close()
	g.log.Warn().Err(why).Stringer("from", c.RemoteAddr()).
		Msg("rejected a connection on the live migration port; further rejections are not logged for a minute")
}
