package sim

import (
	"testing"
	"time"
)

// TestStalledCommandsBlockNoJoin keeps submitting commands while the daemons of two founders are stopped, so that none
// can be confirmed. A host that boots must still join.
func TestStalledCommandsBlockNoJoin(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Kernel, o.Disk, o.Virtual, o.Interval = 7, true, time.Millisecond, true, 100*time.Millisecond
	s := startGroupWith(t, o)
	n := s.hosts
	n[6].powerOff()
	s.agree(n[:6], time.Minute)
	s.stopTwoFounders()
	for i := range 40 {
		s.vmChecker.Create(n[4].machines, "vc", 1, "n03,n04")
		if s.Run(317 * time.Millisecond); i == 1 {
			n[6].powerOn()
		}
	}
	if !n[6].hasValidView() {
		t.Error("n06 has not joined")
	}
}
