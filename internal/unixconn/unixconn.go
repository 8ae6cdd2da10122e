// Package unixconn protects a process from the descriptors that other users send through Unix sockets.
//
// A peer can send descriptors to any Unix socket. Closing the socket closes those that it has not read, and that can
// block for as long as the peer likes, for example with SO_LINGER. Linux 6.16 can refuse descriptors. On older kernels,
// connections with unread input are closed in the background.
package unixconn

import (
	"net"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// RefuseDescriptors keeps the clients of a listener from sending descriptors. It has no effect before Linux 6.16.
func RefuseDescriptors(l *net.UnixListener) {
	control(l, func(fd int) { _ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PASSRIGHTS, 0) })
}

// Peer returns the credentials of the process at the other end of c, or nil if they cannot be read.
func Peer(c *net.UnixConn) (peer *unix.Ucred) {
	control(c, func(fd int) {
		if cred, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
			peer = cred
		}
	})
	return peer
}

// lanes limits the threads that blocked calls occupy, because Go ends a process that has 10,000 threads. Each user has
// one lane, which few others share.
var lanes [64]sync.Mutex

// Release closes a connection without blocking. The connection may keep its descriptor for a while, so a server must
// stop accepting connections if Closing reports too many.
func Release(c net.Conn) {
	u, isUnix := c.(*net.UnixConn)
	if !isUnix || !HasInput(u) {
		c.Close()
		return
	}
	_ = u.CloseWrite() // The peer need not wait for the close.
	var uid uint32
	if peer := Peer(u); peer != nil {
		uid = peer.Uid
	}
	addClosing(uid, 1)
	go func() {
		lane := &lanes[uid%uint32(len(lanes))]
		lane.Lock()
		defer lane.Unlock()
		c.Close()
		addClosing(uid, -1)
	}()
}

// HasInput forbids further input, and reports whether there is unread input. Only such input can carry descriptors.
func HasInput(c *net.UnixConn) (has bool) {
	_ = c.CloseRead()
	control(c, func(fd int) {
		unread, err := unix.IoctlGetInt(fd, unix.SIOCINQ)
		has = unread > 0 || err != nil
	})
	return has
}

// closing counts the connections that are being closed in the background.
var closing = struct {
	sync.Mutex
	total int
	users map[uint32]int
}{users: map[uint32]int{}}

// Closing returns how many released connections are not closed yet, for one user and for all users.
func Closing(uid uint32) (ofUser, total int) {
	closing.Lock()
	defer closing.Unlock()
	return closing.users[uid], closing.total
}

func addClosing(uid uint32, n int) {
	closing.Lock()
	defer closing.Unlock()
	closing.total += n
	if closing.users[uid] += n; closing.users[uid] == 0 {
		delete(closing.users, uid)
	}
}

// control calls f with the descriptor of a socket, unless the socket is closed.
func control(socket syscall.Conn, f func(fd int)) {
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { f(int(fd)) })
	}
}
