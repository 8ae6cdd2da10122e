package qemu

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// monitor is a QMP client. QMP carries JSON commands and responses, interleaved with events.
type monitor struct {
	conn    net.Conn
	onEvent func(name string) // onEvent is called for each event.
	closed  chan struct{}     // closed is closed when the connection ends.

	mu      sync.Mutex
	lastID  uint64
	pending map[uint64]chan<- message
}

// message is a response or an event from QEMU. The initial greeting has none of these fields.
type message struct {
	Event  string          `json:"event"`
	ID     uint64          `json:"id"`
	Return json.RawMessage `json:"return"`
	Error  *struct {
		Class string `json:"class"`
		Desc  string `json:"desc"`
	} `json:"error"`
}

// writeTimeout limits the wait for space in the buffer of the monitor socket.
const writeTimeout = time.Second

// rejection is the error for a command that QEMU has answered with an error.
type rejection struct{ command, why string }

func (r *rejection) Error() string { return r.command + ": " + r.why }

// errDisconnected is wrapped by the error of a command if the connection to QEMU has ended.
var errDisconnected = errors.New("QEMU closed the monitor connection")

// newMonitor starts reading from conn and negotiates QMP capabilities. If the negotiation times out, it returns the
// error together with a usable monitor.
func newMonitor(ctx context.Context, conn net.Conn, event func(string)) (*monitor, error) {
	m := &monitor{conn: conn, onEvent: event, closed: make(chan struct{}), pending: map[uint64]chan<- message{}}
	go m.readLoop()
	err := m.do(ctx, "qmp_capabilities", nil, nil)
	if err != nil && !errors.Is(err, context.DeadlineExceeded) {
		conn.Close()
		return nil, err
	}
	return m, err
}

func (m *monitor) readLoop() {
	defer close(m.closed)
	for d := json.NewDecoder(m.conn); ; {
		var output message
		if d.Decode(&output) != nil {
			m.conn.Close()
			return
		}
		if output.Event != "" {
			m.onEvent(output.Event)
			continue
		}
		m.mu.Lock()
		caller := m.pending[output.ID]
		delete(m.pending, output.ID)
		m.mu.Unlock()
		if caller != nil {
			caller <- output
		}
	}
}

// do runs a command and, if result is not nil, decodes the response into it.
func (m *monitor) do(ctx context.Context, command string, arguments, result any) error {
	return m.roundTrip(ctx, m.conn.Write, command, arguments, result)
}

// passFile passes a file descriptor to QEMU under the given name.
func (m *monitor) passFile(ctx context.Context, name string, f *os.File) error {
	write := func(line []byte) (int, error) {
		conn, ok := m.conn.(*net.UnixConn)
		if !ok {
			return 0, errors.New("the monitor is not a Unix socket")
		}
		n, _, err := conn.WriteMsgUnix(line, syscall.UnixRights(int(f.Fd())), nil)
		return n, err
	}
	return m.roundTrip(ctx, write, "getfd", map[string]any{"fdname": name}, nil)
}

func (m *monitor) roundTrip(ctx context.Context, write func([]byte) (int, error), command string, arguments, result any) error {
	answer := make(chan message, 1)
	m.mu.Lock()
	m.lastID++
	id := m.lastID
	m.pending[id] = answer
	line, err := json.Marshal(struct {
		Execute   string `json:"execute"`
		Arguments any    `json:"arguments,omitempty"`
		ID        uint64 `json:"id"`
	}{command, arguments, id})
	if err == nil {
		// The socket's buffer fills up if QEMU hangs for long enough.
		_ = m.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
		_, err = write(append(line, '\n'))
	}
	m.mu.Unlock()
	defer func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.pending, id)
	}()
	if err != nil {
		return fmt.Errorf("%s: %w", command, errors.Join(errDisconnected, err))
	}
	select {
	case output := <-answer:
		switch {
		case output.Error != nil:
			return &rejection{command, output.Error.Desc}
		case result != nil:
			if err := json.Unmarshal(output.Return, result); err != nil {
				return fmt.Errorf("%s: decode the response: %w", command, err)
			}
		}
		return nil
	case <-m.closed:
		return fmt.Errorf("%s: %w", command, errDisconnected)
	case <-ctx.Done():
		return fmt.Errorf("%s: %w", command, context.Cause(ctx))
	}
}
