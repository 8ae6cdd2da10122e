package socket

import (
	"testing"

	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

// TestFramesCarryPriority plays an election and some heartbeats over interfaces that drop every request and reply
// without the socket priority.
func TestFramesCarryPriority(t *testing.T) {
	for _, travel := range []string{"udp4", "udp6", plane.TransportEther} {
		t.Run(travel, func(t *testing.T) {
			w := planetest.NewWire(t)
			planetest.Agree(t, planetest.NewGroup(t, 2, func(end int) plane.Plane {
				w.Enter(t, end)
				planetest.DropFramesWithoutPriority(t)
				opt := planetest.Options("")
				switch opt.DSCP = 0; travel { // the priority must not depend on the DSCP
				case "udp6":
					opt.Rails[0].Address = w.Six(end)
				case plane.TransportEther:
					opt.Transport = plane.TransportEther
				}
				s, err := Open(opt)
				must.Do(t, err)
				return s
			}))
		})
	}
}
