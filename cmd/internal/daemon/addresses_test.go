package daemon

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"rollcall/cmd/internal/config"
	"rollcall/control"
	"rollcall/dataplane"
)

// TestSameCalls: the port decides where the daemon listens on each rail, the whole address where one is configured.
func TestSameCalls(t *testing.T) {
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
		if got := sameCalls(c.a, c.b, c.configured); got != c.same {
			t.Errorf("%s and %s, configured %v: %v", c.a, c.b, c.configured, got)
		}
	}
}

// TestRailsKnown: a daemon that is restarted prefers the addresses by which others know its node.
func TestRailsKnown(t *testing.T) {
	seat := func(name string, ports ...string) (e control.Entry) {
		e.Name = name
		for _, p := range ports {
			e.Rails = append(e.Rails, control.Endpoint{UDP: netip.MustParseAddrPort(p)})
		}
		return e
	}
	rosters := []*control.Roster{{Seats: []control.Entry{seat("n1", "10.0.0.1:7746"), seat("n2", "10.0.0.2:7746")}}}
	got := rails(&config.Config{Node: "n2", Interfaces: []string{"a", "b"}}, rosters)
	if got[0].Known != netip.MustParseAddr("10.0.0.2") || got[0].Address.IsValid() || got[1].Known.IsValid() {
		t.Errorf("got %+v", got)
	}
}

// left is a plane with the register that an earlier daemon left.
type left struct {
	dataplane.Plane
	register control.Register
}

func (l *left) Snapshot(_ control.Place, r *control.Register, _ *control.Tally, _ control.Bitmap) {
	*r = l.register
}

// TestFormer: what the kernel holds is kept where the configuration has the node be the same, else given up as who it
// was.
func TestFormer(t *testing.T) {
	member := control.Register{State: control.RegisterMember, Group: 4, Slot: 2, Incarnation: 9, BeatBallot: 1, UpperUntil: 77}
	roster := &control.Roster{Seats: []control.Entry{{Slot: 2, Peer: control.Peer{Name: "cn002", RPC: "10.0.0.2:7746", Incarnation: 9}}}}
	for _, c := range []struct {
		name   string
		change func(*plan, *control.Register)
		why    string // a part of it; empty: it is kept
	}{
		{"the same", func(*plan, *control.Register) {}, ""},
		{"no register", func(p *plan, r *control.Register) { *r, p.control.Group = control.Register{}, 5 }, ""},
		{"moved", func(p *plan, _ *control.Register) { p.control.Group = 5 }, "in group 5, no longer in group 4"},
		{"renamed", func(p *plan, _ *control.Register) { p.control.Self.Name = "dn002" }, "calls it dn002, no longer cn002"},
		{"no roster at hand", func(p *plan, _ *control.Register) { p.control.Held[0], p.control.Self.Name = nil, "dn002" }, ""},
		{"groups joined", func(p *plan, _ *control.Register) { p.control.Top = 0 }, "one group, no longer several"},
		{"group split", func(_ *plan, r *control.Register) { r.UpperUntil = control.MaxTime }, "several groups, no longer one"},
		{"no beat yet", func(_ *plan, r *control.Register) { r.BeatBallot, r.UpperUntil = 0, control.MaxTime }, ""},
	} {
		p := &plan{control: control.HostConfig{Top: 1, Config: control.Config{Group: 4, Self: control.Peer{Name: "cn002", RPC: "10.0.0.3:7746"}}}}
		p.control.Held[0] = []*control.Roster{roster}
		plane := &left{register: member}
		c.change(p, &plane.register)
		was := p.former(plane)
		if c.why == "" {
			if was != nil {
				t.Errorf("%s: given up: %s", c.name, was.why)
			}
			continue
		}
		if was == nil || !strings.Contains(was.why, c.why) || was.Group != 4 || was.Self.Name != "cn002" || was.Self.RPC != "10.0.0.2:7746" {
			t.Errorf("%s: %+v", c.name, was)
		}
	}
}

// TestUsurps: a node may have a name that nobody has, and not that of another member.
func TestUsurps(t *testing.T) {
	plane := &left{register: control.Register{State: control.RegisterMember, Slot: 2, Incarnation: 9}}
	roster := &control.Roster{Seats: []control.Entry{
		{Slot: 1, Peer: control.Peer{Name: "cn001", RPC: "10.0.0.1:7746", Incarnation: 8}},
		{Slot: 2, Peer: control.Peer{Name: "cn002", RPC: "10.0.0.2:7746", Incarnation: 9}},
	}}
	for name, wrong := range map[string]bool{"cn001": true, "cn002": false, "dn002": false} {
		p := &plan{control: control.HostConfig{Config: control.Config{Self: control.Peer{Name: name, RPC: "10.0.0.2:7746"}}}}
		p.control.Held[0] = []*control.Roster{roster}
		if err := p.usurps(plane); (err != nil) != wrong || wrong && !strings.Contains(err.Error(), "leave `node` out") {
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
	got := hostConfig(cfg, control.Peer{Name: "cn1", RPC: "10.1.0.1:7746"}).Config.Contacts
	if want := []string{"10.1.0.1:7746", "cn2:7746", "cn3:7746"}; !slices.Equal(got, want) {
		t.Errorf("the contacts are %q, want %q", got, want)
	}
}
