package unixsock

import (
	"encoding/binary"
	"errors"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Accepting a connection costs CPU time even if the client sends nothing, and only then does the daemon learn the user.
// If it accepted more slowly, one user could fill the socket's queue and keep root out. The daemon therefore accepts
// every connection, and delays those that exceed their user's rate. That slows down a program that waits for its
// answers. A user who keeps connecting without waiting is denied in the access control list (ACL) of the socket, so
// that the kernel refuses the user. So is a user with too many connections that cannot be closed yet (see Release).
const (
	connectionSpacing = time.Millisecond         // connectionSpacing is the shortest mean time between connections.
	connectionBurst   = 4000 * connectionSpacing // connectionBurst allows all ranks of a large node to start together.
	delayedMax        = 1000                     // delayedMax is the number of connections that may wait on a socket.
	closingMax        = 1 << 16                  // closingMax is the number of connections that may wait to close.
	deniedUsersMax    = 256                      // deniedUsersMax keeps the ACL within the limits of all file systems.
)

// aclAttribute is the extended attribute that holds a file's ACL.
const aclAttribute = "system.posix_acl_access"

// connectionGuard is a listener on a Unix socket that limits the rate of each user's connections.
type connectionGuard struct {
	*net.UnixListener
	path       string
	setACL     func(acl []byte) error
	maxDelayed int
	maxClosing int

	mu      sync.Mutex
	paidAt  map[uint32]time.Time // paidAt holds when each user will have earned all of its connections.
	delayed []delayedConn        // delayed is sorted by the time at which the connections are due.
	denied  map[uint32]bool
	closed  bool // closed is set once the socket's path may belong to another process.
}

// delayedConn is an accepted connection that Accept must not return before it is due.
type delayedConn struct {
	net.Conn
	uid uint32
	due time.Time
}

func newConnectionGuard(l *net.UnixListener, path string) *connectionGuard {
	return &connectionGuard{
		UnixListener: l, path: path, maxDelayed: ShareOfDescriptors(16, delayedMax), maxClosing: ShareOfDescriptors(4, closingMax),
		paidAt: map[uint32]time.Time{}, denied: map[uint32]bool{},
		setACL: func(acl []byte) error { return unix.Lsetxattr(path, aclAttribute, acl, 0) },
	}
}

// Accept implements net.Listener.
func (g *connectionGuard) Accept() (net.Conn, error) {
	for {
		if g.isOverloaded() {
			time.Sleep(acceptPause)
			continue
		}
		c, next := g.takeDue()
		if c != nil {
			return c, nil
		}
		_ = g.SetDeadline(next) // If the listener is closed, Accept reports that.
		c, err := g.UnixListener.Accept()
		if errors.Is(err, os.ErrDeadlineExceeded) {
			continue
		}
		if err != nil {
			return nil, err
		}
		p, err := PeerOf(c)
		if err != nil || !IsLimited(p.UID) {
			return c, nil
		}
		Yield() // A user can fill the socket's queue, and the daemon's event loop must not wait for all of it.
		if g.admit(p.UID, c) {
			return c, nil
		}
	}
}

// isOverloaded reports whether further connections could use up the descriptors that the daemon needs for other
// daemons, because denying users has not sufficed.
func (g *connectionGuard) isOverloaded() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	_, total := closing.Count(0)
	return total >= g.maxClosing && !g.closed
}

// isClogging reports whether too many connections of a user wait to be closed.
func (g *connectionGuard) isClogging(uid uint32) bool {
	ofUser, _ := closing.Count(uid)
	return ofUser >= g.maxDelayed
}

// Close implements net.Listener.
func (g *connectionGuard) Close() error {
	g.mu.Lock()
	for _, c := range g.delayed {
		Release(c.Conn)
	}
	g.delayed, g.closed = nil, true
	g.mu.Unlock()
	// Closing the last descriptor also closes the connections in the socket's queue, which can block (see Release).
	last, noCopy := g.File()
	err := g.UnixListener.Close()
	if noCopy == nil {
		_ = unix.Shutdown(int(last.Fd()), unix.SHUT_RD) // The socket must refuse connections from now on.
		go last.Close()
	}
	return err
}

// takeDue returns a delayed connection that is due. Otherwise it returns when the next one is due, or the zero time.
func (g *connectionGuard) takeDue() (_ net.Conn, next time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.delayed) == 0 {
		return nil, time.Time{}
	}
	first := g.delayed[0]
	if time.Now().Before(first.due) {
		return nil, first.due
	}
	g.delayed = slices.Delete(g.delayed, 0, 1)
	return first.Conn, time.Time{}
}

// admit reports whether a user's new connection may be served immediately. If not, admit delays or closes it.
func (g *connectionGuard) admit(uid uint32, c net.Conn) bool {
	if g.isClogging(uid) {
		g.refuse(uid, c)
		return false
	}
	g.mu.Lock()
	now := time.Now()
	if !g.paidAt[uid].After(now) {
		maps.DeleteFunc(g.paidAt, func(_ uint32, at time.Time) bool { return !at.After(now) })
		g.paidAt[uid] = now
	}
	g.paidAt[uid] = g.paidAt[uid].Add(connectionSpacing)
	due := g.paidAt[uid].Add(-connectionBurst)
	if due.After(now) {
		i, _ := slices.BinarySearchFunc(g.delayed, due, func(c delayedConn, due time.Time) int { return c.due.Compare(due) })
		g.delayed = slices.Insert(g.delayed, i, delayedConn{c, uid, due})
	}
	if !due.After(now) || len(g.delayed) <= g.maxDelayed && !g.closed {
		g.mu.Unlock()
		return !due.After(now)
	}
	// The connection that is due last belongs to the user who has the most waiting connections.
	last := g.delayed[len(g.delayed)-1]
	g.delayed = g.delayed[:len(g.delayed)-1]
	g.paidAt[last.uid] = g.paidAt[last.uid].Add(-connectionSpacing)
	g.mu.Unlock()
	g.refuse(last.uid, last.Conn)
	return false
}

// refuse closes a connection and denies its user. If it cannot deny the user, it pauses instead.
func (g *connectionGuard) refuse(uid uint32, c net.Conn) {
	g.mu.Lock()
	denied := g.deny(uid)
	g.mu.Unlock()
	if Release(c); !denied {
		time.Sleep(connectionSpacing)
	}
}

// deny withdraws a user's access for a while, and reports whether that is possible. The caller must hold g.mu.
func (g *connectionGuard) deny(uid uint32) bool {
	if g.denied[uid] { // A denied user may have connections in the socket's queue.
		return true
	}
	if _, err := unix.Lgetxattr(g.path, aclAttribute, nil); err == nil && len(g.denied) == 0 {
		return false // The ACL belongs to an administrator.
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
	if g.isClogging(uid) && !g.closed {
		time.AfterFunc(connectionBurst, func() { g.readmit(uid) })
		return
	}
	delete(g.denied, uid)
	if g.updateACL() != nil {
		time.AfterFunc(connectionBurst, func() { g.readmit(uid) })
	}
}

// updateACL keeps the mode of the socket, with an exception for each denied user. The format is that of
// linux/posix_acl_xattr.h. The caller must hold g.mu.
func (g *connectionGuard) updateACL() error {
	const (
		version                         = 2
		owner, user, group, mask, other = 0x01, 0x02, 0x04, 0x10, 0x20
	)
	if g.closed {
		return nil
	}
	mode := uint16(0o666)
	if info, err := os.Lstat(g.path); err == nil { // An administrator may have restricted the socket.
		mode = uint16(info.Mode().Perm())
	}
	order := binary.LittleEndian
	acl := order.AppendUint32(nil, version)
	add := func(tag, permissions uint16, id uint32) {
		acl = order.AppendUint32(order.AppendUint16(order.AppendUint16(acl, tag), permissions), id)
	}
	add(owner, mode>>6, invalidID)
	for _, uid := range slices.Sorted(maps.Keys(g.denied)) {
		add(user, 0, uid)
	}
	add(group, mode>>3&7, invalidID)
	if len(g.denied) > 0 {
		add(mask, mode>>3&7, invalidID)
	}
	add(other, mode&7, invalidID)
	return g.setACL(acl)
}
