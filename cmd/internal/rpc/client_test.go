package rpc

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config/key"
	"rollcall/tests/must"
)

// clientRig connects a Sender to a plain HTTPS server.
type clientRig struct {
	*Sender
	t        *testing.T
	server   *httptest.Server
	listener *countingListener
	to       string
}

// newClientRig starts a server that echoes the body of each request. It first calls before, unless that is nil.
func newClientRig(t *testing.T, before http.HandlerFunc) *clientRig {
	id := identity(t, key.Generate(), "tofu", "cn001")
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if before != nil {
			before(w, r)
		}
		_, _ = w.Write(body)
	}))
	l := &countingListener{Listener: server.Listener}
	server.Listener, server.TLS = l, id.serverTLS()
	server.StartTLS()
	r := &clientRig{NewSender(id, zerolog.Nop()), t, server, l, l.Addr().String()}
	t.Cleanup(func() { r.Close(); server.Close() })
	return r
}

func (r *clientRig) request(ctx context.Context, body string) request {
	post, err := http.NewRequestWithContext(ctx, http.MethodPost, r.server.URL, strings.NewReader(body))
	must.Do(r.t, err)
	return request{Request: post, responseMax: 1 << 20, repeatable: true}
}

// expect sends a request. It checks the response, and the number of connections that the server has accepted in all.
func (r *clientRig) expect(sent request, body string, connections int64) {
	r.t.Helper()
	response, err := r.exchange(sent, time.Now().Add(time.Minute))
	must.Do(r.t, err)
	if got, _ := io.ReadAll(response.Body); string(got) != body || r.listener.n.Load() != connections {
		r.t.Fatalf("got %.40q after %d connections, want %.40q after %d", got, r.listener.n.Load(), body, connections)
	}
}

func (r *clientRig) echo(body string, connections int64) {
	r.t.Helper()
	r.expect(r.request(r.t.Context(), body), body, connections)
}

func TestRequestsOfAllPurposesShareOneConnection(t *testing.T) {
	r := newClientRig(t, nil)
	chunked := strings.Repeat("x", 100_000)
	for _, why := range []purpose{forReply, forRequest, forPriority} {
		sent := r.request(t.Context(), chunked)
		sent.why = why
		r.expect(sent, chunked, 1)
	}
	r.ConnectBack(r.to)
	r.Flush()
	r.echo("after the keep-alive", 1)
}

func TestRequestIsRepeatedIfPeerClosedIdleConnection(t *testing.T) {
	r := newClientRig(t, nil)
	r.echo("first", 1)
	r.server.CloseClientConnections()
	r.echo("second", 2)
}

func TestRequestIsRepeatedOnceIfPeerRejectsIdleConnection(t *testing.T) {
	var rejections atomic.Int32
	r := newClientRig(t, func(w http.ResponseWriter, _ *http.Request) {
		if rejections.Add(-1) >= 0 { // Server.authenticated answers in this way after a key has been retired.
			w.Header().Set("Connection", "close")
			http.Error(w, "rejected", http.StatusForbidden)
		}
	})
	r.echo("first", 1)
	rejections.Store(1)
	r.echo("second", 2)
	rejections.Store(9)
	r.expect(r.request(t.Context(), ""), "rejected\n", 3)
}

func TestUnrepeatableRequestOpensConnection(t *testing.T) {
	r := newClientRig(t, nil)
	r.echo("first", 1)
	once := r.request(t.Context(), "second")
	once.repeatable = false
	r.expect(once, "second", 2)
}

func TestOversizedResponseIsCutOffAndEndsConnection(t *testing.T) {
	r := newClientRig(t, nil)
	long := r.request(t.Context(), "too long")
	long.responseMax = 3
	r.expect(long, "too", 1)
	if r.outbound.take(r.to) != nil {
		t.Error("the sender kept a connection with unread data")
	}
}

func TestOversizedResponseHeaderIsRejected(t *testing.T) {
	r := newClientRig(t, func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Long", strings.Repeat("x", headerMax)) })
	if _, err := r.do(r.request(t.Context(), "")); !isNetworkError(err) {
		t.Errorf("got error %v, want a network error", err)
	}
}

func TestUnansweredRequestEnds(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	r := newClientRig(t, func(_ http.ResponseWriter, r *http.Request) { cancel(); <-r.Context().Done() })
	if _, err := r.exchange(r.request(ctx, ""), time.Now().Add(time.Minute)); !errors.Is(err, net.ErrClosed) {
		t.Errorf("a canceled request got error %v, want that its connection was closed", err)
	}
	c, err := r.connect(t.Context(), r.to, forRequest, time.Now().Add(time.Minute))
	must.Do(t, err)
	if _, err := r.exchangeOn(c, r.request(t.Context(), ""), time.Now().Add(10*time.Millisecond)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("got error %v, want that the deadline passed", err)
	}
}

func TestIdleConnectionsExpire(t *testing.T) {
	r := newClientRig(t, nil)
	r.echo("ordinary", 1)
	r.outbound.expire(time.Now().Add(idleClientTimeout))
	r.persistent.request(r.to, time.Now())
	r.echo("persistent", 2)
	r.outbound.expire(time.Now().Add(idleClientTimeout))
	r.echo("still open", 2)
	r.outbound.expire(time.Now().Add(persistentFor))
	r.echo("reopened", 3)
}

func TestReconnectAlsoEndsConnectionInUse(t *testing.T) {
	r := newClientRig(t, nil)
	r.echo("first", 1)
	inUse := r.outbound.take(r.to)
	r.Reconnect()
	_, err := r.exchangeOn(inUse, r.request(t.Context(), ""), time.Now().Add(time.Minute))
	must.Do(t, err)
	r.echo("second", 2)
}
