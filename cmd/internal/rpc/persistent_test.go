package rpc

import (
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config/key"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/tests/must"
)

// countingListener counts the connections that it has accepted and the connections that are still open.
type countingListener struct {
	net.Listener
	n, open atomic.Int64
}

// countedConn reports to its listener when it is closed.
type countedConn struct {
	*net.TCPConn
	closed func()
}

func (c *countedConn) Close() error {
	c.closed()
	return c.TCPConn.Close()
}

func (c *countingListener) Accept() (net.Conn, error) {
	conn, err := c.Listener.Accept()
	if err == nil {
		c.n.Add(1)
		c.open.Add(1)
		conn = &countedConn{conn.(*net.TCPConn), sync.OnceFunc(func() { c.open.Add(-1) })}
	}
	return conn, err
}

// testPeer combines the sender and the server of one daemon.
type testPeer struct {
	*Sender
	server         *Server
	address        string
	accepted, open *atomic.Int64
	taken          chan protocol.Message
	answers        atomic.Pointer[protocol.Message] // if set, replies to each message in place of taken
}

func newTestPeer(t testing.TB, k key.Key, name string) *testPeer {
	t.Helper()
	inner, err := Listen("127.0.0.1:0")
	must.Do(t, err)
	id, l, done := identity(t, k, "tofu", name), &countingListener{Listener: inner}, make(chan error)
	e := &testPeer{
		Sender: NewSender(id, zerolog.Nop()), address: l.Addr().String(), accepted: &l.n, open: &l.open, taken: make(chan protocol.Message, 1),
	}
	s := &Server{Cluster: "tofu", Identity: id, Sender: e.Sender, ConnectBack: e.ConnectBack, Log: zerolog.Nop()}
	s.Deliver = func(m protocol.Message, processed func()) error {
		defer processed()
		if answer := e.answers.Load(); answer != nil {
			e.Send(protocol.Envelope{To: m.From.RPC, Message: *answer})
		} else {
			e.taken <- m
		}
		return nil
	}
	e.server, e.Deliver = s, s.Deliver
	go func() { done <- s.Serve(t.Context(), l) }()
	t.Cleanup(func() { <-done; e.Close() })
	return e
}

// After KeepConnections, messages in both directions use the existing connections.
func TestMessagesUsePersistentConnections(t *testing.T) {
	k := key.Generate()
	a, b := newTestPeer(t, k, "cn001"), newTestPeer(t, k, "cn002")
	a.KeepConnections(a.address, []string{b.address})
	a.Flush()
	b.Flush()
	if there, back := b.accepted.Load(), a.accepted.Load(); there != 1 || back != 1 {
		t.Fatalf("%d connections to the peer and %d back, want 1 each", there, back)
	}
	a.Send(protocol.Envelope{To: b.address, Message: hello("cn001")})
	b.Send(protocol.Envelope{To: a.address, Message: hello("cn002")})
	<-a.taken
	<-b.taken
	if n := a.accepted.Load() + b.accepted.Load() - 2; n != 0 {
		t.Errorf("the messages opened %d connections, want none", n)
	}
}

// The server does not connect back if the keep-alive request has no valid address.
func TestConnectBackNeedsAnAddress(t *testing.T) {
	k := key.Generate()
	a, b := newTestPeer(t, k, "cn001"), newTestPeer(t, k, "cn002")
	for _, header := range []http.Header{{}, {keepHeader: {"no port"}}, {keepHeader: {strings.Repeat("n", rules.RPCMax) + ":1"}}} {
		a.sendKeepAlive(b.address, header)
		a.Flush()
	}
	b.persistent.mu.Lock()
	defer b.persistent.mu.Unlock()
	if n := b.accepted.Load(); n != 1 || len(b.persistent.requested) > 0 {
		t.Errorf("accepted %d connections and connected back to %v; want one connection and none back", n, b.persistent.requested)
	}
}

func TestRequestedConnectionsExpire(t *testing.T) {
	var k persistentPeers
	now := time.Now()
	for i := range idleMax {
		k.request(fmt.Sprint("a", i), now)
	}
	if k.request("more", now) || k.has("more", now) {
		t.Errorf("more than %d requested connections are kept", idleMax)
	}
	if !k.request("a0", now.Add(keepAliveEvery)) {
		t.Error("a repeated request was refused")
	}
	if now = now.Add(persistentFor); !k.has("a0", now) || k.has("a1", now) || !k.request("more", now) {
		t.Errorf("requests that were not repeated did not expire after %v", persistentFor)
	}
}

// Keep-alives are sent in small batches, and each peer gets the next one only after keepAliveEvery.
func TestKeepAlivesAreBatched(t *testing.T) {
	var k persistentPeers
	now := time.Now()
	var all []string
	for i := range 2*keepAliveBatch + 1 {
		all = append(all, fmt.Sprint("a", i))
	}
	var due []string
	for range 3 {
		now = now.Add(time.Second)
		due = append(due, k.due(all, now)...)
	}
	if !slices.Equal(due, all) {
		t.Errorf("sent keep-alives to %v, want one to each peer", due)
	}
	if due := k.due(all, now); len(due) > 0 {
		t.Errorf("immediately sent more keep-alives to %v", due)
	}
	if due := k.due(all[1:], now.Add(keepAliveEvery)); len(due) != keepAliveBatch || due[0] != all[1] || k.has(all[0], now) {
		t.Errorf("after keepAliveEvery, sent keep-alives to %v", due)
	}
}

func TestKeepAliveWaitsForRequestInProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began := NewSender(nil, zerolog.Nop()), time.Now()
		s.outbound.begin("stuck", true, began)
		s.outbound.begin("slow", true, began)
		time.AfterFunc(time.Second, func() { s.outbound.end("slow") })
		for _, c := range []struct {
			to   string
			want time.Duration
		}{{"idle", 0}, {"slow", time.Second}, {"stuck", sendTimeout}} {
			s.awaitIdle(c.to)
			if got := time.Since(began); got < c.want || got > 2*c.want {
				t.Errorf("the wait for the %s peer ended after %v, want %v to %v", c.to, got, c.want, 2*c.want)
			}
		}
	})
}

// rootCallees is the number of persistent peers of a root that also leads its group, in the largest cluster: the other
// members of its group, and the leader and the successor of every other group.
const rootCallees = rules.Slots - 1 + 2*(rules.PerBranch-1)

// A daemon at rest calls KeepConnections only once per maximum sleep, which must suffice to keep every connection open.
func TestEveryPeerGetsKeepAlivesAtRest(t *testing.T) {
	var k persistentPeers
	now := time.Now()
	var all []string
	last := map[string]time.Time{}
	for i := range rootCallees {
		all = append(all, fmt.Sprint("a", i))
		last[all[i]] = now
	}
	for end := now.Add(3 * persistentFor); now.Before(end); now = now.Add(protocol.MaxSleep(time.Hour)) {
		for _, to := range all {
			if now.Sub(last[to]) >= persistentFor {
				t.Fatalf("peer %s of %d got no keep-alive for %v", to, len(all), persistentFor)
			}
		}
		for _, to := range k.due(all, now) {
			last[to] = now
		}
	}
}

func TestRootOfLargestClusterKeepsAllConnections(t *testing.T) {
	k := key.Generate()
	root := newTestPeer(t, k, "cn001")
	var all []*testPeer
	var addresses []string
	for range rootCallees {
		p := newTestPeer(t, k, "cn002")
		all, addresses = append(all, p), append(addresses, p.address)
	}
	root.persistent.due(addresses, time.Now())
	for range 2 {
		for _, p := range all {
			root.sendKeepAlive(p.address, http.Header{})
			root.Flush()
		}
	}
	reopened := slices.DeleteFunc(all, func(p *testPeer) bool { return p.accepted.Load() == 1 })
	if len(reopened) > 0 {
		t.Errorf("%d of %d peers did not keep their first connection", len(reopened), rootCallees)
	}
}

// A script may announce maintenance node by node, and a leader forwards each announcement to its whole group.
func TestAnnouncementsShareOneConnection(t *testing.T) {
	k := key.Generate()
	a, b := newTestPeer(t, k, "cn001"), newTestPeer(t, k, "cn002")
	for range 5 {
		// The invalid scope keeps the request from the daemon's handler, which a testPeer lacks.
		if _, err := a.PushAnnouncements(t.Context(), b.address, Scope("invalid"), &Announcements{}); isNetworkError(err) {
			t.Fatal(err)
		}
	}
	if n := b.accepted.Load(); n != 1 {
		t.Errorf("5 announcements opened %d connections, want 1", n)
	}
}
