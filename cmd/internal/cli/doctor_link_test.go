package cli

import (
	"strings"
	"testing"
	"time"

	"rollcall/dataplane"
)

func TestDoctorJudgesFabric(t *testing.T) {
	device := func(name, kind, header string) *dataplane.Device {
		link := dataplane.Link{Kind: kind, Header: header}
		return &dataplane.Device{Name: name, Driver: kind, Layer: link.Layer()}
	}
	ib, bond, eth := device("ib0", "ipoib", "infiniband"), device("bond0", "bond", "infiniband"), device("eth0", "device", "ether")
	const fast = 50 * time.Millisecond
	for name, c := range map[string]struct {
		devices []*dataplane.Device
		timeout time.Duration
		want    string // in the only note; empty if there must be none
	}{
		"IPoIB with the safe profile": {[]*dataplane.Device{ib}, safeTimeout, ""},
		"IPoIB with a fast profile":   {[]*dataplane.Device{ib, bond}, fast, "subnet manager failover"},
		"IPoIB and Ethernet":          {[]*dataplane.Device{ib, eth}, fast, ""},
		"an IP tunnel":                {[]*dataplane.Device{device("ipip0", "ipip", "ipip")}, fast, ""},
		"tun":                         {[]*dataplane.Device{device("tun0", "tuntap", "none")}, fast, "tun0"},
		"WireGuard":                   {[]*dataplane.Device{eth, device("wg0", "wireguard", "none")}, safeTimeout, "wg0"},
	} {
		found := judgeFabric(c.devices, c.timeout)
		if c.want == "" && len(found) != 0 || c.want != "" && (len(found) != 1 || !strings.Contains(found[0].What, c.want)) {
			t.Errorf("%s: found %+v", name, found)
		}
	}
}
