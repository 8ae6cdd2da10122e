package hosting

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"

	"rollcall/cmd/internal/rpc"
	"rollcall/cmd/internal/vm/vmapi"
	"rollcall/control/virtual"
	"rollcall/view/publish"
)

const (
	// disksPath is where a host lists its retained disks (GET), and restores or deletes one of them (POST).
	disksPath = "/rpc/v1/disks"
	// consolePath is where a host relays the console of one of its VMs. The daemon on the user's host has already
	// authorized the user.
	consolePath = "/rpc/v1/console"
)

var (
	// machinesQuery asks for the status of the VMs in a scope. Its response has room for a few thousand VMs with their
	// reasons.
	machinesQuery = rpc.Query[rpc.Scope, []publish.MachineReport]{
		Path: "/rpc/v1/machines", ResponseMax: 16 << 20, Params: rpc.Scope.Params, Parse: rpc.ScopeOf,
	}
	// bridgeQuery asks a host for its own addresses on the VM bridge.
	bridgeQuery = rpc.Query[rpc.None, []netip.Addr]{Path: "/rpc/v1/bridge", ResponseMax: 64 << 10}
	// bootFilesQuery asks a host why VMs could not boot from the files of a spec. The response is empty if they could.
	bootFilesQuery = rpc.Query[*virtual.Spec, string]{
		Path: "/rpc/v1/boot-files", ResponseMax: 16 << 10, BodyMax: 64 << 10, Repeatable: true, Parse: rpc.BodyOf[virtual.Spec],
		Body: func(s *virtual.Spec) ([]byte, error) { return json.Marshal(s) },
	}
	// forgottenQuery asks a host for the VMs that it has and its table lacks.
	forgottenQuery = rpc.Query[rpc.None, []publish.VirtualDescription]{Path: "/rpc/v1/forgotten", ResponseMax: 16 << 20}
	// disksQuery asks a host for its retained disks. Its response has room for more than 10,000.
	disksQuery = rpc.Query[rpc.None, publish.DisksDocument]{Path: disksPath, ResponseMax: 4 << 20}
	// changeDiskQuery asks a host to restore or delete a retained disk.
	changeDiskQuery = rpc.Query[*publish.DiskRequest, rpc.None]{
		Path: disksPath, ResponseMax: 4 << 10, BodyMax: 4 << 10, Parse: rpc.BodyOf[publish.DiskRequest],
		Body: func(r *publish.DiskRequest) ([]byte, error) { return json.Marshal(r) },
	}
)

// routes returns the server's ends of the RPCs that rpcClient sends.
func (s *Hosting) routes() []rpc.Route {
	return []rpc.Route{
		machinesQuery.Route(func(ctx context.Context, of rpc.Scope) (*[]publish.MachineReport, error) {
			return new(s.Machines(ctx, of)), nil
		}),
		bridgeQuery.Route(func(context.Context, rpc.None) (*[]netip.Addr, error) { return new(s.BridgeAddresses()), nil }),
		bootFilesQuery.Route(func(_ context.Context, spec *virtual.Spec) (*string, error) {
			if err := checkBootFilesInTime(s.Config.Virtual.Images, s.Config.VirtualHost(), spec); err != nil {
				return new(err.Error()), nil
			}
			return new(""), nil
		}),
		forgottenQuery.Route(func(context.Context, rpc.None) (*[]publish.VirtualDescription, error) {
			descriptions, err := s.forgottenHere()
			return &descriptions, err
		}),
		disksQuery.Route(func(ctx context.Context, _ rpc.None) (*publish.DisksDocument, error) {
			d, err := s.LocalDisks.RetainedDisks(ctx)
			return &d, err
		}),
		changeDiskQuery.Route(func(ctx context.Context, r *publish.DiskRequest) (*rpc.None, error) {
			return &rpc.None{}, s.LocalDisks.ChangeDisk(ctx, *r)
		}),
		{Pattern: "GET " + consolePath, Handler: s.relayConsole},
	}
}

func (s *Hosting) relayConsole(w http.ResponseWriter, r *http.Request) {
	console, err := s.ConsoleHere(r.Context(), r.URL.Query().Get("machine"))
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	vmapi.Relay(w, r, console)
}

// UseSender makes s reach other hosts through the given sender.
func (s *Hosting) UseSender(sender *rpc.Sender) {
	c := rpcClient{sender}
	s.AskMachines, s.AskBridge, s.AskConsole, s.RemoteDisks = c.askMachines, c.askBridge, c.askConsole, c
	s.AskForgotten, s.AskBootFiles = c.askForgotten, c.askBootFiles
}

// rpcClient sends the RPCs about VMs to the daemons of other hosts.
type rpcClient struct{ sender *rpc.Sender }

func (c rpcClient) askMachines(ctx context.Context, to string, of rpc.Scope) ([]publish.MachineReport, error) {
	return rpc.Elements(machinesQuery.Send(ctx, c.sender, to, of))
}

func (c rpcClient) askBridge(ctx context.Context, to string) ([]netip.Addr, error) {
	return rpc.Elements(bridgeQuery.Send(ctx, c.sender, to, rpc.None{}))
}

func (c rpcClient) askForgotten(ctx context.Context, to string) ([]publish.VirtualDescription, error) {
	return rpc.Elements(forgottenQuery.Send(ctx, c.sender, to, rpc.None{}))
}

func (c rpcClient) askBootFiles(ctx context.Context, to string, spec *virtual.Spec) (*string, error) {
	return bootFilesQuery.Send(ctx, c.sender, to, spec)
}

func (c rpcClient) askConsole(ctx context.Context, to, vm string) (io.ReadWriteCloser, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+to+consolePath+"?machine="+url.QueryEscape(vm), nil)
	if err != nil {
		return nil, fmt.Errorf("query %s: %w", to, err)
	}
	publish.AskForConsole(r)
	return c.sender.Upgrade(r)
}

// AskDisks implements RemoteDisks.
func (c rpcClient) AskDisks(ctx context.Context, to string) (*publish.DisksDocument, error) {
	return disksQuery.Send(ctx, c.sender, to, rpc.None{})
}

// ChangeDisk implements RemoteDisks.
func (c rpcClient) ChangeDisk(ctx context.Context, to string, r publish.DiskRequest) error {
	_, err := changeDiskQuery.Send(ctx, c.sender, to, &r)
	return err
}
