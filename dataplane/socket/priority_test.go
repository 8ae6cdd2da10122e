package socket

import (
	"errors"
	"fmt"
	"testing"

	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
)

// TestFramesCarryPriority plays an election and some heartbeats over interfaces that drop every request and reply
// without the socket priority.
func TestFramesCarryPriority(t *testing.T) {
	planetest.NeedBPF(t)
	for _, c := range []struct{ name, transport, address string }{
		{"udp4", plane.TransportUDP, "10.77.0.%d/24"},
		{"udp6", plane.TransportUDP, "fd77::%d/64"},
		{"ether", plane.TransportEther, "10.77.0.%d/24"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, hosts := planetest.NewSegment(t, 2)
			planetest.Agree(t, planetest.NewGroup(t, len(hosts), func(i int) plane.Plane {
				opt := planetest.Options("")
				opt.Rails[0].Interface, opt.Transport = "eth0", c.transport
				opt.DSCP = 0 // the priority must not depend on it
				local := &planetest.Local{Host: hosts[i], T: t}
				hosts[i].Do(t, func() (err error) {
					err = errors.Join(planetest.AddAddress("eth0", fmt.Sprintf(c.address, i+1)), planetest.DropFramesWithoutPriority("eth0"))
					if err == nil {
						local.Plane, err = Open(opt)
					}
					return err
				})
				return local
			}))
		})
	}
}
