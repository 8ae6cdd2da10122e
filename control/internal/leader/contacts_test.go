package leader

import (
	"net/netip"
	"testing"

	"rollcall/control/rules"
)

func TestContactRefersOnlyToItsNode(t *testing.T) {
	p := rules.Peer{Name: "n1.b", RPC: "10.0.0.1:7746", Rails: []rules.Endpoint{{UDP: netip.MustParseAddrPort("[fd00::1]:7745")}}}
	for contact, want := range map[string]bool{
		"10.0.0.1:7746": true, "[fd00::1]:7746": true, "n1:7746": true, "N1.B:7746": true, "n1.b.example.org.:7746": true,
		"10.0.0.2:7746": false, "[fd00::1]:7747": false, "n10:7746": false, "n:7746": false, "n1.bc:7746": false,
	} {
		if got := isContact(&p, contact, []string{p.Name}); got != want {
			t.Errorf("%s refers to %s: %v, want %v", contact, p.Name, got, want)
		}
	}
	if isContact(&p, "n1:7746", []string{"n1"}) {
		t.Errorf("the address of the founder n1 refers to %s", p.Name)
	}
}
