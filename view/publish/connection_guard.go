package publish

import (
	"encoding/binary"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Accepting a connection costs CPU time even if the client sends nothing, and only then does the daemon learn the user.
// If it accepted more slowly, one user could fill the socket's queue and keep root out. The daemon therefore lets the
// kernel refuse a user who connects too often, by denying that user in the access control list (ACL) of the socket.
const (
	connectionSpacing = time.Millisecond         // connectionSpacing is the shortest mean time between connections.
	connectionBurst   = 4000 * connectionSpacing // connectionBurst allows all ranks of a large node to start together.
	deniedUsersMax    = 256                      // deniedUsersMax keeps the ACL within the limits of all file systems.
)

// connectionGuard is a listener on a Unix socket that limits the rate of each user's connections.
type connectionGuard struct {
	net.Listener
	setACL func(acl []byte) error

	mu     sync.Mutex
	paidAt map[uint32]time.Time // paidAt holds when each user will have earned all of its connections.
	denied map[uint32]bool
	closed bool // closed is set once the socket's path may belong to another process.
}

func newConnectionGuard(l net.Listener, path string) *connectionGuard {
	return &connectionGuard{
		Listener: l, paidAt: map[uint32]time.Time{}, denied: map[uint32]bool{},
		setACL: func(acl []byte) error { return unix.Lsetxattr(path, "system.posix_acl_access", acl, 0) },
	}
}

// Accept implements net.Listener.
func (g *connectionGuard) Accept() (net.Conn, error) {
	c, err := g.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if p, err := peerOfConn(c); err == nil && hasBudget(p.UID) && !g.charge(p.UID) {
		time.Sleep(connectionSpacing)
	}
	return c, nil
}

// Close implements net.Listener.
func (g *connectionGuard) Close() error {
	g.mu.Lock()
	g.closed = true
	g.mu.Unlock()
	return g.Listener.Close()
}

// charge counts a connection. It returns false if the user has exceeded the limit and could not be denied access.
func (g *connectionGuard) charge(uid uint32) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	if !g.paidAt[uid].After(now) {
		maps.DeleteFunc(g.paidAt, func(_ uint32, at time.Time) bool { return !at.After(now) })
		g.paidAt[uid] = now
	}
	g.paidAt[uid] = g.paidAt[uid].Add(connectionSpacing)
	if g.paidAt[uid].Sub(now) <= connectionBurst || g.denied[uid] { // A denied user may have connections in the queue.
		return true
	}
	g.denied[uid] = true
	if len(g.denied) > deniedUsersMax || g.updateACL() != nil {
		delete(g.denied, uid)
		return false
	}
	time.AfterFunc(connectionBurst, func() { g.readmit(uid) })
	return true
}

// readmit restores a user's access as soon as the user has earned all of its connections.
func (g *connectionGuard) readmit(uid uint32) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if wait := time.Until(g.paidAt[uid]); wait > 0 {
		time.AfterFunc(wait, func() { g.readmit(uid) })
		return
	}
	delete(g.denied, uid)
	if g.updateACL() != nil {
		time.AfterFunc(connectionBurst, func() { g.readmit(uid) })
	}
}

// updateACL gives the socket the mode 0666, with an exception for each denied user. The format is that of
// linux/posix_acl_xattr.h. The caller must hold g.mu.
func (g *connectionGuard) updateACL() error {
	const (
		version                         = 2
		owner, user, group, mask, other = 0x01, 0x02, 0x04, 0x10, 0x20
		readWrite                       = 6
	)
	if g.closed {
		return nil
	}
	order := binary.LittleEndian
	acl := order.AppendUint32(nil, version)
	add := func(tag, permissions uint16, id uint32) {
		acl = order.AppendUint32(order.AppendUint16(order.AppendUint16(acl, tag), permissions), id)
	}
	add(owner, readWrite, invalidID)
	for _, uid := range slices.Sorted(maps.Keys(g.denied)) {
		add(user, 0, uid)
	}
	add(group, readWrite, invalidID)
	if len(g.denied) > 0 {
		add(mask, readWrite, invalidID)
	}
	add(other, readWrite, invalidID)
	return g.setACL(acl)
}
