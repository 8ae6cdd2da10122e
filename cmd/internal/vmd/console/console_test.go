package console

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"rollcall/view/publish"
)

// machine prints what a test writes at the other end of its line.
type machine struct {
	said   string
	lines  chan net.Conn
	hungUp chan struct{}
}

type line struct {
	net.Conn
	of *machine
}

func (l line) HangUp() {
	l.Close()
	l.of.hungUp <- struct{}{}
}

func (m *machine) Console(context.Context) (string, Line, error) {
	if m.said == "" {
		return "", nil, errors.New("it has none")
	}
	here, there := net.Pipe()
	m.lines <- there
	return m.said, line{here, m}, nil
}

// viewer is one who looks at a console.
type viewer struct {
	*testing.T
	net.Conn
	printed *bufio.Reader
	left    chan error
}

func look(t *testing.T, s *Shared) *viewer {
	t.Helper()
	here, there := net.Pipe()
	v := &viewer{t, there, bufio.NewReader(there), make(chan error, 1)}
	_ = there.SetDeadline(time.Now().Add(time.Minute))
	go func() {
		v.left <- s.Join(t.Context(), func() (net.Conn, error) { return here, nil })
	}()
	return v
}

func (v *viewer) sees(want string) {
	v.Helper()
	b := make([]byte, len(want))
	if _, err := io.ReadFull(v.printed, b); err != nil || string(b) != want {
		v.Fatalf("sees %q, %v, want %q", b, err, want)
	}
}

// TestShared: two people see the same, and both type. The machine is let go when the last one leaves, and lets go of
// them when it ends.
func TestShared(t *testing.T) {
	m := &machine{"\x1bc\x1b[1mboots\x1b[0m\x1b[6n\r\n", make(chan net.Conn, 1), make(chan struct{}, 1)}
	s := &Shared{Machine: m}
	now := string(rune(publish.ConsoleNow))
	first := look(t, s)
	first.sees("boots\n" + now)
	at := <-m.lines
	if _, err := io.WriteString(at, "\x1b[1mlogin: "); err != nil {
		t.Fatal(err)
	}
	first.sees("\x1b[1mlogin: ")
	second := look(t, s)
	second.sees("boots\nlogin: " + now)
	for _, v := range []*viewer{first, second} {
		go io.WriteString(v, "root")
		b := make([]byte, 4)
		if _, err := io.ReadFull(at, b); err != nil || string(b) != "root" {
			t.Errorf("the machine is typed %q, %v", b, err)
		}
	}
	first.Close()
	if err := <-first.left; err != nil {
		t.Error(err)
	}
	go io.WriteString(at, "$ ")
	second.sees("$ ")
	second.Close()
	<-m.hungUp
	<-second.left

	third := look(t, s)
	third.sees("boots\n" + now)
	(<-m.lines).Close()
	if _, err := third.printed.ReadByte(); !errors.Is(err, io.EOF) {
		t.Errorf("after the machine's end: %v", err)
	}
	if err := <-third.left; err != nil {
		t.Error(err)
	}

	m.said = ""
	if err := <-look(t, s).left; err == nil {
		t.Error("a machine without a console has one")
	}
}

// TestSlowViewer: one who does not read does not keep the machine from printing.
func TestSlowViewer(t *testing.T) {
	m := &machine{"boots", make(chan net.Conn, 1), make(chan struct{}, 1)}
	s := &Shared{Machine: m}
	slow := look(t, s)
	slow.sees("boots" + string(rune(publish.ConsoleNow)))
	at := <-m.lines
	_ = at.SetDeadline(time.Now().Add(time.Minute))
	if _, err := io.WriteString(at, strings.Repeat("x", 1<<10)); err != nil {
		t.Fatal(err)
	}
	<-slow.left // without having closed
	<-m.hungUp
}

func TestText(t *testing.T) {
	for said, want := range map[string]string{
		"\x1b[2J\x1b[01;01H\x1b[=3hBooting\r\r\n": "Booting\n",
		"10 %\r20 %\x00\a\x7f\t\xff":              "10 %\r20 %\t\uFFFD",
	} {
		if got := Text(said); got != want {
			t.Errorf("%q is %q, want %q", said, got, want)
		}
	}
}
