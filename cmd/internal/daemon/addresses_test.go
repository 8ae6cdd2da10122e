package daemon

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"rollcall/cmd/internal/config"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

// If the daemon listens on every rail, only the port must match. If an address is configured, all of it must.
func TestSameRPCAddress(t *testing.T) {
	for _, c := range []struct {
		a, b       string
		configured bool
		same       bool
	}{
		{"10.0.0.1:7746", "10.0.0.2:7746", false, true},
		{"10.0.0.1:7746", "10.0.0.1:7900", false, false},
		{"10.0.0.1:7746", "10.0.0.2:7746", true, false},
		{"[fd00::1]:7746", "[fd00::1]:7746", true, true},
	} {
		if got := sameRPCAddress(c.a, c.b, c.configured); got != c.same {
			t.Errorf("%s and %s, configured %v: %v", c.a, c.b, c.configured, got)
		}
	}
}

// A restarted daemon prefers the addresses under which its peers know the node.
func TestRailsPreferKnownAddresses(t *testing.T) {
	seat := func(name string, ports ...string) (e rules.Entry) {
		e.Name = name
		for _, p := range ports {
			e.Rails = append(e.Rails, rules.Endpoint{UDP: netip.MustParseAddrPort(p)})
		}
		return e
	}
	rosters := []*rules.Roster{{Entries: []rules.Entry{seat("n1", "10.0.0.1:7746"), seat("n2", "10.0.0.2:7746")}}}
	got := rails(&config.Config{Node: "n2", Interfaces: []string{"a", "b"}}, rosters)
	if got[0].Known != netip.MustParseAddr("10.0.0.2") || got[0].Address.IsValid() || got[1].Known.IsValid() {
		t.Errorf("got %+v", got)
	}
}

// pinnedPlane is a data plane with a register that a previous daemon left behind.
type pinnedPlane struct {
	plane.Plane
	register rules.Register
}

func (p *pinnedPlane) Snapshot(_ rules.Place, r *rules.Register, _ *rules.Tally, _ rules.Bitmap) {
	*r = p.register
}

// The kernel's state is kept if the configuration describes the same node. Otherwise the node leaves under its previous
// identity.
func TestPreviousIdentityIsDetected(t *testing.T) {
	member := rules.Register{State: rules.RegisterMember, Group: 4, Slot: 2, Incarnation: 9, HeartbeatBallot: 1, UpperUntil: 77}
	roster := &rules.Roster{Entries: []rules.Entry{{Slot: 2, Peer: rules.Peer{Name: "cn002", RPC: "10.0.0.2:7746", Incarnation: 9}}}}
	for _, c := range []struct {
		name   string
		change func(*plan, *rules.Register)
		why    string // part of the expected reason; empty if the state is kept
	}{
		{"the same", func(*plan, *rules.Register) {}, ""},
		{"no register", func(p *plan, r *rules.Register) { *r, p.control.Group = rules.Register{}, 5 }, ""},
		{"moved", func(p *plan, _ *rules.Register) { p.control.Group = 5 }, "from group 4 to group 5"},
		{"renamed", func(p *plan, _ *rules.Register) { p.control.Self.Name = "dn002" }, "from cn002 to dn002"},
		{"no saved roster", func(p *plan, _ *rules.Register) { p.control.Held[0], p.control.Self.Name = nil, "dn002" }, ""},
		{"groups merged", func(p *plan, _ *rules.Register) { p.control.Top = 0 }, "from several groups to one"},
		{"group split", func(_ *plan, r *rules.Register) { r.UpperUntil = rules.MaxTime }, "from one group to several"},
		{"no heartbeat yet", func(_ *plan, r *rules.Register) { r.HeartbeatBallot, r.UpperUntil = 0, rules.MaxTime }, ""},
	} {
		p := &plan{control: protocol.HostConfig{Top: 1, Config: protocol.Config{Group: 4, Self: rules.Peer{Name: "cn002", RPC: "10.0.0.3:7746"}}}}
		p.control.Held[0] = []*rules.Roster{roster}
		plane := &pinnedPlane{register: member}
		c.change(p, &plane.register)
		previous := p.findPreviousIdentity(plane)
		if c.why == "" {
			if previous != nil {
				t.Errorf("%s: the state was discarded: %s", c.name, previous.why)
			}
			continue
		}
		if previous == nil || !strings.Contains(previous.why, c.why) || previous.Group != 4 ||
			previous.Self.Name != "cn002" || previous.Self.RPC != "10.0.0.2:7746" {
			t.Errorf("%s: %+v", c.name, previous)
		}
	}
}

// A node may be renamed to an unused name, but not to the name of another member.
func TestNameOfAnotherMemberIsRejected(t *testing.T) {
	plane := &pinnedPlane{register: rules.Register{State: rules.RegisterMember, Slot: 2, Incarnation: 9}}
	roster := &rules.Roster{Entries: []rules.Entry{
		{Slot: 1, Peer: rules.Peer{Name: "cn001", RPC: "10.0.0.1:7746", Incarnation: 8}},
		{Slot: 2, Peer: rules.Peer{Name: "cn002", RPC: "10.0.0.2:7746", Incarnation: 9}},
	}}
	for name, wantErr := range map[string]bool{"cn001": true, "cn002": false, "dn002": false} {
		p := &plan{control: protocol.HostConfig{Config: protocol.Config{Self: rules.Peer{Name: name, RPC: "10.0.0.2:7746"}}}}
		p.control.Held[0] = []*rules.Roster{roster}
		if err := p.checkNameConflict(plane); (err != nil) != wantErr || wantErr && !strings.Contains(err.Error(), "omit `node`") {
			t.Errorf("as %s: %v", name, err)
		}
	}
}

// TestFounderDoesNotCallItself checks that the host is given its own contact under the address that it recognizes, and
// not under its name, which may resolve to 127.0.1.1.
func TestFounderDoesNotCallItself(t *testing.T) {
	cfg, err := config.Parse("rollcall.toml", []byte(`cluster = "tofu"
node = "cn1"
interfaces = ["lo"]
founders = "cn[1-3]"
[[group]]
id = 0
nodes = "cn[1-3]"
`), nil)
	if err != nil {
		t.Fatal(err)
	}
	got := hostConfig(cfg, rules.Peer{Name: "cn1", RPC: "10.1.0.1:7746"}).Config.Contacts
	if want := []string{"10.1.0.1:7746", "cn2:7746", "cn3:7746"}; !slices.Equal(got, want) {
		t.Errorf("the contacts are %q, want %q", got, want)
	}
}
