package config

import (
	"net/netip"
	"testing"
)

func TestOwnNameIsReplacedInContacts(t *testing.T) {
	const self = "10.1.0.1:7746"
	for contact, own := range map[string]bool{
		"cn1:7746": true, "CN1.example.org:7746": true, "cn1:7747": false, "cn10:7746": false, "10.1.0.2:7746": false,
	} {
		c := Config{Node: "cn1", RPC: netip.AddrPortFrom(netip.Addr{}, 7746), Contacts: []string{contact}}
		if got := c.ContactsOf(self)[0]; own && got != self || !own && got != contact {
			t.Errorf("contact %s becomes %s", contact, got)
		}
	}
}
