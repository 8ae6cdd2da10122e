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

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/config/key"
	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/cmd/internal/daemon/unixsock"
	"rollcall/control/record"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// waitingDaemon is a daemon that waits to start under a fake systemd. The watchdog timeout is so long that the daemon
// never polls, so only an event can wake it.
type waitingDaemon struct {
	*testing.T
	manager notifications
	client  *publish.Client
	hangups chan os.Signal
	plans   chan *plan
	failed  chan error
}

func startWaitingDaemon(t *testing.T, s arguments) *waitingDaemon {
	t.Helper()
	l := &waitingDaemon{
		T: t, manager: serviceManager(t), client: publish.NewClient(s.flags["socket"]),
		hangups: make(chan os.Signal, 2), plans: make(chan *plan, 1), failed: make(chan error, 1),
	}
	t.Setenv("WATCHDOG_USEC", "3600000000")
	go func() {
		p, err := s.awaitPlan(t.Context(), l.hangups)
		l.plans <- p
		l.failed <- err
	}()
	return l
}

// expectWaiting checks that systemd and the API both report the reason want.
func (d *waitingDaemon) expectWaiting(want string) {
	d.Helper()
	notification := d.manager.next(d.T, want)
	if !strings.HasPrefix(notification, "READY=1\nSTATUS=waiting since ") || strings.Count(notification, "\n") != 1 {
		d.Errorf("systemd received %q", notification)
	}
	s, err := d.client.Status(d.Context())
	if err != nil || !strings.Contains(s.Awaiting, want) || s.Role != "absent" || s.Plane != "" || time.Since(s.AwaitingSince).Abs() > time.Minute {
		d.Errorf("status %+v, %v", s, err)
	}
}

// expectStarted checks that the daemon has stopped waiting and has opened its resources.
func (d *waitingDaemon) expectStarted() *plan {
	d.Helper()
	select {
	case p := <-d.plans:
		must.Do(d, <-d.failed)
		if _, err := unixsock.Listen(p.cfg.Socket); !errors.Is(err, unixsock.ErrInUse) {
			d.Errorf("the API's socket: %v", err)
		}
		p.close()
		return p
	case <-time.After(time.Minute):
		d.Fatal("the daemon is still waiting")
	}
	return nil
}

// next waits for a notification that contains want.
func (n notifications) next(t *testing.T, want string) string {
	t.Helper()
	b := make([]byte, 4096)
	must.Do(t, n.SetReadDeadline(time.Now().Add(time.Minute)))
	for {
		size, err := n.Read(b)
		if err != nil {
			t.Fatalf("systemd did not receive %q: %v", want, err)
		}
		if notification := string(b[:size]); strings.Contains(notification, want) {
			return notification
		}
	}
}

// The daemon reports a missing interface, then a missing address, and starts automatically when both exist.
func TestDaemonWaitsForInterface(t *testing.T) {
	if !inOwnNetwork(t) {
		return
	}
	path := singleNodeConfig(t)
	l := startWaitingDaemon(t, arguments{
		config: path, flags: map[string]string{"interfaces": "ib0", "address": "192.0.2.1", "socket": filepath.Dir(path) + "/api"},
	})
	l.expectWaiting("interface ib0 does not exist")
	if d, err := l.client.View(t.Context()); err != nil || d.Valid || len(d.Members) != 2 {
		t.Errorf("view %+v, %v", d, err)
	}
	if err := l.client.Do(t.Context(), publish.Order{Verb: publish.Leave}); os.Getuid() == 0 &&
		(err == nil || !strings.Contains(err.Error(), "waiting to start: interface ib0")) {
		t.Errorf("a command returned %v", err)
	}

	ib0 := &netlink.Veth{Name: "ib0", PeerName: "switch0"}
	must.Do(t, netlink.LinkAdd(ib0))
	l.expectWaiting("interface ib0 has no address 192.0.2.1")
	address, err := netlink.ParseAddr("192.0.2.1/24")
	if err == nil {
		err = netlink.AddrAdd(ib0, address)
	}
	must.Do(t, err)
	if p := l.expectStarted(); p.control.Self.Rails[0].UDP.Addr().String() != "192.0.2.1" {
		t.Errorf("got %+v", p)
	}
}

// The configuration, the host name and the key file appear one after another, some of them invalid at first. The daemon
// reports each problem, and starts when the last one is fixed.
func TestDaemonWaitsForFilesAndHostName(t *testing.T) {
	if !inOwnNetwork(t) {
		return
	}
	text, err := os.ReadFile(singleNodeConfig(t))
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
	l := startWaitingDaemon(t, arguments{config: path, flags: map[string]string{"socket": dir + "/api", "key_file": secret}})
	l.expectWaiting("rollcall.toml: no such file")
	if d, err := l.client.View(t.Context()); err != nil || d.Valid {
		t.Errorf("view %+v, %v", d, err)
	}

	must.Do(t, os.MkdirAll(filepath.Dir(path), 0o755))
	good := strings.Replace(string(text), `node = "n1"`, "", 1)
	write(path, []byte("rounds = 99\nport = 0\n"+good), 0o644)
	l.expectWaiting("rounds: 99 is out of range; use 4 to 32; and 1 more")
	write(path, []byte(good), 0o644)
	l.expectWaiting("localhost is in no group")
	name("N1.example")
	l.expectWaiting("key: no such file")

	must.Do(t, os.Mkdir(dir+"/secrets", 0o700))
	if _, err := key.Create(dir + "/elsewhere"); err != nil {
		t.Fatal(err)
	}
	must.Do(t, os.Chmod(dir+"/elsewhere", 0o444))
	must.Do(t, os.Symlink(dir+"/elsewhere", secret))
	l.expectWaiting("chmod 0400")
	must.Do(t, os.Chmod(dir+"/elsewhere", 0o400))
	if p := l.expectStarted(); p.cfg.Node != "n1" || len(p.keys) != 1 {
		t.Errorf("got %+v", p.cfg)
	}
}

// If the state directory or a port is unavailable, the daemon reports that and retries.
func TestDaemonWaitsForResources(t *testing.T) {
	if !inOwnNetwork(t) {
		return
	}
	path := singleNodeConfig(t)
	dir := filepath.Dir(path)
	other, err := net.Listen("tcp", "127.0.0.1:7746")
	must.Do(t, err)
	must.Do(t, os.WriteFile(dir+"/state", nil, 0o600))
	l := startWaitingDaemon(t, arguments{config: path, flags: map[string]string{"socket": t.TempDir() + "/api"}})
	l.expectWaiting(dir + "/state")
	must.Do(t, os.Remove(dir+"/state"))
	l.hangups <- unix.SIGHUP
	l.expectWaiting("127.0.0.1:7746")
	other.Close()
	l.hangups <- unix.SIGHUP
	l.expectStarted()
}

// A daemon that was started from a shell exits immediately, with the exit code that matches the error.
func TestManualStartFailsImmediately(t *testing.T) {
	t.Setenv("NOTIFY_SOCKET", "")
	path := singleNodeConfig(t)
	for flag, usage := range map[string]bool{"--rounds=99": true, "--node=nobody": true, "--key-file=/nonexistent": false} {
		c := command()
		c.SetArgs([]string{"--config", path, flag})
		err := c.ExecuteContext(t.Context())
		if failed := (runtimeError{}); err == nil || errors.As(err, &failed) == usage {
			t.Errorf("%s: got the error %v", flag, err)
		}
	}
}

// A daemon that is stopped while it waits exits without an error.
func TestWaitingDaemonStopsCleanly(t *testing.T) {
	path := singleNodeConfig(t)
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

// Two founders cannot use the same state directory.
func TestFoundersShareNoState(t *testing.T) {
	dir := t.TempDir()
	first, err := lockStateDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := lockStateDir(dir); err == nil || !strings.Contains(err.Error(), "each founder needs its own directory") {
		t.Errorf("a second founder: %v", err)
	}
	first.Close()
	next, err := lockStateDir(dir)
	if err != nil {
		t.Fatalf("after the first founder exited: %v", err)
	}
	next.Close()
}

func TestReloadNamesChangedKeysAndServices(t *testing.T) {
	const original = `cluster = "tofu"
interfaces = ["eth0"]
founders = "n1"
group = [{ id = 0, nodes = "n[1-2]" }]
virtual = { hosts = "n1", bridge = "br0", addresses = "10.78.0.0/16", cpus = 4, memory = "1G" }
`
	for _, c := range []struct{ node, old, text, want string }{
		{"n1", "", "", ""},
		{"n1", "eth0", "eth1", "(interfaces): restart rollcalld"},
		{"n1", "br0", "br1", "(virtual.bridge): restart rollcalld and rollcall-vmd"},
		{"n2", "br0", "br1", "(virtual.bridge): restart rollcalld"},
	} {
		a := arguments{config: filepath.Join(t.TempDir(), "rollcall.toml"), flags: map[string]string{"node": c.node}}
		loaded, err := config.Parse(a.config, []byte(original), a.flags)
		must.Do(t, err)
		must.Do(t, os.WriteFile(a.config, []byte(strings.Replace(original, c.old, c.text, 1)), 0o644))
		if got := strings.TrimPrefix(a.describeChanges(loaded), "the configuration has changed since this daemon read it "); got != c.want {
			t.Errorf("%+v: the warning is %q", c, got)
		}
	}
}

// A daemon reads and writes the founder's record only while it holds the locks. The record changes here after both
// daemons have built their plans.
func TestRecordIsUsedOnlyUnderLock(t *testing.T) {
	if !inOwnNetwork(t) {
		return
	}
	cfg, err := config.Load(singleNodeConfig(t), nil)
	must.Do(t, err)
	first, err := prepare(cfg)
	must.Do(t, err)
	second, err := prepare(cfg)
	must.Do(t, err)
	must.Do(t, first.open())
	must.Do(t, statedir.OpenFounder(cfg.StateDir, &record.InstanceRecord{Instance: 2}))
	checkRecord := func(when string) {
		t.Helper()
		if r, err := statedir.LoadRecord(cfg.StateDir); err != nil || r.Instance != 2 {
			t.Errorf("%s, the disk holds instance %d, want 2: %v", when, r.Instance, err)
		}
	}
	if second.open() == nil {
		t.Fatal("two daemons have started")
	}
	checkRecord("after the second daemon was refused")
	first.close()
	must.Do(t, second.open())
	defer second.close()
	checkRecord("after the second daemon has started")
	if got := second.control.Record.Instance; got != 2 {
		t.Errorf("the second daemon starts with instance %d, want 2", got)
	}
}
