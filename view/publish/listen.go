package publish

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// SocketPathMax is the maximum length of a Unix socket path, in bytes.
const SocketPathMax = 107

// Listen creates a Unix socket at path to which every user can connect. It creates the parent directory if necessary
// and replaces a stale socket. If another daemon is listening there, it returns an error that wraps ErrLiving and gives
// the daemon's PID if possible. Closing the listener removes the socket.
//
// Listen locks the file path+".lock" so that two daemons that start simultaneously cannot both succeed. The file is
// never removed, and has no effect while it is unlocked.
//
// If a user keeps connecting more than 1,000 times a second, the excess connections are delayed. If too many of them
// are waiting, the user temporarily loses the permission to connect. Root and this process's user are exempt.
func Listen(path string) (net.Listener, error) {
	if len(path) > SocketPathMax {
		return nil, fmt.Errorf("listen on %s: the path is %d bytes long, the limit is %d; configure a shorter socket path",
			path, len(path), SocketPathMax)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, fmt.Errorf("listen on %s: %w", path, err)
	}
	lock, err := os.OpenFile(path+".lock", os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", path, err)
	}
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		lock.Close()
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, inUseError(path)
		}
		return nil, fmt.Errorf("listen on %s: lock: %w", path, err)
	}
	l, err := replaceSocket(path)
	if err != nil {
		unlockAndClose(lock)
		return nil, err
	}
	return &lockedListener{Listener: newConnectionGuard(l, path), lock: lock}, nil
}

// lockedListener holds the lock file until the listener is closed.
type lockedListener struct {
	net.Listener
	lock *os.File
}

func (l *lockedListener) Close() error {
	return errors.Join(l.Listener.Close(), unlockAndClose(l.lock))
}

// unlockAndClose releases a lock file. Closing it would not suffice, because a child process shares the lock between
// its fork and its exec.
func unlockAndClose(lock *os.File) error {
	if raw, err := lock.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = unix.Flock(int(fd), unix.LOCK_UN) }) // Close reports a closed file.
	}
	return lock.Close()
}

// replaceSocket creates a socket at path. It fails if the path is in use by a listening socket or by another kind of
// file.
func replaceSocket(path string) (*net.UnixListener, error) {
	switch info, err := os.Lstat(path); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return nil, fmt.Errorf("listen on %s: %w", path, err)
	case info.Mode().Type() != fs.ModeSocket:
		return nil, fmt.Errorf("listen on %s: the file exists and is not a socket; remove it or configure another socket path", path)
	default:
		c, err := net.DialTimeout("unix", path, time.Second)
		if err == nil {
			c.Close()
			return nil, inUseError(path)
		}
		if !errors.Is(err, unix.ECONNREFUSED) && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("listen on %s: check for another daemon: %w", path, err)
		}
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("listen on %s: remove the stale socket: %w", path, err)
		}
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", path, err)
	}
	setPassRights(l, 0)
	if err := os.Chmod(path, 0o666); err != nil {
		l.Close()
		return nil, fmt.Errorf("listen on %s: set the socket's permissions: %w", path, err)
	}
	return l, nil
}

// ErrLiving is wrapped by the error from Listen if another daemon is using the socket.
var ErrLiving = errors.New("another daemon is running there")

// inUseError returns the error for a socket that is in use, with the PID of its daemon if that is available.
func inUseError(path string) error {
	c, err := net.DialTimeout("unix", path, time.Second)
	if err != nil {
		return fmt.Errorf("listen on %s: %w; stop it or configure another socket path", path, ErrLiving)
	}
	defer c.Close()
	p, err := peerOfConn(c)
	if err != nil {
		return fmt.Errorf("listen on %s: %w; stop it or configure another socket path", path, ErrLiving)
	}
	return fmt.Errorf("listen on %s: %w (pid %d); stop it or configure another socket path", path, ErrLiving, p.PID)
}

// shareOfDescriptors returns the given fraction of this process's limit on descriptors, but no more than most. Local
// clients must not use up the descriptors that the daemon needs for other daemons.
func shareOfDescriptors(divisor, most uint64) int {
	var files unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &files) != nil {
		return int(most)
	}
	return int(min(most, files.Cur/divisor))
}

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
	conns     *quota
	rejecting chan struct{}

	mu      sync.Mutex
	budgets map[uint32]*budget
}

func limitAPIConns(l net.Listener) *limitListener {
	return newLimitListener(l, maxConns, maxConnsPerUser)
}

func newLimitListener(l net.Listener, maxTotal, maxPerUser int) *limitListener {
	return &limitListener{
		Listener: l, conns: newQuota(maxTotal, maxPerUser), rejecting: make(chan struct{}, maxRejections), budgets: map[uint32]*budget{},
	}
}

// Limited returns a listener for use with Serve that admits at most the given number of concurrent connections from l.
// Excess connections receive status 503. On a Unix socket, root is exempt.
func Limited(l net.Listener, limit int) net.Listener { return newLimitListener(l, limit, limit) }

// peerConn is an accepted connection together with the credentials of its peer.
type peerConn struct {
	net.Conn
	peer     Peer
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
		p := anonymous
		if _, local := c.(*net.UnixConn); local {
			if p, err = peerOfConn(c); err != nil {
				release(c)
				continue
			}
		}
		if l.conns.acquire(p.UID) {
			return &peerConn{Conn: c, peer: p, meter: l.meterFor(p.UID), listener: l}, nil
		}
		select {
		case l.rejecting <- struct{}{}:
			go func() {
				l.reject(&peerConn{Conn: c, meter: l.meterFor(p.UID)})
				<-l.rejecting
			}()
		default:
			release(c)
		}
	}
}

// reject responds with status 503 and closes c. It reads the request first, because a client whose connection is closed
// while it is still writing may never see the response.
func (l *limitListener) reject(c *peerConn) {
	defer release(c.Conn) // The connection was never counted.
	_ = c.SetDeadline(time.Now().Add(time.Second))
	_, _ = http.ReadRequest(bufio.NewReader(io.LimitReader(c, headerMax)))
	why := fmt.Sprintf("the limit of %d concurrent connections is reached; close a watch or try again later", l.conns.maxPerUser)
	b, err := json.Marshal(ErrorDocument{Error: why})
	if err == nil {
		_, _ = fmt.Fprintf(c,
			"HTTP/1.1 503 Service Unavailable\r\nContent-Type: application/json\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s\n",
			len(b)+1, b)
	}
}

// meterFor returns a meter for a new connection of a user, or nil if the user has no budget. It also forgets the
// budgets that are no longer needed.
func (l *limitListener) meterFor(uid uint32) *meter {
	if !hasBudget(uid) {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.budgets, func(user uint32, b *budget) bool {
		conns, _ := l.conns.count(user)
		return conns == 0 && b.isFull()
	})
	if l.budgets[uid] == nil {
		l.budgets[uid] = newBudget()
	}
	return &meter{budget: l.budgets[uid]}
}

func (c *peerConn) Close() error {
	c.closed.Do(func() {
		c.listener.conns.add(c.peer.UID, -1)
		release(c.Conn)
	})
	return nil
}
