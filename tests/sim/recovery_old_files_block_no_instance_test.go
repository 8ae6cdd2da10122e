package sim

import (
	"testing"
	"time"
)

// TestNewFounderWithAnOldFileBlocksNoInstance cuts the power while a new list of founders is being distributed. The
// proposed first view names a node that does not know yet that it is a founder. That node must keep its incarnation
// while the founders write their votes, because the proposer otherwise withdraws every proposal (G8).
func TestNewFounderWithAnOldFileBlocksNoInstance(t *testing.T) {
	withEachLayout(t, func(s scenario, n []*host) {
		s.nameFounders(n[0], n[1], n[3])
		each(n[:3], (*host).updateFile)
		s.Run(5 * time.Second)
		s.Disk = 6 * time.Second
		powerCycle(n...)
		s.expectInstanceWithin(RecoveryTime+12*s.Disk, 2)
	})
}
