package rpc

import (
	"net"
	"net/netip"
	"sync"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// priorityProtocol is an ALPN name that a caller offers next to HTTP/1.1 if it connects for a priority message. The
// server reads it before it spends CPU time on the handshake. It is never negotiated.
const priorityProtocol = "rollcall-priority"

// dialedMax is the number of recently dialed priority hosts that a sender remembers.
const dialedMax = 1024

// Deferrable reports whether every node of the cluster may exchange such a message with the same few daemons at the
// same time. These are requests to join a group and requests for the cluster's view, and their answers. All other
// messages travel within one group, or among founders, voters and leaders.
func Deferrable(m *protocol.Message) bool {
	if m.Level == 0 {
		return m.Kind == protocol.MessageJoin || m.Kind == protocol.MessageAnswer
	}
	return m.Kind == protocol.MessageWant || m.Kind == protocol.MessageGroupState
}

// SetContacts gives priority to the daemons at these addresses, in both directions.
func (s *Sender) SetContacts(addresses []string) {
	s.peers.replace(contactsSet, newPeerSet(addresses, &s.rails))
}

// SetRosters gives priority to the nodes in the rosters that this host holds for one membership (rules.Place), in
// both directions. It replaces the previous rosters of that membership, and records the rails of each node as AddPeer
// does.
func (s *Sender) SetRosters(held protocol.PlaceRosters) {
	var addresses []string
	seen := map[string]bool{}
	for _, r := range held.Rosters {
		for i := range r.Entries {
			if p := &r.Entries[i].Peer; !seen[p.RPC] {
				seen[p.RPC] = true
				s.AddPeer(p)
				addresses = append(addresses, p.RPC)
			}
		}
	}
	s.peers.replace(int(held.Place), newPeerSet(addresses, &s.rails))
}

// peers holds the daemons whose traffic has priority whatever it contains. Their number depends on the size of a group
// and on the number of groups, not on the number of nodes.
type peers struct {
	mu   sync.Mutex
	sets [contactsSet + 1]peerSet // indexed by place, followed by the contacts

	// dialed holds the hosts that recently accepted a connection for a priority message. It covers contacts that are
	// configured by name, and voters that are in no current roster.
	dialed lru[netip.Addr, struct{}]
}

const contactsSet = int(rules.Places)

// peerSet holds RPC addresses, and the IP addresses from which those daemons may connect.
type peerSet struct {
	addresses map[string]bool
	hosts     map[netip.Addr]bool
}

func newPeerSet(addresses []string, rails *railTable) peerSet {
	set := peerSet{map[string]bool{}, map[netip.Addr]bool{}}
	for _, address := range addresses {
		set.addresses[address] = true
		for _, railAddress := range rails.addresses(address) {
			if at, err := netip.ParseAddrPort(railAddress); err == nil {
				set.hosts[at.Addr().Unmap().WithZone("")] = true
			}
		}
	}
	return set
}

func (p *peers) replace(index int, set peerSet) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sets[index] = set
}

// noteDialed gives priority to connections from the host at the other end of c.
func (p *peers) noteDialed(c net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dialed.put(remoteHost(c), struct{}{})
	p.dialed.trim(dialedMax)
}

// hasAddress reports whether an RPC address belongs to a contact or to a node in a roster.
func (p *peers) hasAddress(address string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range p.sets {
		if p.sets[i].addresses[address] {
			return true
		}
	}
	return false
}

// hasHost reports whether connections from an IP address have priority.
func (p *peers) hasHost(host netip.Addr) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range p.sets {
		if p.sets[i].hosts[host] {
			return true
		}
	}
	_, ok := p.dialed.get(host)
	return ok
}

// remoteHost returns the IP address of the other end of a TCP connection.
func remoteHost(c net.Conn) netip.Addr {
	at, _ := c.RemoteAddr().(*net.TCPAddr)
	return at.AddrPort().Addr().Unmap().WithZone("")
}
