// Package console lets several people see what a machine prints, and type there.
//
// A machine is asked for its console only while somebody looks. Whoever joins gets what it printed before, as text
// without codes for the screen: a screen would answer some of them, to the machine.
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

// Line leads to the console of a machine.
type Line interface {
	io.ReadWriter
	// HangUp has Read give what was printed until then, and end.
	HangUp()
}

// Machine is one with a console.
type Machine interface {
	// Console opens a line, with what the machine printed before. There is one at a time.
	Console(ctx context.Context) (said string, line Line, err error)
}

// Limits of those who look at one console.
const (
	viewersMax = 16
	behindMost = time.Second // for which one who does not read holds the machine up, until it is let go
	saidMax    = 64 << 10    // bytes of what was printed before that are kept
)

// Shared is the console of a machine, for all who look at it.
type Shared struct {
	Machine
	Typed func() // called before anything is typed; nil: nobody wants to know

	turn sync.Mutex // of who comes and goes: the first one opens the line, the last one hangs up
	over chan struct{}

	mu      sync.Mutex
	line    Line // nil: nobody looks, or the machine has ended
	said    []byte
	viewers map[net.Conn]struct{}
}

var errMany = errors.New("too many look at it already")

// Join shows the console at the other end of a connection, which is accepted once there is a line, and types what comes
// from there, until that end closes or the machine ends.
func (s *Shared) Join(ctx context.Context, accept func() (net.Conn, error)) error {
	line, viewer, err := s.enter(ctx, accept)
	if err != nil {
		return err
	}
	_, _ = io.Copy(typing{line, s.Typed}, viewer)
	s.leave(viewer)
	return nil
}

// typing passes on what is typed.
type typing struct {
	io.Writer
	told func()
}

func (t typing) Write(b []byte) (int, error) {
	if t.told != nil {
		t.told()
	}
	return t.Writer.Write(b)
}

func (s *Shared) enter(ctx context.Context, accept func() (net.Conn, error)) (Line, net.Conn, error) {
	s.turn.Lock()
	defer s.turn.Unlock()
	line, looking := s.looked()
	if looking >= viewersMax {
		return nil, nil, errMany
	}
	if line == nil {
		said, opened, err := s.Console(ctx)
		if err != nil {
			return nil, nil, err
		}
		line, s.over = opened, make(chan struct{})
		s.line, s.said, s.viewers = line, []byte(said), map[net.Conn]struct{}{}
		go s.show(line, s.over)
	}
	viewer, err := accept()
	if err != nil {
		s.hangUpUnlooked()
		return nil, nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.viewers[viewer] = struct{}{}
	s.tell(viewer, append([]byte(Text(string(s.said))), publish.ConsoleNow))
	if s.line == nil { // it has just ended
		viewer.Close()
	}
	return line, viewer, nil
}

// looked gives the line that there is, and how many look.
func (s *Shared) looked() (Line, int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.line, len(s.viewers)
}

func (s *Shared) leave(viewer net.Conn) {
	viewer.Close()
	s.turn.Lock()
	defer s.turn.Unlock()
	s.mu.Lock()
	delete(s.viewers, viewer)
	s.mu.Unlock()
	s.hangUpUnlooked()
}

// Close lets go of all who look, and of the machine.
func (s *Shared) Close() {
	s.turn.Lock()
	defer s.turn.Unlock()
	s.mu.Lock()
	for viewer := range s.viewers {
		viewer.Close()
	}
	clear(s.viewers)
	s.mu.Unlock()
	s.hangUpUnlooked()
}

// hangUpUnlooked lets go of the line when nobody looks. The caller has the turn.
func (s *Shared) hangUpUnlooked() {
	if line, looking := s.looked(); line != nil && looking == 0 {
		line.HangUp()
		<-s.over
	}
}

// show passes on what the machine prints, until its line ends.
func (s *Shared) show(line Line, over chan<- struct{}) {
	defer close(over)
	b := make([]byte, 4<<10)
	for s.showNext(line, b) {
	}
}

func (s *Shared) showNext(line Line, b []byte) (more bool) {
	n, err := line.Read(b)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.said = append(s.said, b[:n]...)
	s.said = s.said[max(0, len(s.said)-saidMax):]
	for viewer := range s.viewers {
		if n > 0 {
			s.tell(viewer, b[:n])
		}
		if err != nil {
			viewer.Close()
		}
	}
	if err != nil {
		s.line = nil
	}
	return err == nil
}

// tell shows something to one who looks. Who does not read is let go, for the machine waits meanwhile. The caller has
// the lock.
func (s *Shared) tell(viewer net.Conn, said []byte) {
	_ = viewer.SetWriteDeadline(time.Now().Add(behindMost))
	if _, err := viewer.Write(said); err != nil {
		viewer.Close()
		delete(s.viewers, viewer)
	}
}

// codes are those by which programs colour a screen and move on it (ECMA-48).
var codes = regexp.MustCompile(`\x1b(\[[0-?]*[ -/]*[@-~]|[ -/]*[0-~])`)

// ends are those of lines, of which some programs and some terminals each add a part.
var ends = regexp.MustCompile(`\r+\n`)

// Text is what a console said, without codes for a screen.
func Text(said string) string {
	said = ends.ReplaceAllString(codes.ReplaceAllString(said, ""), "\n")
	return strings.Map(func(r rune) rune {
		if r < ' ' && !strings.ContainsRune("\t\n\r\b", r) || r == 0x7f {
			return -1
		}
		return r
	}, said)
}
