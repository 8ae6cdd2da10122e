package rpc

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config/key"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

func errorOf[D any](_ D, err error) error { return err }

// Released daemons parse these requests, so their form must not change.
func TestQueriesKeepTheirWireFormat(t *testing.T) {
	k := key.Generate()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must.Do(t, err)
	requests := make(chan string, 16)
	peer := &http.Server{TLSConfig: identity(t, k, "tofu", "cn001").serverTLS()}
	peer.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		requests <- fmt.Sprintf("%s %s %s", r.Method, r.RequestURI, body)
		_, _ = io.WriteString(w, "null")
	})
	served := make(chan error)
	go func() { served <- peer.ServeTLS(l, "", "") }()
	defer func() { peer.Close(); <-served }()
	s := NewSender(identity(t, k, "tofu", "cn002"), zerolog.Nop())
	defer s.Close()
	ctx, to := t.Context(), l.Addr().String()
	expect := func(want string, err error) {
		t.Helper()
		must.Do(t, err)
		if got := <-requests; got != want {
			t.Errorf("got request %q, want %q", got, want)
		}
	}
	views, err := s.QueryViews(ctx, to, ScopeNode)
	expect("GET /rpc/v1/held?of=node ", err)
	if views == nil {
		t.Error("the response null produced a nil document without an error")
	}
	expect("GET /rpc/v1/change?hash=ab&instance=1&to=2 ", errorOf(s.QueryChange(ctx, to, Change{1, 2, "ab"})))
	expect("GET /rpc/v1/structure ", errorOf(s.QueryStructure(ctx, to)))
	expect("GET /rpc/v1/since ", errorOf(s.QueryMemberTimes(ctx, to)))
	expect("GET /rpc/v1/expected ", errorOf(s.FetchAnnouncements(ctx, to)))
	expect(`POST /rpc/v1/expected?of=cluster {"heard":"0001-01-01T00:00:00Z","said":null}`,
		errorOf(s.PushAnnouncements(ctx, to, ScopeCluster, &Announcements{})))
}

// The answer for one node has a small size limit, because it may come from an untrusted VM.
func TestViewOfOneNodeHasSmallLimit(t *testing.T) {
	k := key.Generate()
	server, addr, _ := serve(t, k)
	server.Views = func(context.Context, Scope) (*publish.VerifyDocument, error) {
		return &publish.VerifyDocument{Silent: make([]string, oneViewMax)}, nil
	}
	s := NewSender(identity(t, k, "tofu", "cn002"), zerolog.Nop())
	defer s.Close()
	must.Do(t, errorOf(s.QueryViews(t.Context(), addr, ScopeGroup)))
	if errorOf(s.QueryViews(t.Context(), addr, ScopeNode)) == nil {
		t.Error("an oversized answer for one node was accepted")
	}
}
