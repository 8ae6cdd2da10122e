// Package hostlimits compares the limits of this host's kernel with the size of the cluster, and says what to raise.
// The daemon and `rollcall doctor` both use it, so they always give the same advice.
package hostlimits

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/config"
)

// Limits holds the limits of a host. Zero means that a limit does not apply, or that this process cannot read it. For
// example, netdev_max_backlog is visible only in the initial network namespace.
type Limits struct {
	NeighborsIPv4 uint64 // NeighborsIPv4 is gc_thresh3, if the cluster's interfaces use IPv4.
	NeighborsIPv6 uint64 // NeighborsIPv6 is gc_thresh3, if they use IPv6.
	OpenFiles     uint64 // OpenFiles is this process's hard RLIMIT_NOFILE. Go raises the soft limit itself.
	AcceptBacklog uint64 // AcceptBacklog is somaxconn.
	SYNBacklog    uint64 // SYNBacklog is tcp_max_syn_backlog, which applies only if SYN cookies are off.
	InputBacklog  uint64 // InputBacklog is netdev_max_backlog.
}

// Read returns the limits that apply to this process when it runs with the given configuration.
func Read(c *config.Config) Limits {
	var l Limits
	tables, _ := ReadNeighborTables() // the limits stay zero if they cannot be read
	for _, addr := range addressesOf(c) {
		if addr.Is4() {
			l.NeighborsIPv4 = tables.IPv4.Limit
		} else {
			l.NeighborsIPv6 = tables.IPv6.Limit
		}
	}
	var files unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &files) == nil {
		l.OpenFiles = files.Max
	}
	l.AcceptBacklog, l.InputBacklog = sysctl(acceptBacklog), sysctl(inputBacklog)
	if sysctl("net.ipv4.tcp_syncookies") == 0 {
		l.SYNBacklog = sysctl(synBacklog)
	}
	return l
}

// addressesOf returns the addresses through which this node may talk to other nodes.
func addressesOf(c *config.Config) (all []netip.Addr) {
	if addr := c.RPC.Addr(); addr.IsValid() {
		all = append(all, addr)
	}
	if len(c.Addresses) > 0 {
		return append(all, c.Addresses...)
	}
	for _, name := range c.Devices() {
		link, err := net.InterfaceByName(name)
		if err != nil {
			continue // other checks report a missing interface
		}
		addrs, _ := link.Addrs()
		for _, a := range addrs {
			if prefix, err := netip.ParsePrefix(a.String()); err == nil && !prefix.Addr().IsLinkLocalUnicast() {
				all = append(all, prefix.Addr())
			}
		}
	}
	return all
}

// sysctl returns the value of a numeric kernel parameter, or 0 if it cannot be read.
func sysctl(name string) uint64 {
	b, _ := os.ReadFile("/proc/sys/" + strings.ReplaceAll(name, ".", "/"))
	n, _ := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 64)
	return n
}

// The names of the limits, as an operator sets them.
const (
	neighborsIPv4 = "net.ipv4.neigh.default.gc_thresh3"
	neighborsIPv6 = "net.ipv6.neigh.default.gc_thresh3"
	acceptBacklog = "net.core.somaxconn"
	synBacklog    = "net.ipv4.tcp_max_syn_backlog"
	inputBacklog  = "net.core.netdev_max_backlog"
	openFiles     = "LimitNOFILE"
)

const (
	otherNeighbors = 256  // entries for routers, storage and other hosts outside the cluster
	otherFiles     = 256  // files that the daemon needs in a cluster of any size
	filesPerPeer   = 3    // an inbound connection, an outbound connection and a TCP probe
	peersMax       = 4096 // the daemon opens at most this many sockets of each of these three kinds
)

// Shortfall is a limit that is too low for the cluster.
type Shortfall struct {
	Name       string // Name is the name of the sysctl or systemd setting.
	Have, Need uint64
	Effect     string // Effect says what can happen while the limit is too low.
}

// Problem describes the shortfall.
func (s Shortfall) Problem() string {
	return fmt.Sprintf("%s is %d, but this cluster needs %d, so %s", s.Name, s.Have, s.Need, s.Effect)
}

// Remedy tells the operator what to set.
func (s Shortfall) Remedy() string {
	if s.Name == openFiles {
		return fmt.Sprintf("set LimitNOFILE=%d or higher in rollcalld.service, or raise ulimit -Hn if you start the daemon by hand", s.Need)
	}
	return fmt.Sprintf("run sysctl -w %s=%d, and add the setting to /etc/sysctl.d", s.Name, s.Need)
}

// Check returns the limits that are too low for the configured cluster. It does not consider this node's role, because
// any node can become the root.
func (l Limits) Check(c *config.Config) (low []Shortfall) {
	nodes, rails := c.Size(), len(c.Interfaces)
	neighbors, peers := nodes*rails+otherNeighbors, min(nodes, peersMax)
	const (
		noNeighbor   = "the kernel may drop packets to other nodes when its neighbor table is full"
		noConnection = "the kernel may drop connections when many nodes start at the same time"
	)
	for _, s := range []Shortfall{
		{neighborsIPv4, l.NeighborsIPv4, uint64(neighbors), noNeighbor},
		{neighborsIPv6, l.NeighborsIPv6, uint64(neighbors), noNeighbor},
		{openFiles, l.OpenFiles, uint64(filesPerPeer*peers + otherFiles), "RPCs and TCP probes may fail for lack of file descriptors"},
		{acceptBacklog, l.AcceptBacklog, uint64(peers), noConnection},
		{synBacklog, l.SYNBacklog, uint64(peers), noConnection},
		{inputBacklog, l.InputBacklog, uint64(c.FramesPerRound()), "a leader may drop heartbeat replies"},
	} {
		if s.Have != 0 && s.Have < s.Need {
			low = append(low, s)
		}
	}
	return low
}
