package doctor

import (
	"strings"
	"testing"
	"time"

	"rollcall/dataplane/kernel"
	"rollcall/dataplane/plane"
)

func TestDoctorJudgesFabric(t *testing.T) {
	device := func(name, kind, header string) *kernel.Device {
		link := plane.Link{Kind: kind, Header: header}
		return &kernel.Device{Name: name, Driver: kind, Layer: link.Layer()}
	}
	ib, bond, eth := device("ib0", "ipoib", "infiniband"), device("bond0", "bond", "infiniband"), device("eth0", "device", "ether")
	const fast = 50 * time.Millisecond
	for name, c := range map[string]struct {
		devices []*kernel.Device
		timeout time.Duration
		want    string // in the only note; empty if there must be none
	}{
		"IPoIB with the safe profile": {[]*kernel.Device{ib}, safeTimeout, ""},
		"IPoIB with a fast profile":   {[]*kernel.Device{ib, bond}, fast, "subnet manager failover"},
		"IPoIB and Ethernet":          {[]*kernel.Device{ib, eth}, fast, ""},
		"an IP tunnel":                {[]*kernel.Device{device("ipip0", "ipip", "ipip")}, fast, ""},
		"tun":                         {[]*kernel.Device{device("tun0", "tuntap", "none")}, fast, "tun0"},
		"WireGuard":                   {[]*kernel.Device{eth, device("wg0", "wireguard", "none")}, safeTimeout, "wg0"},
	} {
		found := judgeFabric(c.devices, c.timeout)
		if c.want == "" && len(found) != 0 || c.want != "" && (len(found) != 1 || !strings.Contains(found[0].What, c.want)) {
			t.Errorf("%s: found %+v", name, found)
		}
	}
}
