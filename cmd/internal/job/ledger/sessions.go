package ledger

import (
	"cmp"
	"net"
	"net/netip"
	"slices"

	"rollcall/cmd/internal/host/proctree"
)

// A launcher reports to each guard which ssh sessions on the guard's node belong to the job.

const (
	// addressesMax limits the number of a host's addresses that a launcher and a guard send each other.
	addressesMax = 64
	// connectionsMax limits the number of connections that a guard gets.
	connectionsMax = 1024
)

// ports holds the ports of a connection on the launcher's host and on a guard's host.
type ports [2]uint16

func portsOf(c proctree.Connection) ports { return ports{c.From.Port(), c.To.Port()} }

// ownSessions is what a launcher reports to a guard about the sessions on the guard's node.
type ownSessions struct {
	IsShared    bool    `json:"shared,omitempty"`      // IsShared is true once the launcher's host is shared.
	Connections []ports `json:"connections,omitempty"` // Connections lists the job's connections if IsShared is true.
}

// contains reports whether a session from the launcher's host belongs to the job. It accepts a nil receiver, which
// stands for a launcher that has not answered yet.
func (o *ownSessions) contains(session proctree.Connection) bool {
	return o != nil && (!o.IsShared || slices.Contains(o.Connections, portsOf(session)))
}

// connectionTable holds the connections that a job has opened, for each remote address, with the newest first. It is
// nil while the launcher's host is not shared.
type connectionTable map[netip.Addr][]ports

// add reports whether it has changed the table. If there are too many connections, it prefers those to low ports, on
// which remote shells listen.
func (t connectionTable) add(open []proctree.Connection) (hasChanged bool) {
	slices.SortFunc(open, func(a, b proctree.Connection) int { return cmp.Compare(b.To.Port(), a.To.Port()) })
	for _, c := range open {
		old := t[c.To.Addr()]
		hasChanged = hasChanged || !slices.Contains(old, portsOf(c))
		list := slices.Insert(slices.DeleteFunc(old, func(p ports) bool { return p == portsOf(c) }), 0, portsOf(c))
		t[c.To.Addr()] = list[:min(len(list), connectionsMax)]
	}
	return hasChanged
}

// sessionsTo returns the report for a guard whose host has the given addresses.
func (t connectionTable) sessionsTo(addresses []netip.Addr) ownSessions {
	var list []ports
	for _, address := range addresses {
		list = append(list, t[address]...)
	}
	return ownSessions{IsShared: t != nil, Connections: list[:min(len(list), connectionsMax)]}
}

// LocalAddresses returns the addresses of the local host.
func LocalAddresses() (addresses []netip.Addr) {
	networks, _ := net.InterfaceAddrs() // Without addresses, guards find only the ranks that Slurm has started.
	for _, network := range networks {
		if prefix, err := netip.ParsePrefix(network.String()); err == nil && !prefix.Addr().IsLinkLocalUnicast() {
			addresses = append(addresses, prefix.Addr())
		}
	}
	return addresses[:min(len(addresses), addressesMax)]
}
