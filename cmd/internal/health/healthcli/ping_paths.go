package healthcli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/config/key"
	"rollcall/cmd/internal/health/ping"
	"rollcall/cmd/internal/host/names"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/view/publish"
)

// pingOptions returns the options with which this host's daemon sends frames, including each rail's address.
func pingOptions(c *config.Config) (plane.Options, error) {
	opt := command.RailOptions(c)
	ring, err := key.Load(c.KeyFile)
	if err != nil {
		return opt, err
	}
	if opt.Keys, err = ring.FrameKeys(); err != nil {
		return opt, fmt.Errorf("%s: %w", c.KeyFile, err)
	}
	own, err := plane.LocalEndpoints(opt)
	if err != nil {
		return opt, err
	}
	for i := range own {
		opt.Rails[i].Address = own[i].UDP.Addr()
	}
	return opt.WithDefaults()
}

// noAddress is how the daemon shows a rail that a member lacks.
const noAddress = "00:00:00:00:00:00"

// pingPaths turns the arguments of rollcall ping into one path for each rail that is tested.
func (a *app) pingPaths(ctx context.Context, c *config.Config, opt *plane.Options, daemon *publish.Client, peers []string) ([]ping.Path, error) {
	if len(peers) > len(opt.Rails) {
		return nil, fmt.Errorf("%d addresses were given, but this host has only the rails %s", len(peers), strings.Join(c.Interfaces, ", "))
	}
	inGroup := slices.Contains(c.OwnGroup().Nodes, peers[0])
	if inGroup && len(peers) == 1 {
		if known := rosterAddresses(ctx, daemon, peers[0]); len(known) > 0 {
			peers = known[:min(len(known), len(opt.Rails))]
		}
	}
	ether := c.Transport == plane.TransportEther && (inGroup || !opt.Routed)
	var paths []ping.Path
	own, _ := plane.LocalEndpoints(*opt) // pingOptions has checked the rails.
	for rail, peer := range peers {
		if len(own) > 1 && own[rail] == (rules.Endpoint{}) || peer == noAddress {
			a.Note("not testing %s: one of the two hosts lacks that rail", c.Interfaces[rail])
			continue
		}
		path, err := a.pingPath(ctx, &opt.Rails[rail], peer, ether)
		if err != nil {
			return nil, err
		}
		path.Rail = rail
		paths = append(paths, path)
	}
	if len(paths) == 0 {
		return nil, errors.New("no rail was tested: give one name or address for each rail")
	}
	if untested := c.Interfaces[len(peers):]; len(untested) > 0 {
		a.Note("not testing %s: give one name or address for each rail", strings.Join(untested, ", "))
	}
	return paths, nil
}

// rosterAddresses asks this host's daemon for the address of a node on each rail. It returns nothing if the daemon does
// not run or does not know the node.
func rosterAddresses(ctx context.Context, daemon *publish.Client, node string) (addresses []string) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	d, err := daemon.Node(ctx, node)
	if err != nil {
		return nil
	}
	for _, address := range d.Addresses {
		if at, err := netip.ParseAddrPort(address); err == nil {
			address = at.Addr().String()
		}
		addresses = append(addresses, address)
	}
	return addresses
}

// pingPath resolves a host name, IP address or MAC address on one rail. If ether is true, the path is for raw Ethernet
// frames even if peer is no MAC address.
func (a *app) pingPath(ctx context.Context, rail *plane.Rail, peer string, ether bool) (path ping.Path, err error) {
	if mac, err := net.ParseMAC(peer); err == nil && len(mac) == len(path.MAC) {
		if path.MAC = [6]byte(mac); mac[0]&1 != 0 || path.MAC == [6]byte{} {
			return path, fmt.Errorf("%s is not the address of one host", peer)
		}
		return path, nil
	}
	addresses, err := (&names.Resolver{Source: a.Lookup}).Lookup(ctx, peer)
	if err != nil {
		return path, fmt.Errorf("find the address of %s: %w", peer, err)
	}
	i := slices.IndexFunc(addresses, func(ip netip.Addr) bool { return !rail.Address.IsValid() || ip.Is4() == rail.Address.Is4() })
	if i < 0 {
		return path, fmt.Errorf("%s has no address of the same IP version as %s on %s", peer, rail.Address, rail.Interface)
	}
	switch path.IP = addresses[i]; {
	case path.IP == rail.Address || path.IP.IsLoopback():
		return path, fmt.Errorf("%s is this host (%s): name another one", peer, path.IP)
	case !path.IP.IsGlobalUnicast() && !path.IP.IsLinkLocalUnicast():
		return path, fmt.Errorf("%s is not the address of one host", path.IP)
	case !ether:
		return path, nil
	}
	link, err := rail.FindLink()
	if err != nil {
		return path, err
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	path.MAC, err = plane.ResolveMAC(ctx, link, path.IP)
	return path, err
}
