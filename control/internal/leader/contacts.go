package leader

import (
	"net/netip"
	"slices"
	"strings"

	"rollcall/control/rules"
)

// isContact reports whether a contact refers to p. As in the configuration, a contact may use the IP address of any
// rail, or the node's name with a longer or shorter domain. A founder's own name refers to no other node.
func isContact(p *rules.Peer, contact string, founders []string) bool {
	if contact == p.RPC {
		return true
	}
	if at, err := netip.ParseAddrPort(contact); err == nil {
		own, _ := netip.ParseAddrPort(p.RPC) // After an error the port is 0, which matches no contact.
		return at.Port() == own.Port() && slices.ContainsFunc(p.Rails, func(e rules.Endpoint) bool { return e.UDP.Addr() == at.Addr() })
	}
	host, _, _ := strings.Cut(contact, ":")
	host = strings.TrimSuffix(host, ".")
	isHost := func(name string) bool { return strings.EqualFold(name, host) }
	if slices.ContainsFunc(founders, isHost) {
		return isHost(p.Name)
	}
	shared := min(len(host), len(p.Name)) + 1
	return strings.EqualFold((host + ".")[:shared], (p.Name + ".")[:shared])
}
