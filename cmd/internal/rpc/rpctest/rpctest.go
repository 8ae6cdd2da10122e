// Package rpctest connects an RPC sender to a server on the loopback interface, for the tests of RPCs that other
// packages declare.
package rpctest

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config/key"
	"rollcall/cmd/internal/rpc"
)

// Serve answers routes until the test ends. It returns a sender that holds the server's key, and the server's address.
// Each call uses a new key.
func Serve(t *testing.T, routes ...rpc.Route) (sender *rpc.Sender, address string) {
	t.Helper()
	identity, err := rpc.NewIdentity(key.Ring{key.Generate()}, "tofu", "cn001")
	if err != nil {
		t.Fatal(err)
	}
	l, err := rpc.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := &rpc.Server{Cluster: "tofu", Identity: identity, Log: zerolog.Nop(), Routes: routes}
	var served sync.WaitGroup
	served.Go(func() {
		if err := server.Serve(t.Context(), l); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(served.Wait)
	sender = rpc.NewSender(identity, zerolog.Nop())
	t.Cleanup(sender.Close)
	return sender, l.Addr().String()
}

// Echo refuses every request with an error that ends with the request's method, URI and body.
var Echo = rpc.Route{Pattern: "/", Handler: func(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	http.Error(w, fmt.Sprintf("%s %s %s", r.Method, r.RequestURI, body), http.StatusConflict)
}}

// ExpectRequest checks that err is the response of Echo to the wanted request.
func ExpectRequest(t *testing.T, want string, err error) {
	t.Helper()
	if err == nil || !strings.HasSuffix(err.Error(), want) {
		t.Errorf("got %v, want the request %q", err, want)
	}
}
