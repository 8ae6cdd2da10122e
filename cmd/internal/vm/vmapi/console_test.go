package vmapi

import (
	"context"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"rollcall/cmd/internal/daemon/apiserver"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// TestConsoleRelaysInputAndOutput uses a console that echoes its input.
func TestConsoleRelaysInputAndOutput(t *testing.T) {
	l, err := net.Listen("unix", filepath.Join(t.TempDir(), "s"))
	must.Do(t, err)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	go apiserver.Serve(ctx, l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if got := r.Header.Get("Upgrade"); got != ConsoleProtocol {
			t.Errorf("the client asks for the protocol %q", got)
		}
		here, there := net.Pipe()
		go func() {
			_, _ = io.Copy(there, there)
			there.Close()
		}()
		Relay(w, r, here)
	}))
	asked, answered := context.WithTimeout(t.Context(), time.Minute)
	c, err := publish.NewClient(l.Addr().String()).Console(asked, "mpi1")
	must.Do(t, err)
	answered() // Canceling the request's context must not close the connection.
	b := make([]byte, 5)
	for range 2 {
		if _, err = io.WriteString(c, "hello"); err == nil {
			_, err = io.ReadFull(c, b)
		}
		if err != nil || string(b) != "hello" {
			t.Fatalf("the console returned %q, %v", b, err)
		}
	}
	stop()
	if _, err := c.Read(b); err == nil {
		t.Error("the console stays open after the server has stopped")
	}
}
