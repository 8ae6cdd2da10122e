// Package unixconn lets a command reject other users on an abstract Unix socket, which has no permissions.
//
// A peer can send descriptors to any Unix socket. Closing the socket closes those that it has not read, and that can
// block for as long as the peer likes. The daemon's API also serves other users, so package publish has a queue for
// each of them instead.
package unixconn

import (
	"net"
	"sync"
	"sync/atomic"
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

var (
	// closer lets only one call block at a time, because Go ends a process that has 10,000 threads.
	closer  sync.Mutex
	closing atomic.Int32
)

// Release closes a connection in the background. A server must stop accepting connections if Closing reports too many.
func Release(c net.Conn) {
	closing.Add(1)
	go func() {
		closer.Lock()
		defer closer.Unlock()
		c.Close()
		closing.Add(-1)
	}()
}

// Closing returns how many released connections are not closed yet.
func Closing() int { return int(closing.Load()) }

func control(socket syscall.Conn, f func(fd int)) {
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { f(int(fd)) })
	}
}
