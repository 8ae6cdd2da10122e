package ledger

import (
	"context"
	"io"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/handoff"
	"rollcall/cmd/internal/job/policy"
	"rollcall/tests/must"
)

// startServer serves the guards of a job with the nodes a and b, and returns what they need to connect.
func startServer(ctx context.Context, t testing.TB) (*Server, *handoff.Handoff) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	t.Cleanup(cancel)
	v, err := Serve(ctx, Launcher{
		Config: policy.Config{Nodes: []policy.Node{{Name: "a"}, {Name: "b"}}, Candidates: 2, MaxNodes: 2},
		Host:   "127.0.0.1",
		View:   func(time.Duration) policy.View { return policy.View{LeaseEnd: time.Hour, Incarnations: []uint64{1}} },
	})
	if err != nil {
		t.Fatal(err)
	}
	return v, &handoff.Handoff{Addresses: v.Addresses[:1], Secret: v.Secret, Timing: policy.Timing{Grace: time.Minute}}
}

func receive(t *testing.T, snapshots <-chan *policy.Ledger) *policy.Ledger {
	t.Helper()
	select {
	case snapshot := <-snapshots:
		return snapshot
	case <-time.After(time.Minute):
		t.Fatal("the guard received nothing")
		return nil
	}
}

func TestGuardStaysRegisteredWhileItReconnects(t *testing.T) {
	v, h := startServer(t.Context(), t)
	unasked := make(chan *policy.Ledger, 8)
	l := NewLink(h, "b", func(snapshot *policy.Ledger) { unasked <- snapshot })
	for range 20 {
		_, err := l.Sync(t.Context(), &policy.Sync{Permit: true})
		must.Do(t, err)
		snapshot, _ := v.Sync(t.Context(), &policy.Sync{})
		if !slices.Equal(snapshot.Unguarded, []int{0}) || !slices.Equal(snapshot.Permitted, []int{1}) {
			t.Fatalf("got %+v, want a guard with a permit on b", snapshot)
		}
		l.mutex.Lock()
		l.current.failed = true
		l.mutex.Unlock()
	}
	_, err := v.Sync(t.Context(), &policy.Sync{Stopping: true})
	if must.Do(t, err); !receive(t, unasked).Stopping {
		t.Error("the guard was not asked to stop")
	}
	if v.End(); !receive(t, unasked).Ended {
		t.Error("the guard was not notified of the end")
	}
}

// TestGuardStaysRegisteredIfItsFirstAnswerIsLate suspends the launcher by holding its mutex. A launcher without a
// mandate ends the job if it believes that a guard has exited.
func TestGuardStaysRegisteredIfItsFirstAnswerIsLate(t *testing.T) {
	v, h := startServer(t.Context(), t)
	l := NewLink(h, "b", func(*policy.Ledger) {})
	l.timeout = time.Second
	v.mutex.Lock()
	_, err := l.Sync(t.Context(), &policy.Sync{})
	v.mutex.Unlock()
	if err == nil {
		t.Fatal("a suspended launcher has answered")
	}
	select {
	case <-v.GuardExits:
		t.Fatal("the launcher believes that the guard has exited")
	case <-time.After(time.Second):
	}
	l.timeout = time.Minute
	_, err = l.Sync(t.Context(), &policy.Sync{})
	must.Do(t, err)
	if got := v.Unguarded(&policy.Plan{Nodes: []int{0, 1}}); !slices.Equal(got, []int{0}) {
		t.Errorf("the nodes %v have no guard, want only the first", got)
	}
}

func TestLauncherWithoutLeasePollsItsGuards(t *testing.T) {
	v, h := startServer(t.Context(), t)
	v.mutex.Lock()
	v.ownView = func(time.Duration) policy.View { return policy.View{} }
	v.mutex.Unlock()
	unasked := make(chan *policy.Ledger, 8)
	_, err := NewLink(h, "b", func(snapshot *policy.Ledger) { unasked <- snapshot }).Sync(t.Context(), &policy.Sync{})
	if must.Do(t, err); receive(t, unasked).Poll != 1 {
		t.Error("the guard was not polled")
	}
}

// TestGuardLearnsOfItsOwnConnections reports more connections than a reply can hold.
func TestGuardLearnsOfItsOwnConnections(t *testing.T) {
	v, h := startServer(t.Context(), t)
	h.Origins = LocalAddresses()
	connection := func(from uint16, to string) proctree.Connection {
		return proctree.Connection{From: netip.AddrPortFrom(h.Origins[0], from), To: netip.MustParseAddrPort(to)}
	}
	own, foreign := connection(40000, "127.0.0.1:22"), connection(40001, "127.0.0.1:22")
	unasked := make(chan *policy.Ledger, 8)
	l := NewLink(h, "b", func(snapshot *policy.Ledger) { unasked <- snapshot })
	_, err := l.Sync(t.Context(), &policy.Sync{})
	if must.Do(t, err); !l.OwnsSession(foreign) {
		t.Error("a job that is alone on its host does not get all sessions")
	}
	open := []proctree.Connection{own, connection(40001, "192.0.2.1:22")}
	for i := range uint16(2 * connectionsMax) {
		open = append(open, connection(50000+i, "127.0.0.1:60000"))
	}
	v.AddConnections(open)
	if receive(t, unasked); !l.OwnsSession(own) || l.OwnsSession(foreign) {
		t.Error("the guard misses the job's session, or takes that of another job")
	}
}

func TestLauncherIgnoresWrongSecret(t *testing.T) {
	v, h := startServer(t.Context(), t)
	h.Secret = "guess"
	if _, err := NewLink(h, "b", nil).Sync(t.Context(), &policy.Sync{Stopping: true}); err == nil {
		t.Error("the launcher answered")
	}
	if snapshot, _ := v.Sync(t.Context(), &policy.Sync{}); snapshot.Stopping {
		t.Error("the request has ended the job")
	}
}

func TestIdleConnectionsAreLimitedAndKeepNoGuardOut(t *testing.T) {
	v, h := startServer(t.Context(), t)
	for range 2 * v.strangersMax {
		conn, err := net.Dial("tcp", h.Addresses[0])
		must.Do(t, err)
		defer conn.Close()
	}
	_, err := NewLink(h, "b", nil).Sync(t.Context(), &policy.Sync{})
	v.mutex.Lock()
	defer v.mutex.Unlock()
	if err != nil || len(v.strangers) > v.strangersMax {
		t.Errorf("the guard got %v, and the launcher keeps %d idle connections", err, len(v.strangers))
	}
}

// TestGuardIgnoresAnotherProgramOnThePort answers a request to stop with that same request.
func TestGuardIgnoresAnotherProgramOnThePort(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must.Do(t, err)
	defer listener.Close()
	go func() {
		if conn, err := listener.Accept(); err == nil {
			defer conn.Close()
			io.Copy(conn, conn)
		}
	}()
	h := &handoff.Handoff{Addresses: []string{listener.Addr().String()}, Secret: "secret"}
	if snapshot, err := NewLink(h, "b", nil).Sync(t.Context(), &policy.Sync{Stopping: true}); err == nil {
		t.Errorf("the guard has accepted %+v", snapshot)
	}
}

func TestGuardNoticesKilledLauncher(t *testing.T) {
	ctx, kill := context.WithCancel(t.Context())
	v, h := startServer(ctx, t)
	unasked := make(chan *policy.Ledger, 8)
	_, err := NewLink(h, "b", func(snapshot *policy.Ledger) { unasked <- snapshot }).Sync(t.Context(), &policy.Sync{})
	must.Do(t, err)
	for kill(); err == nil; {
		var conn net.Conn
		if conn, err = net.Dial("tcp", h.Addresses[0]); err == nil {
			conn.Close()
		}
	}
	v.mutex.Lock()
	for s := range v.sessions {
		s.conn.Close()
	}
	v.mutex.Unlock()
	if !receive(t, unasked).Gone {
		t.Error("the guard did not notice that the launcher is gone")
	}
}

func FuzzRequests(f *testing.F) {
	f.Add(`"node":"b","restarts":-1,"permit":true}` + "\n{}")
	v, h := startServer(f.Context(), f)
	f.Fuzz(func(t *testing.T, text string) {
		guard, launcher := net.Pipe()
		go func() {
			defer guard.Close()
			guard.Write([]byte(`{"guard":"g","proof":"` + prove(h.Secret, "g", policy.Guard) + `",` + text))
		}()
		go io.Copy(io.Discard, guard)
		v.serve(&session{conn: launcher, changed: make(chan struct{}, 1)})
	})
}
