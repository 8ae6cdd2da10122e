package publish

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"
	"time"

	"rollcall/tests/must"
)

// consoleSource is a Source with one VM, whose console echoes its input.
type consoleSource struct{ Source }

func (consoleSource) Console(_ context.Context, machine string) (io.ReadWriteCloser, error) {
	if machine != "mpi1" {
		return nil, errors.New("the VM is not running")
	}
	here, there := net.Pipe()
	go func() {
		_, _ = io.Copy(there, there)
		there.Close()
	}()
	return here, nil
}

// TestConsoleRelaysInputAndOutput uses a VM's console through the API.
func TestConsoleRelaysInputAndOutput(t *testing.T) {
	l, err := Listen(filepath.Join(t.TempDir(), "s"))
	must.Do(t, err)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	s := &Server{Source: consoleSource{}}
	go Serve(ctx, l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.ServeHTTP(w, r.WithContext(withPeer(r.Context(), Peer{})))
	}))
	client := NewClient(l.Addr().String())
	asked, answered := context.WithTimeout(t.Context(), time.Minute)
	c, err := client.Console(asked, "mpi1")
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
	if _, err := client.Console(t.Context(), "mpi2"); err == nil || err.Error() != "console of mpi2: the VM is not running" {
		t.Errorf("console of a VM that is not running: %v", err)
	}
	refused := httptest.NewRecorder()
	s.ServeHTTP(refused, httptest.NewRequest(http.MethodGet, "/v1/virtual-console?machine=mpi1", nil))
	if refused.Code != http.StatusForbidden {
		t.Errorf("an anonymous request got status %d, want 403", refused.Code)
	}
	stop()
	if _, err := c.Read(b); err == nil {
		t.Error("the console stays open after the server has stopped")
	}
}

// TestConsolePermissionIsSeparate checks that the permission to send commands does not grant access to consoles.
func TestConsolePermissionIsSeparate(t *testing.T) {
	const daemonGroup = 1 // The group "daemon" has this ID on common Linux distributions.
	member := Peer{UID: 1000, GID: 1000, Groups: []uint32{daemonGroup}}
	s := &Server{Group: "daemon"}
	if s.authorizeCommand(member) != nil || s.authorizeConsole(member) == nil ||
		s.authorizeConsole(Peer{}) != nil || s.authorizeConsole(anonymous) == nil {
		t.Error("without a console group, only root must have access")
	}
	s = &Server{Group: "rollcall", ConsoleGroup: "daemon"}
	if s.authorizeConsole(member) != nil || s.authorizeConsole(Peer{UID: 1000}) == nil || s.authorizeConsole(anonymous) == nil {
		t.Error("with a console group, only root and its members must have access")
	}
}
