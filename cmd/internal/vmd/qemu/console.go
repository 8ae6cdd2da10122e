package qemu

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"rollcall/cmd/internal/vmd/console"
)

// Qemu keeps what a console prints in a buffer, from where it is fetched now and then. While somebody looks, the
// console is at a socket in its place. So it needs nobody who reads, and has a line also where the machine was started
// by an earlier version.

// consoleName is that of the console, and of the socket for it, in qemu.
const consoleName = "console"

// line is one to a machine's console.
type line struct {
	net.Conn
	of   *Machine
	over chan struct{} // closed when all is read
	end  func()        // closes it

	mu      sync.Mutex
	printed []byte // what came, and is not in the machine's folder yet
}

// Console implements console.Machine.
func (m *Machine) Console(ctx context.Context) (said string, _ console.Line, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	if err := m.listen(ctx); err != nil {
		return "", nil, err
	}
	defer m.listened()
	before, err := m.hear(ctx)
	if err == nil {
		m.line, err = m.open(ctx)
	}
	if err != nil {
		return "", nil, fmt.Errorf("open the console: %w", err)
	}
	return string(before), m.line, nil
}

// listen waits until nobody else hears the console.
func (m *Machine) listen(ctx context.Context) error {
	select {
	case m.hearing <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("hear the console: %w", context.Cause(ctx))
	}
}

func (m *Machine) listened() { <-m.hearing }

func (m *Machine) open(ctx context.Context) (*line, error) {
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	here, there := os.NewFile(uintptr(pair[0]), consoleName), os.NewFile(uintptr(pair[1]), consoleName)
	defer here.Close()
	defer there.Close()
	conn, err := net.FileConn(here)
	if err != nil {
		return nil, err
	}
	if err = m.monitor.give(ctx, consoleName, there); err == nil {
		err = m.connect(ctx, "socket", map[string]any{
			"addr": map[string]any{"type": "fd", "data": map[string]any{"str": consoleName}}, "server": false,
		})
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	l := &line{Conn: conn, of: m, over: make(chan struct{})}
	l.end = sync.OnceFunc(func() { close(l.over) })
	return l, nil
}

// connect has the console at something else from now on.
func (m *Machine) connect(ctx context.Context, kind string, to map[string]any) error {
	arguments := map[string]any{"id": consoleName, "backend": map[string]any{"type": kind, "data": to}}
	return m.monitor.do(ctx, "chardev-change", arguments, nil)
}

// disconnect has qemu keep what the console prints.
func (m *Machine) disconnect(ctx context.Context) error {
	return m.connect(ctx, "ringbuf", map[string]any{"size": consoleSize})
}

// Read implements console.Line.
func (l *line) Read(b []byte) (int, error) {
	n, err := l.Conn.Read(b)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.printed = append(l.printed, b[:n]...)
	l.printed = l.printed[max(0, len(l.printed)-consoleSize):]
	if err != nil {
		l.end()
	}
	return n, err
}

// take gives what was printed since it was asked last.
func (l *line) take() []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	printed := l.printed
	l.printed = nil
	return printed
}

// HangUp implements console.Line.
func (l *line) HangUp() {
	ctx, cancel := context.WithTimeout(context.Background(), answerTime)
	defer cancel()
	if l.of.listen(ctx) != nil {
		l.Close()
		return
	}
	defer l.of.listened()
	if l.of.line == l {
		l.of.hangUp(ctx)
	}
}

// hangUp ends the line when all is read that the machine printed. The caller listens.
func (m *Machine) hangUp(ctx context.Context) {
	_ = m.disconnect(ctx) // qemu closes its end, or has when it is gone
	select {
	case <-m.line.over:
	case <-ctx.Done():
	}
	m.line.Close()
	<-m.line.over
	_, _ = m.hear(ctx)
	m.line = nil
}

// heard gives what the console said last; of a machine that has ended all that it said.
func (m *Machine) heard(ctx context.Context) ([]byte, error) {
	if err := m.listen(ctx); err != nil {
		return nil, err
	}
	defer m.listened()
	select {
	case <-m.ended:
		if m.line != nil {
			m.hangUp(ctx)
		}
	default:
	}
	return m.hear(ctx)
}

// hear gives what the console said last, of which the machine's folder has what was fetched before: qemu forgets what
// it has told. The caller listens.
func (m *Machine) hear(ctx context.Context) (said []byte, err error) {
	path := filepath.Join(m.folder, consoleFile)
	said, _ = os.ReadFile(path)
	var more []byte
	if m.line != nil {
		more = m.line.take()
	} else {
		more, err = m.fetch(ctx)
	}
	if len(more) > 0 {
		said = append(said, more...)
		said = said[max(0, len(said)-consoleSize):]
		_ = os.WriteFile(path, said, 0o600)
	}
	return said, err
}

// fetch has qemu tell what it kept.
func (m *Machine) fetch(ctx context.Context) ([]byte, error) {
	var text string
	arguments := map[string]any{"device": consoleName, "size": consoleSize, "format": "base64"}
	err := m.monitor.do(ctx, "ringbuf-read", arguments, &text)
	if err != nil && ctx.Err() == nil && !errors.Is(err, errGone) { // who had a line was killed
		return nil, m.disconnect(ctx)
	}
	if err != nil {
		return nil, err
	}
	return base64.StdEncoding.DecodeString(text)
}
