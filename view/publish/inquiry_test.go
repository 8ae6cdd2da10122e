package publish

import (
	"net/http"
	"path/filepath"
	"sync"
	"testing"

	"rollcall/tests/must"
)

// The command is upgraded before its daemon restarts, and a daemon of 0.7 refuses the parameter.
func TestInquiringClientWorksWithOlderDaemon(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "socket")
	l, err := Listen(socket)
	must.Do(t, err)
	queries := make(chan string, 2)
	older := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if queries <- r.URL.RawQuery; r.URL.Query().Has(askParam) {
			writeError(w, http.StatusBadRequest, "unknown parameter")
			return
		}
		writeJSON(w, http.StatusOK, NodeDocument{Cluster: "tofu"})
	})
	var served sync.WaitGroup
	served.Go(func() { _ = Serve(t.Context(), l, older) }) // The client notices a server that does not answer.
	t.Cleanup(served.Wait)

	d, err := NewClient(socket).Inquiring().Patient(restartWait).Node(t.Context(), "cn1")
	must.Do(t, err)
	if first, second := <-queries, <-queries; d.Cluster != "tofu" || first != "ask=1&name=cn1" || second != "name=cn1" {
		t.Errorf("got %+v after the queries %q and %q", d, first, second)
	}
}
