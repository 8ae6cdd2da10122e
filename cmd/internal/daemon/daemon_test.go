package daemon

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/vishvananda/netlink"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/config/key"
	"rollcall/cmd/internal/daemon/hooks"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/protocol"
	"rollcall/tests/must"
	"rollcall/view"
	"rollcall/view/publish"
)

func TestMain(m *testing.M) {
	hooks.BecomeRunner()
	os.Exit(m.Run())
}

// ownNetworkVariable is set in the environment of a test process that has its own network namespace.
const ownNetworkVariable = "ROLLCALLD_TEST_ALONE"

// inOwnNetwork reruns the test in a process with its own host name and network namespace, in which only loopback
// exists. It reports whether the caller is that process.
func inOwnNetwork(t *testing.T) bool {
	t.Helper()
	if os.Getenv(ownNetworkVariable) != "" {
		lo, err := netlink.LinkByName("lo")
		if err == nil {
			err = netlink.LinkSetUp(lo)
		}
		must.Do(t, err)
		return true
	}
	c := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=2m")
	c.Env = append(os.Environ(), ownNetworkVariable+"=1")
	c.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWUTS, Pdeathsig: syscall.SIGKILL}
	if os.Getuid() != 0 {
		c.SysProcAttr.Cloneflags |= syscall.CLONE_NEWUSER
		c.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}}
		c.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}}
	}
	var out bytes.Buffer
	c.Stdout, c.Stderr = &out, &out
	runtime.LockOSThread() // Pdeathsig kills the child when the thread that started it exits.
	defer runtime.UnlockOSThread()
	must.Need(t, "needs a network namespace", c.Start())
	if err := c.Wait(); err != nil {
		t.Fatalf("%v\n%s", err, out.Bytes())
	}
	must.SkipIfChildSkipped(t, out.Bytes())
	return false
}

// singleNodeConfig writes the configuration of a cluster with one founder on loopback, and returns its path.
func singleNodeConfig(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if _, err := key.Create(filepath.Join(dir, "key")); err != nil {
		t.Fatal(err)
	}
	text := fmt.Sprintf(`cluster = "solo"
node = "n1"
interfaces = ["lo"]
address = "127.0.0.1"
interval = "10ms"
found_wait = "120ms"
attach = "socket"
founders = "n1"
contacts = ["127.0.0.1:7746"]
priority = 0
key_file = "%[1]s/key"
socket = "%[1]s/run/api.sock"
state_dir = "%[1]s/state"
pin_dir = "%[1]s/pins"
hooks = "%[1]s"
[[group]]
id = 0
nodes = "n[1-2]"
`, dir)
	path := filepath.Join(dir, "rollcall.toml")
	must.Do(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// The test bootstraps a single-node cluster on the socket data plane, checks it through every interface, and stops it.
// The daemon runs without any part.
func TestDaemonFromStartToEnd(t *testing.T) {
	if !inOwnNetwork(t) {
		return
	}
	path := singleNodeConfig(t)
	manager := serviceManager(t)
	start := func() (*config.Config, context.CancelFunc, <-chan error) {
		cfg, err := config.Load(path, nil)
		must.Do(t, err)
		p, err := prepare(cfg)
		must.Do(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- run(ctx, p, zerolog.New(zerolog.NewTestWriter(t))) }()
		return cfg, cancel, done
	}
	valid := func(c *publish.Client, done <-chan error) *publish.Document {
		t.Helper()
		for {
			select {
			case err := <-done:
				t.Fatalf("the daemon exited: %v", err)
			default:
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			for d, err := range c.Watch(ctx) {
				if err != nil {
					break // The daemon is not up yet.
				}
				if d.Valid {
					cancel()
					return d
				}
			}
			cancel()
		}
	}

	abandoned, longAgo := filepath.Join(filepath.Dir(path), "state", ".record.json.1"), time.Now().Add(-time.Hour)
	must.Do(t, errors.Join(os.Mkdir(filepath.Dir(abandoned), 0o700), os.WriteFile(abandoned, nil, 0o600), os.Chtimes(abandoned, longAgo, longAgo)))

	cfg, stop, done := start()
	client := publish.NewClient(cfg.Socket)
	first := valid(client, done)
	if _, err := os.Stat(abandoned); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a half-written file is left: %v", err)
	}
	if m := first.Members; len(m) != 2 || m[0].State != view.Alive || m[1].State != view.Absent || first.Instance != 1 {
		t.Errorf("instance %d: %+v", first.Instance, m)
	}
	reader, err := publish.Open(cfg.Socket)
	must.Do(t, err)
	// On a busy host the lease may expire, but it is then renewed.
	for until := time.Now().Add(time.Minute); !reader.Valid(); {
		if time.Now().After(until) {
			t.Fatal("the mapped view is not valid")
		}
		time.Sleep(time.Millisecond)
	}
	events, err := client.Events(t.Context(), 0)
	if err != nil || len(events) < 2 || events[0].Kind != "founded" || events[1].Hash != first.Hash {
		t.Errorf("events %+v, %v", events, err)
	}
	if group, err := client.Group(t.Context(), ""); err != nil || group.Role != "leader" || len(group.Members) != 1 {
		t.Errorf("group %+v, %v", group, err)
	}

	checkHasNoParts(t, client)

	for _, want := range []string{"READY=1", "STATUS=epoch 1 of instance 1: 1 of 2 nodes, leader n1", "WATCHDOG=1"} {
		manager.expect(t, want)
	}

	p, err := prepare(cfg)
	must.Do(t, err)
	checkConnectsBack(t, p)

	// A second daemon on the same interface fails with the PID of the first, and does not disturb it.
	if err := run(t.Context(), p, zerolog.Nop()); err == nil ||
		!strings.Contains(err.Error(), fmt.Sprintf("another rollcalld (pid %d)", os.Getpid())) {
		t.Errorf("a second daemon: %v", err)
	}
	if !valid(client, done).Valid {
		t.Error("the first daemon's view is no longer valid")
	}

	stop()
	if err := <-done; err != nil {
		t.Errorf("stopped with %v", err)
	}
	manager.expect(t, "STOPPING=1")
	if !reader.Retired() {
		t.Error("the shared view is not marked as retired")
	}
	// The view stays valid until the lease expires. On the socket data plane, only the daemon extends the lease.
	for until := time.Now().Add(time.Minute); reader.Valid(); {
		if time.Now().After(until) {
			t.Fatal("the mapped view stays valid although its lease is not extended")
		}
		time.Sleep(time.Millisecond)
	}

	// The founder's record preserves instance 1 for the next daemon.
	record, err := statedir.LoadRecord(cfg.StateDir)
	if err != nil || record.Instance != 1 || len(record.Voters) != 1 || record.Voters[0].Name != "n1" {
		t.Errorf("record %+v, %v", record, err)
	}
}

// checkHasNoParts checks that a daemon without parts reports its status, and lacks the routes of the parts.
func checkHasNoParts(t *testing.T, client *publish.Client) {
	t.Helper()
	errorOf := func(_ any, err error) error { return err }
	must.Do(t, errors.Join(errorOf(client.Status(t.Context())), errorOf(client.Stats(t.Context()))))
	for _, err := range []error{errorOf(client.Virtual(t.Context())), errorOf(client.Findings(t.Context()))} {
		if refused, ok := errors.AsType[*publish.APIError](err); !ok || refused.Status != http.StatusNotFound {
			t.Errorf("a request for a part gives %v, want status 404", err)
		}
	}
}

// A hook runs for the first view, and again when the view becomes valid.
func TestDaemonRunsHooks(t *testing.T) {
	must.NeedRoot(t, "the daemon runs no hook in a user namespace, in which / seems to belong to another user")
	if !inOwnNetwork(t) {
		return
	}
	path := singleNodeConfig(t)
	cfg, err := config.Load(path, nil)
	must.Do(t, err)
	pipe := filepath.Join(cfg.Hooks, "pipe")
	must.Do(t, syscall.Mkfifo(pipe, 0o600))
	// Opening the FIFO for writing too prevents an EOF between two hooks.
	reader, err := os.OpenFile(pipe, os.O_RDWR, 0)
	must.Do(t, err)
	defer reader.Close()
	must.Do(t, reader.SetReadDeadline(time.Now().Add(30*time.Second)))
	lines := bufio.NewScanner(reader)
	hook := fmt.Sprintf("#!/bin/sh\necho $ROLLCALL_EVENT $ROLLCALL_NODES > %s\n", pipe)
	must.Do(t, os.WriteFile(filepath.Join(cfg.Hooks, "report"), []byte(hook), 0o700))
	p, err := prepare(cfg)
	must.Do(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- run(ctx, p, zerolog.New(zerolog.NewTestWriter(t))) }()
	for _, want := range []string{"view n1", "valid n1"} {
		if lines.Scan(); lines.Text() != want {
			t.Errorf("the hook got %q, %v; want %q", lines.Text(), lines.Err(), want)
		}
	}
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// serviceManager simulates systemd's notification socket and watchdog.
func serviceManager(t *testing.T) notifications {
	t.Helper()
	path := filepath.Join(t.TempDir(), "notify")
	c, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	must.Do(t, err)
	t.Cleanup(func() { c.Close() })
	t.Setenv("NOTIFY_SOCKET", path)
	t.Setenv("WATCHDOG_USEC", "20000000")
	t.Setenv("WATCHDOG_PID", fmt.Sprint(os.Getpid()))
	return notifications{c}
}

type notifications struct{ *net.UnixConn }

// expect waits until the daemon sends the notification want.
func (n notifications) expect(t *testing.T, want string) {
	t.Helper()
	b := make([]byte, 1024)
	for {
		size, err := n.Read(b)
		must.Do(t, err)
		if string(b[:size]) == want {
			return
		}
	}
}

func TestStartErrorsNameTheRemedy(t *testing.T) {
	path := singleNodeConfig(t)
	for name, test := range map[string]struct {
		flags []string
		want  string
	}{
		"no file":      {[]string{"--config", "/nonexistent.toml"}, "--config"},
		"no key":       {[]string{"--key-file", "/nonexistent.key"}, "rollcall keygen /nonexistent.key"},
		"no interface": {[]string{"--interfaces", "nonesuch0"}, "interface nonesuch0 does not exist: choose an interface"},
		"no address":   {[]string{"--address", "192.0.2.1"}, "has no address 192.0.2.1"},
		"bad flag":     {[]string{"--rounds", "1"}, "--rounds: 1 is out of range"},
		"unknown flag": {[]string{"--wizard"}, "wizard"},
		"an argument":  {[]string{"start"}, "start"},
	} {
		t.Run(name, func(t *testing.T) {
			c := command()
			c.SetArgs(append([]string{"--check", "--config", path}, test.flags...))
			c.SetOut(&bytes.Buffer{})
			if err := c.Execute(); err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("got %v, want an error that contains %q", err, test.want)
			}
		})
	}
}

func TestCheckChangesNothing(t *testing.T) {
	path := singleNodeConfig(t)
	var out bytes.Buffer
	c := command()
	c.SetArgs([]string{"--check", "--config", path})
	c.SetOut(&out)
	must.Do(t, c.Execute())
	for _, want := range []string{path + ": good", "node n1 in group 0 of 2 nodes", "10ms x 5", "127.0.0.1:7746", "record of instance 0"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in:\n%s", want, out.String())
		}
	}
	if files, _ := os.ReadDir(filepath.Dir(path)); len(files) != 2 {
		t.Errorf("left behind %v", files)
	}
}

func TestDamagedRecordStopsTheStart(t *testing.T) {
	path := singleNodeConfig(t)
	state := filepath.Join(filepath.Dir(path), "state")
	must.Do(t, os.Mkdir(state, 0o700))
	must.Do(t, os.WriteFile(filepath.Join(state, statedir.RecordFile), []byte("{"), 0o600))
	c := command()
	c.SetArgs([]string{"--check", "--config", path})
	if err := c.Execute(); err == nil || !strings.Contains(err.Error(), state) || !strings.Contains(err.Error(), "remove "+statedir.RecordFile) {
		t.Errorf("got %v, want an error that names the remedy", err)
	}
}

func TestVersion(t *testing.T) {
	var out bytes.Buffer
	c := command()
	c.SetArgs([]string{"--version"})
	c.SetOut(&out)
	if err := c.Execute(); err != nil || !strings.HasPrefix(out.String(), "rollcalld ") {
		t.Errorf("got %q, %v", out.String(), err)
	}
}

// A command fails with a clear error if the loop is too busy, and does not block beyond its context.
func TestCommandFailsOnBusyLoop(t *testing.T) {
	order := publish.Order{Verb: publish.Leave}
	// The directory does not exist, because left.json may still be written after the test has ended.
	d := &daemon{effectRunner: &effectRunner{
		viewPublisher: viewPublisher{state: &snapshot.State{}},
		warnings:      &warningSet{leave: leaveState{dir: filepath.Join(t.TempDir(), "none")}},
	}, loop: newLoop(nil, &fakeNode{}, &fakeNode{})}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := d.Submit(ctx, order, protocol.HostInput{}); !errors.Is(err, context.Canceled) ||
		!strings.Contains(err.Error(), "leave: the daemon is too busy") {
		t.Errorf("with a loop that never runs: %v", err)
	}
	for len(d.loop.inbox) < inboxMax {
		d.loop.inbox <- &input{}
	}
	if err := d.Submit(t.Context(), order, protocol.HostInput{}); !errors.Is(err, errBusy) {
		t.Errorf("full queue: %v", err)
	}
}

// checkConnectsBack checks that the daemon connects back to a peer that requests a persistent connection.
func checkConnectsBack(t *testing.T, p *plan) {
	t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must.Do(t, err)
	defer l.Close()
	must.Do(t, l.SetDeadline(time.Now().Add(time.Minute)))
	other := rpc.NewSender(p.identity, zerolog.Nop())
	defer other.Close()
	other.KeepConnections(l.Addr().String(), []string{p.control.Self.RPC})
	c, err := l.Accept()
	must.Do(t, err)
	c.Close()
}
