package libvirt

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	rpc "github.com/digitalocean/go-libvirt"
	"github.com/digitalocean/go-libvirt/socket/dialers"
)

// sockets are the paths at which libvirt's own clients look for its QEMU driver, which is either the modular daemon
// virtqemud or part of libvirtd. The first path that exists is used.
var sockets = []string{"/run/libvirt/virtqemud-sock", "/run/libvirt/libvirt-sock"}

const (
	callTimeout       = time.Minute // callTimeout allows a busy host enough time to start or destroy a domain.
	reconnectInterval = time.Second
)

// Host is a client of the local libvirt daemon. If that daemon restarts, the VMs keep running, and Host reconnects and
// resumes monitoring them. The zero value is ready to use.
type Host struct {
	machines sync.Map // machines maps an rpc.UUID to the *Machine of each VM that is believed to be running.

	mu   sync.Mutex
	conn *connection // conn is the most recent connection, which may have failed.
}

// connection is a connection to libvirt. Its context is canceled when the connection fails.
type connection struct {
	*rpc.Libvirt
	net.Conn
	ctx  context.Context
	fail context.CancelFunc
}

// Read marks the connection as failed after a read error, because the client library does not always notice one.
func (l *connection) Read(b []byte) (int, error) {
	n, err := l.Conn.Read(b)
	if err != nil {
		l.fail()
	}
	return n, err
}

// Write marks the connection as failed after a write error, which may occur before any read fails.
func (l *connection) Write(b []byte) (int, error) {
	n, err := l.Conn.Write(b)
	if err != nil {
		l.fail()
	}
	return n, err
}

// ErrUnavailable is wrapped by the error of every call that libvirt did not answer. The caller cannot know whether such
// a call took effect.
var ErrUnavailable = errors.New("libvirt is not responding")

// do calls f with a connected client, and gives up after callTimeout. It cannot be canceled, because only closing the
// connection ends a call, and that would also end the calls for all other VMs.
func (h *Host) do(f func(*rpc.Libvirt) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	l, err := h.connect(ctx)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { l.Conn.Close() })()
	if err = f(l.Libvirt); err != nil && l.ctx.Err() != nil {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return err
}

// query is like do, but stops waiting when ctx is canceled. The call may still take effect after that.
func query[T any](ctx context.Context, h *Host, f func(*rpc.Libvirt) (T, error)) (none T, _ error) {
	if ctx.Err() != nil {
		return none, ctx.Err()
	}
	var result T
	done := make(chan error, 1)
	go func() {
		done <- h.do(func(l *rpc.Libvirt) (err error) {
			result, err = f(l)
			return err
		})
	}()
	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

// command is query for a call without a result.
func (h *Host) command(ctx context.Context, f func(*rpc.Libvirt) error) error {
	_, err := query(ctx, h, func(l *rpc.Libvirt) (struct{}, error) { return struct{}{}, f(l) })
	return err
}

// connect returns the current connection, or opens a new one if that has failed.
func (h *Host) connect(ctx context.Context) (*connection, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.conn != nil && h.conn.ctx.Err() == nil {
		return h.conn, nil
	}
	path := sockets[len(sockets)-1]
	for _, s := range sockets {
		if _, err := os.Stat(s); err == nil {
			path = s
			break
		}
	}
	var d net.Dialer
	conn, err := d.DialContext(ctx, "unix", path)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	l := &connection{Conn: conn}
	l.ctx, l.fail = context.WithCancel(context.Background())
	l.Libvirt = rpc.NewWithDialer(dialers.NewAlreadyConnected(l))
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	var events <-chan rpc.DomainEventLifecycleMsg
	if err = l.ConnectToURI(rpc.QEMUSystem); err == nil {
		events, err = l.LifecycleEvents(l.ctx)
	}
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("%w at %s: %w", ErrUnavailable, path, err)
	}
	h.conn = l
	go h.watchEvents(events)
	return l, nil
}

// watchEvents requests a refresh of all VMs, because events may have been missed before this connection, and then of
// each VM for which libvirt sends a lifecycle event. When the connection ends, it retries until it has reconnected.
func (h *Host) watchEvents(events <-chan rpc.DomainEventLifecycleMsg) {
	h.machines.Range(func(_, m any) bool {
		m.(*Machine).requestRefresh()
		return true
	})
	for e := range events {
		if m, ours := h.machines.Load(e.Dom.UUID); ours {
			m := m.(*Machine)
			if e.Event == int32(rpc.DomainEventSuspended) {
				m.wasSuspended.Store(true)
			}
			m.requestRefresh()
		}
	}
	for h.do(func(*rpc.Libvirt) error { return nil }) != nil {
		time.Sleep(reconnectInterval)
	}
}
