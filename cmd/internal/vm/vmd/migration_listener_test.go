package vmd

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config/key"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// portRig is a migration port on the loopback interface, which greets each authenticated connection. The VM network is
// 127.0.9.0/24, and the only VM has the address 127.0.9.1.
type portRig struct {
	*testing.T
	port     *migrationPort
	identity *identityCache
	bound    chan string // bound receives the address of each new listener.
	logged   atomic.Int32
}

func newPortRig(t *testing.T) *portRig {
	r := &portRig{T: t, bound: make(chan string, 8), identity: &identityCache{node: "n1", cluster: "lab", keyFile: filepath.Join(t.TempDir(), "key")}}
	must.Do(t, os.WriteFile(r.identity.keyFile, key.Ring{key.Generate()}.Text(), 0o600))
	log := zerolog.New(io.Discard).Hook(zerolog.HookFunc(func(*zerolog.Event, zerolog.Level, string) { r.logged.Add(1) }))
	greet := func(_ context.Context, c *tls.Conn) { _, _ = io.WriteString(c, "hello") }
	r.port = newMigrationPort(newMigrationGate(r.identity, greet, log), log)
	r.port.listen = r.listen
	return r
}

func (r *portRig) listen(network, address string) (net.Listener, error) {
	l, err := net.Listen(network, address)
	if err == nil {
		r.bound <- l.Addr().String()
	}
	return l, err
}

// open makes the port listen on one IP address, and returns the address of its listener.
func (r *portRig) open(ip string) string {
	records := publish.VirtualRecords{{First: 1, Last: 1, Address: netip.MustParseAddr("127.0.9.1")}}
	r.port.update(r.Context(), &publish.HostedDocument{Valid: true, Listen: []string{ip + ":0"}, Records: records})
	return <-r.bound
}

// expectGreeting connects to one of the addresses as another host would.
func (r *portRig) expectGreeting(addresses ...string) {
	r.Helper()
	self, err := r.identity.get()
	must.Do(r, err)
	c, err := dialAny(r.Context(), self, addresses)
	must.Do(r, err)
	defer c.Close()
	if got, _ := io.ReadAll(c); string(got) != "hello" {
		r.Errorf("a host with the key read %q", got)
	}
}

// connect opens a TCP connection from the given IP address.
func (r *portRig) connect(from, address string) net.Conn {
	r.Helper()
	c, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}).Dial("tcp", address)
	must.Do(r, err)
	r.Cleanup(func() { c.Close() })
	return c
}

// isClosedWithin reports whether the port closes a connection within d.
func isClosedWithin(c net.Conn, d time.Duration) bool {
	_ = c.SetReadDeadline(time.Now().Add(d))
	_, err := c.Read(make([]byte, 1))
	return !errors.Is(err, os.ErrDeadlineExceeded)
}

// beforeHandshakeTimeout is shorter than the time after which the port closes any unauthenticated connection.
const beforeHandshakeTimeout = 4 * time.Second

func TestPortRejectsGuests(t *testing.T) {
	r := newPortRig(t)
	address := r.open("127.0.0.1")
	host := r.connect("127.0.9.200", address)
	if !isClosedWithin(r.connect("127.0.9.1", address), beforeHandshakeTimeout) {
		t.Error("the port kept a connection from a VM open")
	}
	if isClosedWithin(host, 10*time.Millisecond) {
		t.Error("the port closed a connection from a host in the VM network")
	}
}

// TestIdleConnectionsAreLimited checks that idle connections displace each other, lock no host out, cause no new
// certificates, and produce at most one line in the log.
func TestIdleConnectionsAreLimited(t *testing.T) {
	r := newPortRig(t)
	address := r.open("127.0.0.1")
	before, _ := r.identity.get()
	first := r.connect("127.0.0.1", address)
	for range handshakesMax + 20 {
		r.connect("127.0.0.1", address)
	}
	if !isClosedWithin(first, beforeHandshakeTimeout) {
		t.Error("the oldest idle connection is still open")
	}
	r.expectGreeting(address)
	if after, _ := r.identity.get(); after != before || r.logged.Load() > 1 {
		t.Errorf("the port logged %d lines; it derived new credentials: %v", r.logged.Load(), after != before)
	}
}

// flakyListener fails its first Accept.
type flakyListener struct {
	net.Listener
	failed bool
}

func (l *flakyListener) Accept() (net.Conn, error) {
	if !l.failed {
		l.failed = true
		return nil, syscall.EMFILE
	}
	return l.Listener.Accept()
}

func TestPortRecoversFromErrors(t *testing.T) {
	r, failed := newPortRig(t), false
	r.port.listen = func(network, address string) (net.Listener, error) {
		if !failed {
			failed = true
			return nil, syscall.EADDRINUSE
		}
		l, err := r.listen(network, address)
		return &flakyListener{Listener: l}, err
	}
	r.expectGreeting(r.open("127.0.0.1"))
}

func TestPortFollowsAddressChange(t *testing.T) {
	r := newPortRig(t)
	old := r.open("127.0.0.1")
	r.expectGreeting(r.open("127.0.0.2"))
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		l, err := net.Listen("tcp", old)
		if err == nil {
			l.Close()
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("the old address is still in use: %v", err)
		}
	}
}

// TestDialUsesWorkingRail gives the destination a first rail on which connections hang.
func TestDialUsesWorkingRail(t *testing.T) {
	r := newPortRig(t)
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	must.Do(t, err)
	defer silent.Close()
	r.expectGreeting(silent.Addr().String(), r.open("127.0.0.2"))
}
