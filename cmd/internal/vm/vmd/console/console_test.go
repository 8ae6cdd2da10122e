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

// fakeVM prints whatever the test writes to the far end of its console connection.
type fakeVM struct {
	history string
	conns   chan net.Conn
	hungUp  chan struct{}
}

type fakeConn struct {
	net.Conn
	vm *fakeVM
}

func (l fakeConn) HangUp() {
	l.Close()
	l.vm.hungUp <- struct{}{}
}

func (m *fakeVM) Console(context.Context) (string, Conn, error) {
	if m.history == "" {
		return "", nil, errors.New("no console")
	}
	here, there := net.Pipe()
	m.conns <- there
	return m.history, fakeConn{here, m}, nil
}

// viewer is the client side of a call to Join.
type viewer struct {
	*testing.T
	net.Conn
	printed *bufio.Reader
	left    chan error
}

func join(t *testing.T, s *Shared) *viewer {
	t.Helper()
	here, there := net.Pipe()
	v := &viewer{t, there, bufio.NewReader(there), make(chan error, 1)}
	_ = there.SetDeadline(time.Now().Add(time.Minute))
	go func() {
		v.left <- s.Join(t.Context(), func() (net.Conn, error) { return here, nil })
	}()
	return v
}

func (v *viewer) expect(want string) {
	v.Helper()
	b := make([]byte, len(want))
	if _, err := io.ReadFull(v.printed, b); err != nil || string(b) != want {
		v.Fatalf("read %q, %v; want %q", b, err, want)
	}
}

// TestViewersShareConsole checks that two viewers see the same output and can both type. The console connection closes
// when the last viewer leaves, and viewers are disconnected when the VM exits.
func TestViewersShareConsole(t *testing.T) {
	m := &fakeVM{"\x1bc\x1b[1mboots\x1b[0m\x1b[6n\r\n", make(chan net.Conn, 1), make(chan struct{}, 1)}
	s := &Shared{Machine: m}
	now := string(rune(publish.ConsoleNow))
	first := join(t, s)
	first.expect("boots\n" + now)
	guest := <-m.conns
	if _, err := io.WriteString(guest, "\x1b[1mlogin: "); err != nil {
		t.Fatal(err)
	}
	first.expect("\x1b[1mlogin: ")
	second := join(t, s)
	second.expect("boots\nlogin: " + now)
	for _, v := range []*viewer{first, second} {
		go io.WriteString(v, "root")
		b := make([]byte, 4)
		if _, err := io.ReadFull(guest, b); err != nil || string(b) != "root" {
			t.Errorf("the VM received %q, %v; want root", b, err)
		}
	}
	first.Close()
	if err := <-first.left; err != nil {
		t.Error(err)
	}
	go io.WriteString(guest, "$ ")
	second.expect("$ ")
	second.Close()
	<-m.hungUp
	<-second.left

	third := join(t, s)
	third.expect("boots\n" + now)
	(<-m.conns).Close()
	if _, err := third.printed.ReadByte(); !errors.Is(err, io.EOF) {
		t.Errorf("read after the VM exited: %v, want EOF", err)
	}
	if err := <-third.left; err != nil {
		t.Error(err)
	}

	m.history = ""
	if err := <-join(t, s).left; err == nil {
		t.Error("Join succeeded for a VM without a console")
	}
}

// TestSlowViewerIsDisconnected checks that a viewer that does not read cannot block the VM's output.
func TestSlowViewerIsDisconnected(t *testing.T) {
	m := &fakeVM{"boots", make(chan net.Conn, 1), make(chan struct{}, 1)}
	s := &Shared{Machine: m}
	slow := join(t, s)
	slow.expect("boots" + string(rune(publish.ConsoleNow)))
	guest := <-m.conns
	_ = guest.SetDeadline(time.Now().Add(time.Minute))
	if _, err := io.WriteString(guest, strings.Repeat("x", 1<<10)); err != nil {
		t.Fatal(err)
	}
	<-slow.left // Join returns although the viewer has not closed its connection.
	<-m.hungUp
}

func TestText(t *testing.T) {
	for output, want := range map[string]string{
		"\x1b[2J\x1b[01;01H\x1b[=3hBooting\r\r\n": "Booting\n",
		"10 %\r20 %\x00\a\x7f\t\xff":              "10 %\r20 %\t\uFFFD",
	} {
		if got := Text(output); got != want {
			t.Errorf("Text(%q) = %q, want %q", output, got, want)
		}
	}
}
