// Package console shares the serial console of a VM among several viewers, all of whom can read and type.
//
// The connection to the console is open only while there is at least one viewer. A new viewer first receives the recent
// output with terminal escape sequences removed. Otherwise the viewer's terminal would answer some of those sequences,
// and the answers would reach the VM as input.
package console

import (
	"context"
	"errors"
	"io"
	"net"
	"regexp"
	"strings"
	"sync"
	"time"

	"rollcall/view/publish"
)

// Conn is a connection to the console of a VM.
type Conn interface {
	io.ReadWriter
	// HangUp closes the connection. Read returns the output that was printed until then, and then fails.
	HangUp()
}

// Machine is a VM that has a console.
type Machine interface {
	// Console connects to the console, and also returns the recent output. Only one connection may be open at a time.
	Console(ctx context.Context) (said string, line Conn, err error)
}

// These limits apply to each console.
const (
	viewersMax = 16
	// writeTimeout is how long a viewer that does not read may block the VM's output before it is disconnected.
	writeTimeout = time.Second
	historyMax   = 64 << 10 // historyMax is how many bytes of recent output are kept.
)

// Shared multiplexes the console of one VM to its viewers.
type Shared struct {
	Machine

	// joinMu serializes joining and leaving. The first viewer opens the connection, and the last one closes it.
	joinMu        sync.Mutex
	broadcastDone chan struct{}

	mu      sync.Mutex
	conn    Conn // conn is nil if there are no viewers or the VM has exited.
	history []byte
	viewers map[net.Conn]struct{}
}

var errTooManyViewers = errors.New("the console has too many viewers")

// Join adds a viewer. It connects to the console if necessary, and then calls accept to obtain the viewer's connection.
// It relays output and input until the viewer disconnects or the VM exits.
func (s *Shared) Join(ctx context.Context, accept func() (net.Conn, error)) error {
	conn, viewer, err := s.addViewer(ctx, accept)
	if err != nil {
		return err
	}
	_, _ = io.Copy(conn, viewer)
	s.removeViewer(viewer)
	return nil
}

func (s *Shared) addViewer(ctx context.Context, accept func() (net.Conn, error)) (Conn, net.Conn, error) {
	s.joinMu.Lock()
	defer s.joinMu.Unlock()
	conn, count := s.state()
	if count >= viewersMax {
		return nil, nil, errTooManyViewers
	}
	if conn == nil {
		history, opened, err := s.Console(ctx)
		if err != nil {
			return nil, nil, err
		}
		conn, s.broadcastDone = opened, make(chan struct{})
		s.conn, s.history, s.viewers = conn, []byte(history), map[net.Conn]struct{}{}
		go s.broadcast(conn, s.broadcastDone)
	}
	viewer, err := accept()
	if err != nil {
		s.hangUpIfIdle()
		return nil, nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.viewers[viewer] = struct{}{}
	s.send(viewer, append([]byte(Text(string(s.history))), publish.ConsoleNow))
	if s.conn == nil { // The VM has just exited.
		viewer.Close()
	}
	return conn, viewer, nil
}

// state returns the console connection, which may be nil, and the number of viewers.
func (s *Shared) state() (Conn, int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.conn, len(s.viewers)
}

func (s *Shared) removeViewer(viewer net.Conn) {
	viewer.Close()
	s.joinMu.Lock()
	defer s.joinMu.Unlock()
	s.mu.Lock()
	delete(s.viewers, viewer)
	s.mu.Unlock()
	s.hangUpIfIdle()
}

// Close disconnects all viewers and closes the console connection.
func (s *Shared) Close() {
	s.joinMu.Lock()
	defer s.joinMu.Unlock()
	s.mu.Lock()
	for viewer := range s.viewers {
		viewer.Close()
	}
	clear(s.viewers)
	s.mu.Unlock()
	s.hangUpIfIdle()
}

// hangUpIfIdle closes the console connection if there are no viewers. The caller must hold joinMu.
func (s *Shared) hangUpIfIdle() {
	if conn, count := s.state(); conn != nil && count == 0 {
		conn.HangUp()
		<-s.broadcastDone
	}
}

// broadcast copies the VM's output to all viewers until the console connection ends.
func (s *Shared) broadcast(conn Conn, done chan<- struct{}) {
	defer close(done)
	b := make([]byte, 4<<10)
	for s.broadcastNext(conn, b) {
	}
}

func (s *Shared) broadcastNext(conn Conn, b []byte) (more bool) {
	n, err := conn.Read(b)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.history = append(s.history, b[:n]...)
	s.history = s.history[max(0, len(s.history)-historyMax):]
	for viewer := range s.viewers {
		if n > 0 {
			s.send(viewer, b[:n])
		}
		if err != nil {
			viewer.Close()
		}
	}
	if err != nil {
		s.conn = nil
	}
	return err == nil
}

// send writes output to one viewer. It disconnects a viewer that does not read in time, because the VM's output is
// blocked meanwhile. The caller must hold mu.
func (s *Shared) send(viewer net.Conn, output []byte) {
	_ = viewer.SetWriteDeadline(time.Now().Add(writeTimeout))
	if _, err := viewer.Write(output); err != nil {
		viewer.Close()
		delete(s.viewers, viewer)
	}
}

// escapeSequences matches the ECMA-48 sequences that set colors and move the cursor.
var escapeSequences = regexp.MustCompile(`\x1b(\[[0-?]*[ -/]*[@-~]|[ -/]*[0-~])`)

// lineEndings matches a newline after any number of carriage returns. Programs and terminal drivers may each add one.
var lineEndings = regexp.MustCompile(`\r+\n`)

// Text removes escape sequences and most control characters from console output, and normalizes its line endings.
func Text(output string) string {
	output = lineEndings.ReplaceAllString(escapeSequences.ReplaceAllString(output, ""), "\n")
	return strings.Map(func(r rune) rune {
		if r < ' ' && !strings.ContainsRune("\t\n\r\b", r) || r == 0x7f {
			return -1
		}
		return r
	}, output)
}
