package daemon

import (
	"fmt"
	"net/netip"
	"os"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/cmd/internal/key"
	"rollcall/cmd/internal/rpc"
	"rollcall/cmd/internal/vm/vms"
	"rollcall/control"
	"rollcall/dataplane"
)

// plan holds everything that is derived from the configuration before the daemon starts.
type plan struct {
	cfg       *config.Config
	keys      key.Ring
	identity  *rpc.Identity
	options   dataplane.Options
	control   control.HostConfig
	maxSleep  time.Duration    // the longest time that the idle loop sleeps
	args      arguments        // the command line from which the plan was built
	hangups   <-chan os.Signal // delivers SIGHUP, which reloads the key file
	resources resources
}

// prepare reads the files that the configuration names, and builds the plan. It changes nothing. If only an interface
// or its address is missing, the error is a dataplane.MissingError.
func prepare(cfg *config.Config) (*plan, error) {
	ring, err := key.Load(cfg.KeyFile)
	if err != nil {
		return nil, err
	}
	frames, err := ring.FrameKeys()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", cfg.KeyFile, err)
	}
	identity, err := rpc.NewIdentity(ring, cfg.Cluster, cfg.Node)
	if err != nil {
		return nil, err
	}
	before := statedir.LoadCache(cfg)
	sleep := maxSleepFor(cfg.AgentGrace, watchdog())
	p := &plan{cfg: cfg, keys: ring, identity: identity, maxSleep: sleep, options: dataplane.Options{
		Cluster: cfg.Cluster, ClusterID: dataplane.ClusterID(cfg.Cluster), Rails: rails(cfg, before.Held[0]),
		Port: cfg.Port, EtherType: cfg.EtherType, DSCP: int(cfg.DSCP),
		Transport: cfg.Transport, Attach: cfg.Attach, Claimed: true, Keys: frames, PinDir: cfg.PinDir, Registers: config.Registers(cfg.Socket),
		Pacer: cfg.Pacer, Interval: cfg.Interval, Routed: len(cfg.Groups) > 1, Nap: sleep, RunsVMs: cfg.VirtualHost(),
	}}
	own, err := dataplane.LocalEndpoints(p.options)
	if err != nil {
		return nil, err
	}
	rpc, err := rpcAddress(cfg, own)
	if err != nil {
		return nil, err
	}
	record, err := statedir.LoadRecord(cfg.StateDir)
	if err != nil {
		return nil, err
	}
	p.options.ViewSize = viewSize(cfg)
	p.control = hostConfig(cfg, control.Peer{Name: cfg.Node, RPC: rpc.String(), Rails: own})
	p.control.Held, p.control.Departures, p.control.Record = before.Held, before.Departures, record
	return p, nil
}

// rpcAddress returns the address at which peers reach this daemon.
func rpcAddress(cfg *config.Config, own []control.Endpoint) (netip.AddrPort, error) {
	rpc := cfg.RPC
	if !rpc.Addr().IsValid() {
		rpc = netip.AddrPortFrom(own[0].UDP.Addr(), rpc.Port())
	}
	if !rpc.Addr().IsValid() {
		return rpc, &dataplane.MissingError{
			What:   fmt.Sprintf("interface %s has no address for RPCs between daemons", cfg.Interfaces[0]),
			Remedy: "assign one, or set rpc to an address of this host",
		}
	}
	return rpc, nil
}

// hostConfig converts the configuration to the form that package control uses.
func hostConfig(cfg *config.Config, self control.Peer) (h control.HostConfig) {
	group := cfg.OwnGroup()
	if len(cfg.Groups) > 1 {
		h.Top = 1
	}
	h.Config = control.Config{
		Cluster: cfg.Cluster, ClusterID: dataplane.ClusterID(cfg.Cluster), Group: group.ID, Allowed: group.Nodes, Self: self,
		Interval: cfg.Interval, Rounds: cfg.Rounds, JoinWindow: cfg.JoinWindow, FoundWait: cfg.FoundWait,
		AgentGrace: cfg.AgentGrace, RemoveStale: cfg.OnStale == "remove", Quarantine: cfg.Quarantine,
		Prefer: cfg.Prefer, Avoid: cfg.Avoid, Founders: cfg.Founders, Contacts: cfg.ContactsOf(self.RPC), WriteBehind: true,
	}
	h.VirtualHosts, h.VirtualNetwork = vms.Offers(&cfg.Virtual), vms.NetworkOf(&cfg.Virtual)
	h.VirtualLocalDisks, h.VirtualGrace = cfg.Virtual.Disks == "", cfg.VirtualGracePeriod()
	for i := range cfg.Groups {
		h.Inventory = append(h.Inventory, cfg.Groups[i].Nodes)
	}
	return h
}

// viewSize returns the size in bytes of the shared memory in which views are published. It has room for two encoded
// views of all configured nodes.
func viewSize(cfg *config.Config) int {
	const perMember, perView = 16, 4096 // the overhead in bytes per member and per view
	size := perView
	for i := range cfg.Groups {
		for _, name := range cfg.Groups[i].Nodes {
			size += perMember + len(name)
		}
	}
	page := os.Getpagesize()
	return max(dataplane.DefaultViewSize, (2*size+page-1)/page*page)
}
