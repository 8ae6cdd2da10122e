package doctor

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"

	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/config"
)

// TestDoctorChecksContactNames resolves one contact at a time on the node cn1, which listens at fd77::1.
func TestDoctorChecksContactNames(t *testing.T) {
	for _, c := range []struct{ name, resolvesTo, want string }{
		{"cn1", "fd77::1", ""},
		{"cn1", "127.0.1.1", ""},
		{"cn1", "fd77::ff:fe00:1", "fail: this node's name cn1 resolves to fd77::ff:fe00:1, where its daemon does not listen"},
		{"cn2", "fd77::2", ""},
		{"cn2", "fd78::2", "fail: the name of contact cn2 resolves to fd78::2, where its daemon does not listen"},
		{"cn2", "127.0.1.1", "fail: the name of contact cn2 resolves to the loopback address"},
		{"cn2", "unknown", "note: no such host"},
		{"cn2", "silent", "note: cn2 was not resolved within"},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := app{App: new(command.App)}
			a.Lookup = func(ctx context.Context, _ string) ([]netip.Addr, error) {
				switch c.resolvesTo {
				case "unknown":
					return nil, errors.New("no such host")
				case "silent":
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return []netip.Addr{netip.MustParseAddr(c.resolvesTo)}, nil
			}
			conf := &config.Config{
				Node: "cn1", Interfaces: []string{"fd77::/64"}, RPC: netip.AddrPortFrom(netip.Addr{}, 7746), Contacts: []string{c.name + ":7746"},
			}
			found := a.checkContacts(t.Context(), conf, []netip.Addr{netip.MustParseAddr("fd77::1")})
			if (len(found) == 0) != (c.want == "") || len(found) > 0 && !strings.HasPrefix(found[0].Verdict+": "+found[0].What, c.want) {
				t.Errorf("%s resolves to %s: found %+v, want %q", c.name, c.resolvesTo, found, c.want)
			}
		})
	}
}

func TestDoctorChecksOwnNameInLargeCluster(t *testing.T) {
	for _, c := range []struct {
		nodes            int
		resolvesTo, want string
	}{
		{256, "fd78::1", ""},
		{257, "fd77::1", ""},
		{257, "127.0.1.1", ""},
		{257, "fd78::1", "where its daemon does not listen"},
		{257, "unknown", "cannot be resolved"},
	} {
		a := app{App: new(command.App)}
		a.Lookup = func(context.Context, string) ([]netip.Addr, error) {
			address, err := netip.ParseAddr(c.resolvesTo)
			return []netip.Addr{address}, err
		}
		conf := &config.Config{Node: "cn1", Groups: []config.Group{{Nodes: make([]string, c.nodes)}}}
		found := a.checkRelayName(t.Context(), conf, []netip.Addr{netip.MustParseAddr("fd77::1")})
		if (len(found) == 0) != (c.want == "") || len(found) > 0 && !strings.Contains(found[0].What, c.want) {
			t.Errorf("%d nodes, name resolves to %s: found %+v, want %q", c.nodes, c.resolvesTo, found, c.want)
		}
	}
}
