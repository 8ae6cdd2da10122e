package config

import (
	"net/netip"

	"rollcall/cmd/internal/host/names"
)

// IsOwnContact reports whether a contact names this node by its host name and RPC port.
func (c *Config) IsOwnContact(contact string) bool {
	host, port, err := splitHostPort(contact)
	if _, numeric := netip.ParseAddr(host); err != nil || numeric == nil || port != c.RPC.Port() {
		return false
	}
	own := names.Hosts{}
	own.Add(c.Node)
	return own.Find(host) != ""
}

// ContactsOf returns the contacts of a daemon that accepts RPCs at self. The node's own name is replaced by self, so
// that the daemon recognizes itself. Resolving the name would not do, because it often leads to 127.0.1.1.
func (c *Config) ContactsOf(self string) []string {
	contacts := make([]string, len(c.Contacts))
	for i, contact := range c.Contacts {
		if contacts[i] = contact; c.IsOwnContact(contact) {
			contacts[i] = self
		}
	}
	return contacts
}
