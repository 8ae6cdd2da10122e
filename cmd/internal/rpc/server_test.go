package rpc

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config/key"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/tests/must"
)

func identity(t testing.TB, k key.Key, cluster, node string) *Identity {
	t.Helper()
	id, err := NewIdentity(key.Ring{k}, cluster, node)
	must.Do(t, err)
	return id
}

func hello(from string) protocol.Message {
	return protocol.Message{Kind: protocol.MessageJoin, Cluster: "tofu", From: rules.Peer{Name: from, RPC: "10.0.0.1:7746"}}
}

// serve runs a server for node cn001 of cluster tofu. It returns the server, its address and a channel with the
// accepted messages.
func serve(t *testing.T, k key.Key) (*Server, string, <-chan protocol.Message) {
	t.Helper()
	l, err := Listen("127.0.0.1:0")
	must.Do(t, err)
	return serveOn(t, k, l)
}

func serveOn(t *testing.T, k key.Key, l net.Listener) (*Server, string, <-chan protocol.Message) {
	t.Helper()
	taken := make(chan protocol.Message, 100)
	s := &Server{
		Cluster:  "tofu",
		Identity: identity(t, k, "tofu", "cn001"),
		Deliver:  func(m protocol.Message, _ func()) error { taken <- m; return nil },
		Log:      zerolog.Nop(),
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- s.Serve(ctx, l) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return s, l.Addr().String(), taken
}

func TestMessagesArriveInOrder(t *testing.T) {
	k := key.Generate()
	server, addr, taken := serve(t, k)
	sender := NewSender(identity(t, k, "tofu", "cn002"), zerolog.Nop())
	defer sender.Close()
	const n = queueMax
	for i := range n {
		m := hello("cn002")
		m.Version = uint64(i + 1)
		sender.Send(protocol.Envelope{To: addr, Message: m})
	}
	for i := range n {
		if m := <-taken; m.Version != uint64(i+1) || m.From.Name != "cn002" {
			t.Fatalf("message %d arrived as number %d", m.Version, i+1)
		}
	}
	if taken, refused := server.Counts(); taken != n || refused != 0 {
		t.Errorf("the server counted %d accepted and %d rejected messages", taken, refused)
	}
}

// If a peer's first rail is dead, the sender connects over its second rail, provided that it knows about that rail.
func TestAnotherRailIsTried(t *testing.T) {
	k := key.Generate()
	_, addr, _ := serve(t, k)
	lives := netip.MustParseAddrPort(addr)
	dead := netip.AddrPortFrom(netip.MustParseAddr("127.0.0.2"), lives.Port())
	peer := rules.Peer{Name: "cn001", RPC: dead.String(), Rails: []rules.Endpoint{{UDP: dead}, {UDP: lives}}}
	for name, c := range map[string]struct {
		change func(*rules.Peer)
		want   bool
	}{
		"two rails":            {func(p *rules.Peer) {}, true},
		"one rail":             {func(p *rules.Peer) { p.Rails = p.Rails[:1] }, false},
		"explicit RPC address": {func(p *rules.Peer) { p.Rails[0].UDP = lives }, false},
		"a name":               {func(p *rules.Peer) { p.RPC = "cn001:7746" }, false},
	} {
		t.Run(name, func(t *testing.T) {
			p := peer
			p.Rails = slices.Clone(peer.Rails)
			c.change(&p)
			id := identity(t, k, "tofu", "cn002")
			sender := NewSender(id, zerolog.Nop())
			defer sender.Close()
			sender.AddPeer(&p)
			conn, err := sender.connect(t.Context(), dead.String(), forRequest, time.Now().Add(time.Minute))
			if (err == nil) != c.want {
				t.Fatalf("RPC to %s: %v", dead, err)
			}
			if err == nil {
				conn.Close()
				if got := sender.rails.addresses(dead.String()); got[0] != addr {
					t.Errorf("next dial order is %v, want %s first", got, addr)
				}
				sender.AddPeer(&p)
				if got := sender.rails.addresses(dead.String()); got[0] != addr {
					t.Errorf("AddPeer reset the dial order to %v", got)
				}
			}
		})
	}
}

func TestPeerWithoutKeyIsRejected(t *testing.T) {
	k := key.Generate()
	for name, id := range map[string]*Identity{
		"another key":     identity(t, key.Generate(), "tofu", "cn002"),
		"another cluster": identity(t, k, "miso", "cn002"),
	} {
		t.Run(name, func(t *testing.T) {
			server, addr, taken := serve(t, k)
			sender := NewSender(id, zerolog.Nop())
			defer sender.Close()
			m := hello("cn002")
			if err := sender.call(t.Context(), addr, &payload{message: m}); err == nil {
				t.Error("the client trusted a server that does not have its key")
			}
			// The server must also reject a client that does not verify the server.
			blind := id.clientTLS()
			blind.InsecureSkipVerify = true
			if _, err := post(blind, "https://"+addr+Path, m); err == nil {
				t.Error("the server answered a client without the key")
			}
			awaitRejections(t, server, 2)
			if len(taken) != 0 {
				t.Error("the server accepted a message")
			}
		})
	}
}

func TestOnlyMutualTLS13(t *testing.T) {
	k := key.Generate()
	server, addr, taken := serve(t, k)
	good := identity(t, k, "tofu", "cn002").clientTLS()

	if answer, err := post(nil, "http://"+addr+Path, hello("cn002")); err == nil && answer.StatusCode != http.StatusBadRequest {
		t.Errorf("plain HTTP was answered: %s", answer.Status)
	}
	bare := good.Clone()
	bare.GetClientCertificate = nil
	if _, err := post(bare, "https://"+addr+Path, hello("cn002")); err == nil {
		t.Error("a caller without a certificate was answered")
	}
	old := good.Clone()
	old.MinVersion, old.MaxVersion = tls.VersionTLS12, tls.VersionTLS12
	if _, err := post(old, "https://"+addr+Path, hello("cn002")); err == nil {
		t.Error("TLS 1.2 was answered")
	}
	awaitRejections(t, server, 3)
	if len(taken) != 0 {
		t.Error("the server accepted a message")
	}
	if answer, err := post(good, "https://"+addr+Path, hello("cn002")); err != nil || answer.StatusCode != http.StatusNoContent {
		t.Errorf("the same client with valid settings got %v, %v", answer, err)
	}
}

// TestServerSkipsAbandonedHandshake lets a client give up while its connection waits in the server's backlog.
func TestServerSkipsAbandonedHandshake(t *testing.T) {
	k := key.Generate()
	l, err := Listen("127.0.0.1:0")
	must.Do(t, err)
	c, err := net.Dial("tcp", l.Addr().String())
	must.Do(t, err)
	defer c.Close()
	must.Do(t, c.SetReadDeadline(time.Now()))
	_ = tls.Client(c, identity(t, k, "tofu", "cn002").clientTLS()).Handshake() // It times out after the ClientHello.
	must.Do(t, c.(*net.TCPConn).CloseWrite())

	serveOn(t, k, l)
	must.Do(t, c.SetReadDeadline(time.Now().Add(time.Minute)))
	const alertLen = 7
	if answer, err := io.ReadAll(c); err != nil || len(answer) > alertLen {
		t.Errorf("the server sent %d bytes, want at most an alert: %v", len(answer), err)
	}
}

func TestBadMessagesAreRefused(t *testing.T) {
	k := key.Generate()
	server, addr, taken := serve(t, k)
	client := identity(t, k, "tofu", "cn002").clientTLS()
	other := hello("cn002")
	other.Cluster = "miso"
	for name, test := range map[string]struct {
		method, path string
		body         any
		code         int
	}{
		"oversized":       {"POST", Path, strings.Repeat("x", protocol.MessageMax), http.StatusRequestEntityTooLarge},
		"not JSON":        {"POST", Path, json.RawMessage("{"), http.StatusBadRequest},
		"unknown field":   {"POST", Path, json.RawMessage(`{"kind":"join","wizard":1}`), http.StatusBadRequest},
		"two messages":    {"POST", Path, json.RawMessage(join(hello("cn002"), hello("cn002"))), http.StatusBadRequest},
		"invalid":         {"POST", Path, protocol.Message{Kind: "dance", Cluster: "tofu"}, http.StatusBadRequest},
		"another cluster": {"POST", Path, other, http.StatusConflict},
		"another name":    {"POST", Path, hello("cn003"), http.StatusForbidden},
		"another path":    {"POST", "/rpc/v2/message", hello("cn002"), http.StatusNotFound},
		"GET":             {"GET", Path, nil, http.StatusMethodNotAllowed},
	} {
		t.Run(name, func(t *testing.T) {
			answer, err := do(client, test.method, "https://"+addr+test.path, test.body)
			must.Do(t, err)
			if answer.StatusCode != test.code {
				t.Errorf("answered %s, want %d", answer.Status, test.code)
			}
		})
	}
	if _, refused := server.Counts(); refused != 7 {
		t.Errorf("%d refused, want 7", refused)
	}
	if len(taken) != 0 {
		t.Error("the server accepted a message")
	}
}

func TestBusyServerReturnsUnavailable(t *testing.T) {
	k := key.Generate()
	id := identity(t, k, "tofu", "cn002")
	s := &Server{Cluster: "tofu", Identity: id, Deliver: func(protocol.Message, func()) error { return errors.New("try again") }, Log: zerolog.Nop()}
	r := httptest.NewRequest("POST", Path, bytes.NewReader([]byte(join(hello("cn002")))))
	r.Header.Set(inlineHeader, ownVersion)
	r.TLS = verified(t, id)
	w := httptest.NewRecorder()
	s.Handler().ServeHTTP(w, r)
	if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), "try again") {
		t.Errorf("answered %d %s", w.Code, w.Body)
	}
}

func TestPortInUse(t *testing.T) {
	l, err := Listen("127.0.0.1:0")
	must.Do(t, err)
	defer l.Close()
	if _, err := Listen(l.Addr().String()); err == nil || !strings.Contains(err.Error(), "change the rpc setting") {
		t.Errorf("got %v, want an error that names the remedy", err)
	}
	if _, err := Listen("192.0.2.1:7746"); err == nil || !strings.Contains(err.Error(), "an address of this host") {
		t.Errorf("got %v, want an error that names the remedy", err)
	}
}

func TestCertificateIsRenewed(t *testing.T) {
	id, err := newAuthority(key.Generate(), "tofu", "cn001")
	must.Do(t, err)
	first, err := id.certificate()
	must.Do(t, err)
	if again, _ := id.certificate(); again != first {
		t.Error("a second certificate was issued immediately")
	}
	// The certificate is renewed when it is old, and also if the clock was set back.
	for _, issued := range []time.Time{time.Now().Add(-renewal), time.Now().Add(2 * renewal)} {
		id.issued = issued
		if again, _ := id.certificate(); again == first {
			t.Errorf("kept the certificate issued at %v", issued)
		}
	}
}

func FuzzMessage(f *testing.F) {
	f.Add([]byte(join(hello("cn002"))))
	f.Add([]byte(`{"kind":"roster","cluster":"tofu","from":{"name":"cn002","rpc":"a:1"},"instance":1,"roster":{"seats":[{"slot":1}]}}`))
	k := key.Generate()
	id := identity(f, k, "tofu", "cn002")
	peer := verified(f, id)
	f.Fuzz(func(t *testing.T, body []byte) {
		var took *protocol.Message
		s := &Server{Cluster: "tofu", Identity: id, Deliver: func(m protocol.Message, _ func()) error { took = &m; return nil }, Log: zerolog.Nop()}
		r := httptest.NewRequest("POST", Path, bytes.NewReader(body))
		r.Header.Set(inlineHeader, ownVersion)
		r.TLS = peer
		w := httptest.NewRecorder()
		s.Handler().ServeHTTP(w, r)
		if (took != nil) != (w.Code == http.StatusNoContent) {
			t.Errorf("status %d, accepted message %v", w.Code, took)
		}
		if took == nil {
			return
		}
		if took.Cluster != "tofu" || took.From.Name != "cn002" || took.Validate() != nil {
			t.Errorf("accepted %+v", took)
		}
	})
}

// verified returns the TLS state of a connection from the node of id.
func verified(t testing.TB, id *Identity) *tls.ConnectionState {
	t.Helper()
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()
	server := tls.Server(a, id.serverTLS())
	done := make(chan error, 1)
	go func() { done <- tls.Client(b, id.clientTLS()).Handshake() }()
	must.Do(t, server.Handshake())
	must.Do(t, <-done)
	state := server.ConnectionState()
	return &state
}

func post(c *tls.Config, url string, body any) (*http.Response, error) {
	return do(c, "POST", url, body)
}

// do sends one request on a new connection.
func do(c *tls.Config, method, url string, body any) (*http.Response, error) {
	b, ok := body.(json.RawMessage)
	if !ok {
		b, _ = json.Marshal(body)
	}
	r, err := http.NewRequest(method, url, bytes.NewReader(b))
	if err != nil {
		return nil, err
	}
	r.Header.Set(inlineHeader, ownVersion)
	client := http.Client{Transport: &http.Transport{TLSClientConfig: c, DisableKeepAlives: true}, Timeout: time.Minute}
	answer, err := client.Do(r)
	if err == nil {
		answer.Body.Close()
	}
	return answer, err
}

func join(messages ...protocol.Message) string {
	var b strings.Builder
	for _, m := range messages {
		j, _ := json.Marshal(m)
		fmt.Fprintf(&b, "%s\n", j)
	}
	return b.String()
}

// awaitRejections waits until the server has counted n rejections. The server counts a rejection after the client has
// seen it.
func awaitRejections(t *testing.T, s *Server, n uint64) {
	t.Helper()
	end := time.Now().Add(time.Minute)
	for {
		_, refused := s.Counts()
		if refused == n {
			return
		}
		if refused > n || time.Now().After(end) {
			t.Fatalf("%d RPCs were rejected, want %d", refused, n)
		}
		time.Sleep(time.Millisecond)
	}
}

// The sender lists an address and its last error until an RPC to that address succeeds.
func TestFailingAddresses(t *testing.T) {
	closed, err := net.Listen("tcp", "127.0.0.1:0")
	must.Do(t, err)
	address := closed.Addr().String()
	closed.Close()
	sender := NewSender(identity(t, key.Generate(), "tofu", "cn001"), zerolog.Nop())
	defer sender.Close()
	sender.Send(protocol.Envelope{To: address, Message: hello("cn001")})
	sender.done.Wait()
	l := sender.Failing()
	if len(l) != 1 || l[0].Address != address || l[0].Since.IsZero() || l[0].Cause != CauseRefused ||
		!strings.Contains(l[0].Why, "connection refused") || strings.Contains(l[0].Why, "https:") {
		t.Fatalf("Failing() = %+v", l)
	}
	sender.failing.clear(address)
	if l := sender.Failing(); len(l) != 0 {
		t.Errorf("after a success, Failing() = %+v", l)
	}
	for i := range 2 * failingMax {
		sender.failing.record(string(rune('a'+i)), "timeout", CauseUnknown)
	}
	if n := len(sender.Failing()); n != failingMax {
		t.Errorf("%d addresses, want at most %d", n, failingMax)
	}
}

// The response to a message reports that the receiver cannot connect back to the sender, for as long as that is true.
func TestInboundFailureIsReported(t *testing.T) {
	k := key.Generate()
	server, address, _ := serve(t, k)
	m, why := hello("cn002"), "dial tcp:\nconnection refused"
	server.LastError = func(of string) (string, Cause) {
		if of != m.From.RPC {
			t.Errorf("the server looked up the address %q", of)
		}
		return why, CauseRefused
	}
	sender := NewSender(identity(t, k, "tofu", "cn002"), zerolog.Nop())
	defer sender.Close()
	sender.Send(protocol.Envelope{To: address, Message: m})
	sender.Flush()
	if l := sender.InboundFailures(); len(l) != 1 || l[0].Address != address ||
		l[0].Why != "dial tcp: connection refused" || l[0].Cause != CauseRefused {
		t.Errorf("InboundFailures() = %+v", l)
	}
	why = ""
	sender.Send(protocol.Envelope{To: address, Message: m})
	sender.Flush()
	if l := sender.InboundFailures(); len(l) != 0 {
		t.Errorf("after the failure ended, InboundFailures() = %+v", l)
	}
}

// serverTLS returns a server configuration that admits every client with the cluster key.
func (i *Identity) serverTLS() *tls.Config {
	return i.serverTLSIf(func(*tls.ClientHelloInfo) error { return nil })
}

// failingListener returns each of its errors once before it accepts a connection.
type failingListener struct {
	net.Listener
	errs []syscall.Errno
}

func (l *failingListener) Accept() (net.Conn, error) {
	if len(l.errs) == 0 {
		return l.Listener.Accept()
	}
	err := &net.OpError{Op: "accept", Net: "tcp", Err: os.NewSyscallError("accept4", l.errs[0])}
	l.errs = l.errs[1:]
	return nil, err
}

func TestServerSurvivesFailedAccept(t *testing.T) {
	l, err := Listen("127.0.0.1:0")
	must.Do(t, err)
	k := key.Generate()
	_, addr, taken := serveOn(t, k, &failingListener{l, []syscall.Errno{
		syscall.ENOMEM, syscall.ENOBUFS, syscall.EMFILE, syscall.EPROTO, syscall.EHOSTUNREACH, syscall.EPERM,
	}})
	sender := NewSender(identity(t, k, "tofu", "cn002"), zerolog.Nop())
	defer sender.Close()
	sender.Send(protocol.Envelope{To: addr, Message: hello("cn002")})
	select {
	case <-taken:
	case <-time.After(30 * time.Second):
		t.Error("the message did not arrive")
	}
}
