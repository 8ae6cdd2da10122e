package sim

import (
	"testing"
	"time"
)

// The daemon withholds the witnesses' answers if a probe did not leave, so to the protocol no probe is answered at all.
func TestUnsentProbesAreNoEvidence(t *testing.T) {
	o := several(4, 4)
	o.Kernel = true
	o.timed(10*time.Millisecond, time.Millisecond/2)
	w := cluster(t, o)
	root := w.leaderOf(1, 0)
	root.cannotProbe = true

	leader := w.leaderOf(0, (root.group+1)%3)
	clear(w.ledger.epochs.leftOut)
	leader.powerOff()
	w.MessageLoss = 1 // the next leader is late
	w.Run(4 * time.Second)
	w.MessageLoss = 0
	w.agree(w.but(leader), 20*time.Second)
	w.noneLeftOut("")

	dead := append(w.in((root.group+2)%3), leader) // a dead group is still removed, only later
	each(dead[:len(dead)-1], (*host).powerOff)
	w.agree(w.but(dead...), 20*time.Second)
}
