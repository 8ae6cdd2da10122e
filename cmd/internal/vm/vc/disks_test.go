package vc

import (
	"encoding/json"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/cli/command"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// serveSlowRestore starts an API server with the given VM, which refuses the first requests to change that VM's disk.
func serveSlowRestore(t *testing.T, vm publish.VirtualMachine, refusals int32) (requests *atomic.Int32, socket string) {
	requests, socket = new(atomic.Int32), filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	must.Do(t, err)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		clusters := []publish.VirtualCluster{{Machines: []publish.VirtualMachine{vm}}}
		var document any = publish.VirtualDocument{Schema: publish.Schema, Clusters: clusters}
		switch {
		case strings.HasSuffix(r.URL.Path, "virtual-disks"):
			document = publish.DisksDocument{Schema: publish.Schema, Disks: []publish.RetainedDisk{{Name: "db1.00000001", Machine: "db1"}}}
		case r.Method != http.MethodPost:
		case requests.Add(1) <= refusals:
			w.WriteHeader(http.StatusConflict)
		default:
			w.WriteHeader(http.StatusAccepted)
		}
		_ = json.NewEncoder(w).Encode(document)
	})}
	go server.Serve(l)
	t.Cleanup(func() { server.Close() })
	return requests, socket
}

func TestRestoreIsRepeatedOnlyDuringShutdown(t *testing.T) {
	type outcome struct{ Code, Requests int }
	running := publish.VirtualMachine{Name: "db1", Host: "cn001"}
	shuttingDown := publish.VirtualMachine{Name: "db1", Host: "cn001", Stopped: true}
	for name, c := range map[string]struct {
		command  string
		vm       publish.VirtualMachine
		refusals int32
		want     outcome
	}{
		"a guest that needs a minute":  {"restore", shuttingDown, 2, outcome{command.ExitOK, 3}},
		"a shutdown that does not end": {"restore", shuttingDown, 9, outcome{command.ExitError, 3}},
		"a refusal":                    {"restore", running, 9, outcome{command.ExitError, 1}},
		"a deletion":                   {"delete", shuttingDown, 9, outcome{command.ExitError, 1}},
	} {
		requests, socket := serveSlowRestore(t, c.vm, c.refusals)
		r := invoke(t.Context(), socket, "vc", "disks", c.command, "db1.00000001")
		if diff := cmp.Diff(c.want, outcome{r.Code, int(requests.Load())}); diff != "" {
			t.Errorf("%s (-want +got):\n%s%s", name, diff, r.Stderr)
		}
	}
}
