package sim

import (
	"fmt"
	"testing"
	"time"

	"rollcall/control/protocol"
)

// This file checks that a majority of the founders waits for found_wait before it starts a cluster. That wait is the
// only protection if the founders have no record of a cluster that still runs.

// TestFounderThatJustBootedCompletesNoMajority keeps a cluster running behind a partition, while its founders are
// reinstalled or shut down by mistake. The second founder fails after it has waited. No other cluster may start before
// the third founder has waited too, because the partition may end meanwhile.
func TestFounderThatJustBootedCompletesNoMajority(t *testing.T) {
	for _, history := range []string{"reinstalled", "forced shutdown"} {
		for _, disk := range []time.Duration{0, 2 * time.Second} {
			t.Run(fmt.Sprint(history, " ", disk), func(t *testing.T) {
				s := startCluster(t, withThreeFounders(9))
				n := s.hosts
				s.cutOff(n[:3]...)
				if history == "forced shutdown" {
					s.Run(5 * time.Second)
					n[0].mustAccept(protocol.HostInput{Command: protocol.CommandShutdown, Force: true})
					s.Run(5 * time.Second)
				}
				if each(n[:3], (*host).powerOff); history == "reinstalled" {
					each(n[:3], (*host).emptyStateDir)
				}
				n[0].slowDisk = disk
				each(n[:2], (*host).powerOn)
				s.Run(s.FoundWait - time.Second/2)
				n[2].powerOn()
				s.Run(time.Second)
				n[1].powerOff()
				s.require("no second cluster", !s.Until(s.FoundWait-1500*time.Millisecond, n[0].hasValidView))
				// A stored vote would let the other founders skip their wait, and keep this one out of the first cluster.
				s.require("no vote of the third founder", len(n[2].record().Votes) == 0)
				s.require("the first cluster to run", n[5].hasValidView())
			})
		}
	}
}
