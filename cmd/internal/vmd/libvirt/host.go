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

// sockets are where libvirt's own clients look for its driver of QEMU: that is a daemon of its own, or a part of
// libvirtd. The first that is there counts.
var sockets = []string{"/run/libvirt/virtqemud-sock", "/run/libvirt/libvirt-sock"}

const (
	answerTime    = time.Minute // on a busy host, until a machine has started or ended
	reconnectTime = time.Second
)

// Host is the libvirt of this host. It may be restarted: machines go on, and are looked after again.
type Host struct {
	machines sync.Map // that run as far as is known, *Machine by rpc.UUID

	mu   sync.Mutex
	line *line // the last one
}

// line is a connection to libvirt.
type line struct {
	*rpc.Libvirt
	net.Conn
	over context.Context
	end  context.CancelFunc
}

// Read ends the line where nothing more can be read. The library alone does not always notice.
func (l *line) Read(b []byte) (int, error) {
	n, err := l.Conn.Read(b)
	if err != nil {
		l.end()
	}
	return n, err
}

// Write ends the line where nothing can be written any more, which may be noticed before there is nothing to read.
func (l *line) Write(b []byte) (int, error) {
	n, err := l.Conn.Write(b)
	if err != nil {
		l.end()
	}
	return n, err
}

// ErrSilent is in the errors of whatever libvirt was asked in vain. Nobody knows then whether it did it.
var ErrSilent = errors.New("libvirt does not answer")

// do has libvirt do something.
func (h *Host) do(ctx context.Context, f func(*rpc.Libvirt) error) error {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	l, err := h.connect(ctx)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { l.Conn.Close() })() // its calls cannot be given up otherwise
	if err = f(l.Libvirt); err != nil && l.over.Err() != nil {
		return fmt.Errorf("%w: %w", ErrSilent, err)
	}
	return err
}

// connect gives the line that there is, or a new one.
func (h *Host) connect(ctx context.Context) (*line, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.line != nil && h.line.over.Err() == nil {
		return h.line, nil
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
		return nil, fmt.Errorf("%w: %w", ErrSilent, err)
	}
	l := &line{Conn: conn}
	l.over, l.end = context.WithCancel(context.Background())
	l.Libvirt = rpc.NewWithDialer(dialers.NewAlreadyConnected(l))
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	var events <-chan rpc.DomainEventLifecycleMsg
	if err = l.ConnectToURI(rpc.QEMUSystem); err == nil {
		events, err = l.LifecycleEvents(l.over)
	}
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("%w at %s: %w", ErrSilent, path, err)
	}
	h.line = l
	go h.listen(events)
	return l, nil
}

// listen looks at machines when libvirt says that something happened to them, and at all of them whenever it is back.
func (h *Host) listen(events <-chan rpc.DomainEventLifecycleMsg) {
	h.machines.Range(func(_, m any) bool {
		m.(*Machine).look()
		return true
	})
	for e := range events {
		if m, ours := h.machines.Load(e.Dom.UUID); ours {
			m := m.(*Machine)
			if e.Event == int32(rpc.DomainEventSuspended) {
				m.Hear(true) // it may go on by now
			}
			m.look()
		}
	}
	for h.do(context.Background(), func(*rpc.Libvirt) error { return nil }) != nil {
		time.Sleep(reconnectTime)
	}
}
