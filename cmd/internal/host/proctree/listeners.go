package proctree

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"sync"

	"golang.org/x/sys/unix"
)

// Listeners identifies processes by the Unix sockets on which they listen. That also works for the processes of other
// users if /proc is mounted with hidepid. The zero value is ready for use, and safe for concurrent use.
type Listeners struct {
	owners sync.Map // owners maps a socket to its Process, so that each listener gets only one connection.
}

// socket identifies a Unix socket that listens.
type socket struct{ inode, path string }

// PathOf returns the path of a socket in the caller's network namespace on which p listens, or "". It connects only to
// the sockets that isWanted selects, and sends nothing. Checked reports whether it may have missed a socket.
func (l *Listeners) PathOf(p Process, isWanted func(path string) bool) string {
	var failure error
	for _, s := range parseListeners(string(readProc(os.Getpid(), "net/unix"))) {
		if !isWanted(s.path) {
			continue
		}
		switch owner, err := l.ownerOf(s); {
		case err == nil && owner == p:
			return s.path
		case err == nil, errors.Is(err, unix.ENOENT), errors.Is(err, unix.ECONNREFUSED): // The listener has just closed.
		default:
			failure = fmt.Errorf("connect to %s: %w", s.path, err)
		}
	}
	if failure != nil {
		lastFailure.Store(&failure)
	}
	return ""
}

// ownerOf returns the process that listens on a socket. It does not wait, because the kernel answers for that process.
func (l *Listeners) ownerOf(s socket) (Process, error) {
	if owner, isKnown := l.owners.Load(s); isKnown {
		return owner.(Process), nil
	}
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	defer unix.Close(fd)
	if err := unix.Connect(fd, &unix.SockaddrUnix{Name: s.path}); err != nil {
		return 0, err
	}
	peer, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil {
		return 0, err
	}
	l.owners.Store(s, Process(peer.Pid))
	return Process(peer.Pid), nil
}

// listenerLine matches the inode and the path of a listening stream socket in a table like /proc/net/unix.
var listenerLine = regexp.MustCompile(`(?m)^\S+: \S+ \S+ 00010000 0001 \S+ +([0-9]+) (/.*)$`)

func parseListeners(table string) (sockets []socket) {
	for _, match := range listenerLine.FindAllStringSubmatch(table, -1) {
		sockets = append(sockets, socket{inode: match[1], path: match[2]})
	}
	return sockets
}
