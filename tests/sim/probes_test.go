package sim

import (
	"testing"
	"time"
)

// The daemon withholds the witnesses' answers if a probe did not leave, so to the protocol no probe is answered at all.
func TestUnsentProbesAreNoEvidence(t *testing.T) {
	o := multiGroup(4, 4)
	o.Kernel = true
	o.setTiming(10*time.Millisecond, time.Millisecond/2)
	w := startCluster(t, o)
	root := w.leaderOf(1, 0)
	root.cannotProbe = true

	leader := w.leaderOf(0, (root.group+1)%3)
	clear(w.ledger.epochs.liveRemoved)
	leader.powerOff()
	w.MessageLoss = 1 // The new leader's messages arrive late.
	w.Run(4 * time.Second)
	w.MessageLoss = 0
	w.agree(w.except(leader), 20*time.Second)
	w.expectNoLiveRemoved("")

	// A dead group must still be removed, although that takes longer.
	dead := append(w.hostsIn((root.group+2)%3), leader)
	each(dead[:len(dead)-1], (*host).powerOff)
	w.agree(w.except(dead...), 20*time.Second)
}
