package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/control"
)

// TestPowerFailureWithNewAddresses cuts the power of all hosts. The founders return with their addresses, and the other
// hosts with new ones, or with each other's, as from DHCP.
func TestPowerFailureWithNewAddresses(t *testing.T) {
	for _, c := range []struct {
		name          string
		sizes         []int
		relays, reuse bool
	}{
		{"one group", []int{8}, false, false},
		{"one group that reuses addresses", []int{8}, false, true},
		{"three groups", []int{4, 4, 4}, false, false},
		{"three groups with relays", []int{4, 4, 4}, true, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := layout(c.sizes...)
			o.Founders, o.Contacts, o.Kernel, o.FoundWait, o.Aliases, o.Relays = 3, 3, true, 10*time.Second, NameAliases, c.relays
			s := startCluster(t, o)
			each(s.hosts, (*host).powerOff)
			s.readdress(s.ranked[s.Founders:], c.reuse)
			each(s.hosts, (*host).powerOn)
			s.agree(s.hosts, 10*time.Second)
		})
	}
}

// TestGroupLeaderFindsSeatsWithNewAddresses lets the seats return with new addresses while the founders are off. Their
// groups admit them again, so they have no reason to contact the founders, which need their votes.
func TestGroupLeaderFindsSeatsWithNewAddresses(t *testing.T) {
	o := multiGroup(3, 7)
	o.Kernel, o.FoundWait, o.Aliases, o.Relays = true, 10*time.Second, NameAliases, true
	s := startCluster(t, o)
	s.Run(10 * time.Second)
	founders := s.ranked[:s.Founders]
	seats := slices.DeleteFunc(s.except(founders...), func(h *host) bool { return !h.kernel.Registers[control.SeatAt(1)].Serves() })
	each(founders, (*host).powerOff)
	s.readdress(seats, false)
	s.expect("the seats' hosts are back in their groups", func() bool {
		return !slices.ContainsFunc(seats, func(h *host) bool { return h.reg.State != control.RegisterMember })
	})
	each(founders, (*host).powerOn)
	s.agree(s.hosts, 15*time.Second)
}
