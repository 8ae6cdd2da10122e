package daemon

import (
	"cmp"
	"fmt"
	"net/netip"
	"os"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/config/key"
	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
)

// plan holds everything that is derived from the configuration before the daemon starts.
type plan struct {
	cfg          *config.Config
	keys         key.Ring
	identity     *rpc.Identity
	options      plane.Options
	control      protocol.HostConfig
	isFounder    bool             // whether the file or the cluster's list names this node as a founder
	rpcAddresses []string         // the addresses at which the daemon first listens for RPCs
	maxSleep     time.Duration    // the longest time that the idle loop sleeps
	args         arguments        // the command line from which the plan was built
	hangups      <-chan os.Signal // delivers SIGHUP, which reloads the key file
	resources    resources
}

// prepare reads the files that the configuration names, and builds the plan. It changes nothing and takes no lock,
// so it reads state_dir only to check the record and to choose among the host's addresses. If only an interface or its
// address is missing, the error is a plane.MissingError.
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
	sleep := maxSleepFor(cfg.AgentGrace, watchdog())
	p := &plan{cfg: cfg, keys: ring, identity: identity, maxSleep: sleep, options: plane.Options{
		Cluster: cfg.Cluster, ClusterID: wire.ClusterID(cfg.Cluster), Rails: rails(cfg, statedir.LoadCache(cfg).Held[0]),
		Port: cfg.Port, EtherType: cfg.EtherType, DSCP: int(cfg.DSCP),
		Transport: cfg.Transport, Attach: cfg.Attach, Keys: frames, PinDir: cfg.PinDir, Registers: config.Registers(cfg.Socket),
		Pacer: cfg.Pacer, Interval: cfg.Interval, Routed: len(cfg.Groups) > 1, MaxSleep: sleep, RunsVMs: cfg.VirtualHost(),
	}}
	own, err := plane.LocalEndpoints(p.options)
	if err != nil {
		return nil, err
	}
	rpc, err := rpcAddress(cfg, own)
	if err != nil {
		return nil, err
	}
	p.options.ViewSize = viewSize(cfg)
	// The addressTracker adds the addresses of the legs, which the data plane reports.
	p.rpcAddresses = daemonAddresses(cfg, &rules.Peer{RPC: rpc.String(), Rails: own}, nil)
	for i, r := range p.options.Rails { // If an absent rail returns with its usual address, peers can use it immediately.
		if usual := cmp.Or(r.Address, r.Known); own[i] == (rules.Endpoint{}) && usual.IsValid() && p.options.Transport == plane.TransportUDP {
			own[i].UDP = netip.AddrPortFrom(usual, cfg.Port)
		}
	}
	p.control = hostConfig(cfg, rules.Peer{Name: cfg.Node, RPC: rpc.String(), Rails: own})
	if p.isFounder, err = statedir.Recall(cfg, &p.control); err != nil {
		return nil, err
	}
	return p, nil
}

// rpcAddress returns the address at which peers reach this daemon.
func rpcAddress(cfg *config.Config, own []rules.Endpoint) (netip.AddrPort, error) {
	rpc := cfg.RPC
	if !rpc.Addr().IsValid() {
		rpc = netip.AddrPortFrom(plane.FirstEndpoint(own).UDP.Addr(), rpc.Port())
	}
	if !rpc.Addr().IsValid() {
		return rpc, &plane.MissingError{
			What:   fmt.Sprintf("interface %s has no address for RPCs between daemons", cfg.Interfaces[0]),
			Remedy: "assign one, or set rpc to an address of this host",
		}
	}
	return rpc, nil
}

// hostConfig converts the configuration to the form that package control uses.
func hostConfig(cfg *config.Config, self rules.Peer) (h protocol.HostConfig) {
	group := cfg.OwnGroup()
	if len(cfg.Groups) > 1 {
		h.Top = 1
	}
	h.Config = protocol.Config{
		Cluster: cfg.Cluster, ClusterID: wire.ClusterID(cfg.Cluster), Group: group.ID, Allowed: group.Nodes, Self: self,
		Interval: cfg.Interval, Rounds: cfg.Rounds, JoinWindow: cfg.JoinWindow, FoundWait: cfg.FoundWait,
		DaemonGrace: cfg.AgentGrace, RemoveStale: cfg.OnStale == "remove", Quarantine: cfg.Quarantine,
		Prefer: cfg.Prefer, Avoid: cfg.Avoid, Founders: cfg.Founders, Contacts: cfg.ContactsOf(self.RPC), WriteBehind: true,
	}
	h.VirtualHosts, h.VirtualNetwork = cfg.Virtual.Offers(), cfg.Virtual.Network()
	h.VirtualLocalDisks, h.VirtualGrace = cfg.Virtual.Disks == "", cfg.VirtualGracePeriod()
	h.FoundersHoldSeats = cfg.Seats == config.SeatsFounders
	h.Unlisted = unlistedNumbers(cfg)
	for i := range cfg.Groups {
		h.Inventory = append(h.Inventory, cfg.Groups[i].Nodes)
	}
	return h
}

// viewReserve is the space in bytes that each view has for nodes which this daemon's configuration does not list yet.
//
// Readers map the whole page once, so it cannot grow. It must not have room for the largest cluster either, because a
// reader that has called mlockall is charged for all of it, and twice while it reopens. The usual limit is 8 MiB.
const viewReserve = 256 << 10

// viewSize returns the size in bytes of the shared memory in which views are published. It has room for two encoded
// views of all configured nodes, each with viewReserve.
func viewSize(cfg *config.Config) int {
	const perMember, perView = 13, 4096 // the overhead in bytes per member and per view
	size := perView + viewReserve
	for i := range cfg.Groups {
		for _, name := range cfg.Groups[i].Nodes {
			size += perMember + len(name)
		}
	}
	page := os.Getpagesize()
	return (2*size + page - 1) / page * page
}
