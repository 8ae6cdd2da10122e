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
)

// monitor speaks QMP, qemu's own protocol: commands and their answers as JSON, and events between them.
type monitor struct {
	conn  net.Conn
	event func(name string) // called for each
	over  chan struct{}     // closed when qemu hangs up

	mu      sync.Mutex
	last    uint64
	awaited map[uint64]chan<- message
}

// message is anything that qemu says. Its greeting has none of these.
type message struct {
	Event  string          `json:"event"`
	ID     uint64          `json:"id"`
	Return json.RawMessage `json:"return"`
	Error  *struct {
		Class string `json:"class"`
		Desc  string `json:"desc"`
	} `json:"error"`
}

// errGone is what commands end with when qemu has.
var errGone = errors.New("qemu has hung up")

// attend greets qemu at the other end of a connection, and goes on listening to it, also where it takes too long to
// answer.
func attend(ctx context.Context, conn net.Conn, event func(string)) (*monitor, error) {
	m := &monitor{conn: conn, event: event, over: make(chan struct{}), awaited: map[uint64]chan<- message{}}
	go m.listen()
	err := m.do(ctx, "qmp_capabilities", nil, nil)
	if err != nil && !errors.Is(err, context.DeadlineExceeded) {
		conn.Close()
		return nil, err
	}
	return m, err
}

func (m *monitor) listen() {
	defer close(m.over)
	for d := json.NewDecoder(m.conn); ; {
		var said message
		if d.Decode(&said) != nil {
			m.conn.Close()
			return
		}
		if said.Event != "" {
			m.event(said.Event)
			continue
		}
		m.mu.Lock()
		asker := m.awaited[said.ID]
		delete(m.awaited, said.ID)
		m.mu.Unlock()
		if asker != nil {
			asker <- said
		}
	}
}

// do gives a command, and reads its answer into a value if there is one.
func (m *monitor) do(ctx context.Context, command string, arguments, into any) error {
	return m.ask(ctx, m.conn.Write, command, arguments, into)
}

// give lets qemu have a file, under a name.
func (m *monitor) give(ctx context.Context, name string, f *os.File) error {
	write := func(line []byte) (int, error) {
		conn, ok := m.conn.(*net.UnixConn)
		if !ok {
			return 0, errors.New("no unix socket")
		}
		n, _, err := conn.WriteMsgUnix(line, syscall.UnixRights(int(f.Fd())), nil)
		return n, err
	}
	return m.ask(ctx, write, "getfd", map[string]any{"fdname": name}, nil)
}

func (m *monitor) ask(ctx context.Context, write func([]byte) (int, error), command string, arguments, into any) error {
	answer := make(chan message, 1)
	m.mu.Lock()
	m.last++
	id := m.last
	m.awaited[id] = answer
	line, err := json.Marshal(struct {
		Execute   string `json:"execute"`
		Arguments any    `json:"arguments,omitempty"`
		ID        uint64 `json:"id"`
	}{command, arguments, id})
	if err == nil {
		_, err = write(append(line, '\n'))
	}
	m.mu.Unlock()
	defer func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.awaited, id)
	}()
	if err != nil {
		return fmt.Errorf("%s: %w", command, errors.Join(errGone, err))
	}
	select {
	case said := <-answer:
		switch {
		case said.Error != nil:
			return fmt.Errorf("%s: %s", command, said.Error.Desc)
		case into != nil:
			if err := json.Unmarshal(said.Return, into); err != nil {
				return fmt.Errorf("%s: read the answer: %w", command, err)
			}
		}
		return nil
	case <-m.over:
		return fmt.Errorf("%s: %w", command, errGone)
	case <-ctx.Done():
		return fmt.Errorf("%s: %w", command, context.Cause(ctx))
	}
}
