package cli

import (
	"context"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"rollcall/cmd/internal/cli/clitest"
	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/daemon/apiserver"
	"rollcall/tests/must"
)

// throttleOnce serves a fake daemon that refuses the first request to a path. It calls again for each later one.
func throttleOnce(t *testing.T, path string, again func()) (socket string) {
	socket = filepath.Join(t.TempDir(), "socket")
	l, err := net.Listen("unix", socket)
	must.Do(t, err)
	f := clitest.Start(t)
	api, requests := &apiserver.Server{Source: f, Routes: f.Routes()}, new(atomic.Int32)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == path {
			if requests.Add(1) == 1 {
				http.Error(w, `{"error":"throttled"}`, http.StatusServiceUnavailable)
				return
			}
			again()
		}
		api.ServeHTTP(w, r)
	})}
	go server.Serve(l)
	t.Cleanup(func() { server.Close() })
	return socket
}

func TestWaitingCommandsSurviveThrottling(t *testing.T) {
	t.Parallel()
	for command, path := range map[string]string{
		"vc wait test": "/v1/virtual", "vc list --watch": "/v1/virtual", "vc show mpi --watch": "/v1/virtual",
		"key status --watch": "/v1/verify", "wait cn001 alive": "/v1/watch", "events --watch": "/v1/events",
	} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			var hasAskedAgain atomic.Bool
			socket := throttleOnce(t, path, func() { hasAskedAgain.Store(true); cancel() })
			if r := invoke(ctx, socket, strings.Fields(command)...); !hasAskedAgain.Load() {
				t.Errorf("the command gave up: %v", r)
			}
		})
	}
}

// Nodes that were not asked must not be listed as silent.
func TestThrottledKeyStatusFails(t *testing.T) {
	r := invoke(t.Context(), throttleOnce(t, "/v1/verify", func() {}), "key", "status", "-t", "1m")
	if r.Code != command.ExitError || !strings.Contains(r.Stderr, "throttled") {
		t.Errorf("got %v", r)
	}
}
