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

	"rollcall/cmd/internal/vm/vmd/console"
)

// QEMU normally writes console output to a ring buffer, which this package drains from time to time. While the console
// has viewers, the chardev-change command replaces the ring buffer with a socket. The console therefore needs no
// permanent reader, and can be opened without any special arguments at the VM's start.

// consoleName is the ID of the console's character device in QEMU, and also the name of the socket passed for it.
const consoleName = "console"

// consoleConn is a connection to a VM's console.
type consoleConn struct {
	net.Conn
	vm          *Machine
	drained     chan struct{} // drained is closed when all output has been read.
	markDrained func()        // markDrained closes drained, and may be called more than once.

	mu      sync.Mutex
	printed []byte // printed is output that has been read but not yet saved to consoleFile.
}

// Console implements console.Machine.
func (m *Machine) Console(ctx context.Context) (output string, _ console.Conn, err error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	if err := m.lockConsole(ctx); err != nil {
		return "", nil, err
	}
	defer m.unlockConsole()
	before, err := m.collectOutput(ctx)
	if err == nil {
		m.consoleConn, err = m.openConsole(ctx)
	}
	if err != nil {
		return "", nil, fmt.Errorf("open the console: %w", err)
	}
	return string(before), m.consoleConn, nil
}

// lockConsole waits for exclusive access to the console's state.
func (m *Machine) lockConsole(ctx context.Context) error {
	select {
	case m.consoleLock <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for access to the console: %w", context.Cause(ctx))
	}
}

func (m *Machine) unlockConsole() { <-m.consoleLock }

func (m *Machine) openConsole(ctx context.Context) (*consoleConn, error) {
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
	if err = m.monitor.passFile(ctx, consoleName, there); err == nil {
		err = m.setConsoleBackend(ctx, "socket", map[string]any{
			"addr": map[string]any{"type": "fd", "data": map[string]any{"str": consoleName}}, "server": false,
		})
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	l := &consoleConn{Conn: conn, vm: m, drained: make(chan struct{})}
	l.markDrained = sync.OnceFunc(func() { close(l.drained) })
	return l, nil
}

// setConsoleBackend switches the console to another character device backend.
func (m *Machine) setConsoleBackend(ctx context.Context, kind string, to map[string]any) error {
	arguments := map[string]any{"id": consoleName, "backend": map[string]any{"type": kind, "data": to}}
	return m.monitor.do(ctx, "chardev-change", arguments, nil)
}

// useRingBuffer switches the console back to QEMU's ring buffer.
func (m *Machine) useRingBuffer(ctx context.Context) error {
	return m.setConsoleBackend(ctx, "ringbuf", map[string]any{"size": consoleSize})
}

// Read implements console.Conn.
func (l *consoleConn) Read(b []byte) (int, error) {
	n, err := l.Conn.Read(b)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.printed = append(l.printed, b[:n]...)
	l.printed = l.printed[max(0, len(l.printed)-consoleSize):]
	if err != nil {
		l.markDrained()
	}
	return n, err
}

// take returns the output that has been read since the previous call.
func (l *consoleConn) take() []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	printed := l.printed
	l.printed = nil
	return printed
}

// HangUp implements console.Conn.
func (l *consoleConn) HangUp() {
	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()
	if l.vm.lockConsole(ctx) != nil {
		l.Close()
		return
	}
	defer l.vm.unlockConsole()
	if l.vm.consoleConn == l {
		l.vm.hangUp(ctx)
	}
}

// hangUp closes the console connection after all pending output has been read. The caller must hold the console lock.
func (m *Machine) hangUp(ctx context.Context) {
	_ = m.useRingBuffer(ctx) // This makes QEMU close its end. If QEMU has exited, that end is closed already.
	select {
	case <-m.consoleConn.drained:
	case <-ctx.Done():
	}
	m.consoleConn.Close()
	<-m.consoleConn.drained
	_, _ = m.collectOutput(ctx)
	m.consoleConn = nil
}

// readOutput returns the most recent console output. If the VM has ended, it first drains any open connection, so that
// the output is complete.
func (m *Machine) readOutput(ctx context.Context) ([]byte, error) {
	if err := m.lockConsole(ctx); err != nil {
		return nil, err
	}
	defer m.unlockConsole()
	select {
	case <-m.ended:
		if m.consoleConn != nil {
			m.hangUp(ctx)
		}
	default:
	}
	return m.collectOutput(ctx)
}

// collectOutput appends new console output to consoleFile and returns the file's contents. The file is needed because
// reading QEMU's ring buffer empties it. The caller must hold the console lock.
func (m *Machine) collectOutput(ctx context.Context) (output []byte, err error) {
	path := filepath.Join(m.dir, consoleFile)
	output, _ = os.ReadFile(path)
	var more []byte
	if m.consoleConn != nil {
		more = m.consoleConn.take()
	} else {
		more, err = m.drainRingBuffer(ctx)
	}
	if len(more) > 0 {
		output = append(output, more...)
		output = output[max(0, len(output)-consoleSize):]
		_ = os.WriteFile(path, output, 0o600)
	}
	return output, err
}

// drainRingBuffer reads and empties QEMU's ring buffer.
func (m *Machine) drainRingBuffer(ctx context.Context) ([]byte, error) {
	var text string
	arguments := map[string]any{"device": consoleName, "size": consoleSize, "format": "base64"}
	err := m.monitor.do(ctx, "ringbuf-read", arguments, &text)
	// There is no ring buffer, because an earlier process was killed while the console was open.
	if err != nil && ctx.Err() == nil && !errors.Is(err, errDisconnected) {
		return nil, m.useRingBuffer(ctx)
	}
	if err != nil {
		return nil, err
	}
	return base64.StdEncoding.DecodeString(text)
}
