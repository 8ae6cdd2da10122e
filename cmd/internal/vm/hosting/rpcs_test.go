package hosting

import (
	"io"
	"net"
	"net/http"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"rollcall/cmd/internal/daemon/part"
	"rollcall/cmd/internal/daemon/snapshot/snapshottest"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/rpc"
	"rollcall/cmd/internal/rpc/rpctest"
	"rollcall/cmd/internal/vm/vmapi"
	"rollcall/control/virtual"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// sendEveryRPC sends each RPC about VMs to a server with the given routes. It returns the errors, by the form that each
// request must have.
func sendEveryRPC(t *testing.T, routes ...rpc.Route) map[string]error {
	sender, to := rpctest.Serve(t, routes...)
	s, ctx := &Hosting{}, t.Context()
	s.UseSender(sender)
	errorOf := func(_ any, err error) error { return err }
	request := publish.DiskRequest{Kind: publish.DiskDelete, Host: "cn001", Disk: "d"}
	return map[string]error{
		"GET /rpc/v1/machines?of=node":    errorOf(s.AskMachines(ctx, to, rpc.ScopeNode)),
		"GET /rpc/v1/bridge":              errorOf(s.AskBridge(ctx, to)),
		"GET /rpc/v1/console?machine=vm1": errorOf(s.AskConsole(ctx, to, "vm1")),
		"GET /rpc/v1/forgotten":           errorOf(s.AskForgotten(ctx, to)),
		"GET /rpc/v1/disks":               errorOf(s.RemoteDisks.AskDisks(ctx, to)),

		`POST /rpc/v1/boot-files {"name":"db","count":0,"cpus":0,"memory":0}`: errorOf(s.AskBootFiles(ctx, to, &virtual.Spec{Name: "db"})),
		`POST /rpc/v1/disks {"kind":"delete","host":"cn001","disk":"d"}`:      s.RemoteDisks.ChangeDisk(ctx, to, request),
	}
}

// Released daemons parse these requests, so their form must not change.
func TestRPCsKeepTheirWireFormat(t *testing.T) {
	for request, err := range sendEveryRPC(t, rpctest.Echo) {
		rpctest.ExpectRequest(t, request, err)
	}
}

func TestHostAnswersEveryRPC(t *testing.T) {
	state, _, _ := snapshottest.OneGroup()
	state.Config.Socket, state.Config.Virtual.Dir = filepath.Join(t.TempDir(), "api"), t.TempDir()
	lacksVMD := regexp.MustCompile("rollcall-vmd|" + regexp.QuoteMeta(state.Config.ConsoleSocket()))
	var r part.Registry
	New(&survey.Survey{State: state}, func() bool { return true }, nil).PlugInto(&r)
	for request, err := range sendEveryRPC(t, r.RPCs...) {
		if err != nil && !lacksVMD.MatchString(err.Error()) {
			t.Errorf("%s: %v", request, err)
		}
	}
}

func TestRemoteConsoleCarriesBothDirections(t *testing.T) {
	sender, to := rpctest.Serve(t, rpc.Route{Pattern: consolePath, Handler: func(w http.ResponseWriter, r *http.Request) {
		console, guest := net.Pipe()
		_ = console.SetDeadline(time.Now().Add(time.Minute))
		go io.Copy(guest, guest)
		vmapi.Relay(w, r, console)
	}})
	console, err := rpcClient{sender}.askConsole(t.Context(), to, "vm1")
	must.Do(t, err)
	defer console.Close()
	_, err = io.WriteString(console, "ls")
	must.Do(t, err)
	if echo, err := io.ReadAll(io.LimitReader(console, 2)); string(echo) != "ls" {
		t.Errorf("the guest echoed %q, %v", echo, err)
	}
}
