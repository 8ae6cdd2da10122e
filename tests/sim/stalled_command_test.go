package sim

import (
	"testing"
	"time"
)

// TestStalledCommandBlocksNoJoin submits a command to a new root while the daemons of two founders are stopped, so the
// command cannot be confirmed. A host that boots must still join, as it does if no command was submitted.
func TestStalledCommandBlocksNoJoin(t *testing.T) {
	for name, cluster := range map[string]string{"command changes nothing": "vc", "command changes the table": "other"} {
		t.Run(name, func(t *testing.T) {
			o := defaults(1)
			o.Hosts, o.Kernel, o.Disk, o.Virtual = 7, true, time.Millisecond, true
			s := startGroupWith(t, o)
			n := s.hosts
			s.vmChecker.Create(n[4].machines, "vc", 1, "n03,n04")
			s.Run(3 * time.Second)
			each([]*host{n[0], n[6]}, (*host).powerOff)
			s.agree(n[1:6], time.Minute)
			n[0].powerOn()
			s.agree(n[:6], time.Minute)
			s.stopTwoFounders()
			s.vmChecker.Create(n[4].machines, cluster, 1, "n03,n04")
			s.Run(11 * time.Second)
			n[6].powerOn()
			if !s.within(3*time.Second, n[6].hasValidView) {
				t.Error("n06 has not joined")
			}
		})
	}
}
