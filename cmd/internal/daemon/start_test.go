package daemon

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/key"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// late is a daemon that waits, started by a service manager whose watchdog never has it look again: it must be
// woken by what comes.
type late struct {
	*testing.T
	manager notifications
	client  *publish.Client
	hangups chan os.Signal
	plans   chan *plan
	failed  chan error
}

func startLate(t *testing.T, s start) *late {
	t.Helper()
	l := &late{T: t, manager: serviceManager(t), client: publish.NewClient(s.flags["socket"]), hangups: make(chan os.Signal, 2), plans: make(chan *plan, 1), failed: make(chan error, 1)}
	t.Setenv("WATCHDOG_USEC", "3600000000")
	go func() {
		p, err := s.whenThere(t.Context(), l.hangups)
		l.plans <- p
		l.failed <- err
	}()
	return l
}

// awaits expects that the service manager and those who ask are told what is waited for.
func (l *late) awaits(want string) {
	l.Helper()
	said := l.manager.next(l.T, want)
	if !strings.HasPrefix(said, "READY=1\nSTATUS=waits since ") || strings.Count(said, "\n") != 1 {
		l.Errorf("the service manager is told %q", said)
	}
	s, err := l.client.Status(l.Context())
	if err != nil || !strings.Contains(s.Awaiting, want) || s.Role != "absent" || s.Plane != "" || time.Since(s.AwaitingSince).Abs() > time.Minute {
		l.Errorf("status %+v, %v", s, err)
	}
}

// begins expects that the daemon waits no longer, and has open what it serves with.
func (l *late) begins() *plan {
	l.Helper()
	select {
	case p := <-l.plans:
		must.Do(l, <-l.failed)
		if _, err := publish.Listen(p.cfg.Socket); !errors.Is(err, publish.ErrLiving) {
			l.Errorf("the API's socket: %v", err)
		}
		p.close()
		return p
	case <-time.After(time.Minute):
		l.Fatal("waits on")
	}
	return nil
}

// next waits for a message that has want in it.
func (n notifications) next(t *testing.T, want string) string {
	t.Helper()
	b := make([]byte, 4096)
	must.Do(t, n.SetReadDeadline(time.Now().Add(time.Minute)))
	for {
		size, err := n.Read(b)
		if err != nil {
			t.Fatalf("the service manager is not told %q: %v", want, err)
		}
		if said := string(b[:size]); strings.Contains(said, want) {
			return said
		}
	}
}

// TestInterfaceComesLate: a daemon whose interface is missing, then its address, says so to everybody who asks,
// and goes on by itself when they come.
func TestInterfaceComesLate(t *testing.T) {
	if !inOwnNetwork(t) {
		return
	}
	path := lonely(t)
	l := startLate(t, start{path, map[string]string{"interfaces": "ib0", "address": "192.0.2.1", "socket": filepath.Dir(path) + "/api"}})
	l.awaits("interface ib0 does not exist")
	if d, err := l.client.View(t.Context()); err != nil || d.Valid || len(d.Members) != 2 {
		t.Errorf("view %+v, %v", d, err)
	}
	if err := l.client.Do(t.Context(), publish.Order{Verb: publish.Leave}); os.Getuid() == 0 && (err == nil || !strings.Contains(err.Error(), "waits: interface ib0")) {
		t.Errorf("an order: %v", err)
	}

	ib0 := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "ib0"}, PeerName: "switch0"}
	must.Do(t, netlink.LinkAdd(ib0))
	l.awaits("interface ib0 has no address 192.0.2.1")
	address, err := netlink.ParseAddr("192.0.2.1/24")
	if err == nil {
		err = netlink.AddrAdd(ib0, address)
	}
	must.Do(t, err)
	if p := l.begins(); p.control.Self.Rails[0].UDP.Addr().String() != "192.0.2.1" {
		t.Errorf("got %+v", p)
	}
}

// TestFilesAndNameComeLate: a service whose configuration, host name and key come one after the other, wrong at first,
// tells each mistake and begins when the last is mended.
func TestFilesAndNameComeLate(t *testing.T) {
	if !inOwnNetwork(t) {
		return
	}
	text, err := os.ReadFile(lonely(t))
	must.Do(t, err)
	name := func(host string) {
		t.Helper()
		must.Do(t, unix.Sethostname([]byte(host)))
	}
	write := func(path string, text []byte, mode os.FileMode) {
		t.Helper()
		must.Do(t, os.WriteFile(path, text, mode))
	}
	name("localhost")
	dir := t.TempDir()
	path, secret := dir+"/etc/rollcall/rollcall.toml", dir+"/secrets/key"
	l := startLate(t, start{path, map[string]string{"socket": dir + "/api", "key_file": secret}})
	l.awaits("rollcall.toml: no such file")
	if d, err := l.client.View(t.Context()); err != nil || d.Valid {
		t.Errorf("view %+v, %v", d, err)
	}

	must.Do(t, os.MkdirAll(filepath.Dir(path), 0o755))
	good := strings.Replace(string(text), `node = "n1"`, "", 1)
	write(path, []byte("rounds = 99\nport = 0\n"+good), 0o644)
	l.awaits("rounds: 99 is out of range; 4 to 32; and 1 more")
	write(path, []byte(good), 0o644)
	l.awaits("localhost is in no group")
	name("N1.example")
	l.awaits("key: no such file")

	must.Do(t, os.Mkdir(dir+"/secrets", 0o700))
	if _, err := key.Create(dir + "/elsewhere"); err != nil {
		t.Fatal(err)
	}
	must.Do(t, os.Chmod(dir+"/elsewhere", 0o444))
	must.Do(t, os.Symlink(dir+"/elsewhere", secret))
	l.awaits("chmod 0400")
	must.Do(t, os.Chmod(dir+"/elsewhere", 0o400))
	if p := l.begins(); p.cfg.Node != "n1" || len(p.keys) != 1 {
		t.Errorf("got %+v", p.cfg)
	}
}

// TestInTheWayOfServing: a service that has its configuration, and cannot open what it serves with, says why and tries
// again, be it the folder of its record or a port that is in the way.
func TestInTheWayOfServing(t *testing.T) {
	if !inOwnNetwork(t) {
		return
	}
	path := lonely(t)
	dir := filepath.Dir(path)
	other, err := net.Listen("tcp", "127.0.0.1:7746")
	must.Do(t, err)
	must.Do(t, os.WriteFile(dir+"/state", nil, 0o600))
	l := startLate(t, start{path, map[string]string{"socket": t.TempDir() + "/api"}})
	l.awaits(dir + "/state")
	must.Do(t, os.Remove(dir+"/state"))
	l.hangups <- unix.SIGHUP
	l.awaits("127.0.0.1:7746")
	other.Close()
	l.hangups <- unix.SIGHUP
	l.begins()
}

// TestStartedByHand: who starts the daemon from a shell is told what is wrong at once, by the exit status as well.
func TestStartedByHand(t *testing.T) {
	t.Setenv("NOTIFY_SOCKET", "")
	path := lonely(t)
	for flag, usage := range map[string]bool{"--rounds=99": true, "--node=nobody": true, "--key-file=/nonexistent": false} {
		c := command()
		c.SetArgs([]string{"--config", path, flag})
		err := c.ExecuteContext(t.Context())
		if failed := (failure{}); err == nil || errors.As(err, &failed) == usage {
			t.Errorf("%s: ended with %v", flag, err)
		}
	}
}

// TestStoppedWhileItWaits: a daemon that waits ends in order.
func TestStoppedWhileItWaits(t *testing.T) {
	path := lonely(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	manager := serviceManager(t)
	c := command()
	c.SetArgs([]string{"--config", path, "--interfaces", "nonesuch0"})
	done := make(chan error, 1)
	go func() { done <- c.ExecuteContext(ctx) }()
	manager.next(t, "interface nonesuch0 does not exist")
	cancel()
	if err := <-done; err != nil {
		t.Errorf("stopped with %v", err)
	}
}

// TestFoundersShareNoState: a founder does not write its record where another one does.
func TestFoundersShareNoState(t *testing.T) {
	dir := t.TempDir()
	first, err := claimState(dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := claimState(dir); err == nil || !strings.Contains(err.Error(), "each founder needs one of its own") {
		t.Errorf("a second founder: %v", err)
	}
	first.Close()
	next, err := claimState(dir)
	if err != nil {
		t.Fatalf("after the first has ended: %v", err)
	}
	next.Close()
}
