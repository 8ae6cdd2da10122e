package sim

import (
	"fmt"
	"testing"
	"time"

	"rollcall/control"
)

// TestStallDuringVoteLosesNoEpoch stalls the network before the votes for an epoch reach the root.
// The daemons of one group are stopped and its leader fails, so the next root cannot collect a report from every group.
// The first root is no contact, so the next one does not ask it for the epoch.
func TestStallDuringVoteLosesNoEpoch(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			o := multiGroup(9, 3)
			o.Kernel, o.Seed = true, seed
			s := startCluster(t, o)
			root := without(s.voters(), s.ranked[:3]...)[0]
			s.root().transferRootTo(root)
			s.Run(time.Second)
			s.expect("the transfer ends", func() bool { return s.root() == root })
			silent, victim := s.hostsIn(8), without(s.hostsIn(7), s.leaderOf(0, 7))[1]
			leader := s.leaderOf(0, 8)
			each(silent, (*host).killDaemon)
			victim.powerOff()
			for r, end := root.kernel.Registers[control.SeatAt(1)], s.Now+time.Second; r.Accepted.Seq == r.Committed.Seq; {
				if s.Run(5 * time.Microsecond); s.Now > end {
					t.Fatal("invalid test setup: the root proposes no epoch")
				}
			}
			s.stall(root, Stall{Scope: ScopeLink, Direction: Inbound, Length: time.Second})
			s.Run(5 * time.Millisecond)
			leader.powerOff()
			length := 2*time.Second + time.Duration(seed)*170*time.Millisecond
			s.stallLinks(length, s.hosts...)
			s.Run(length + 4*time.Second)
			for _, h := range without(s.except(silent...), victim) {
				if !h.hasValidView() {
					t.Fatalf("%s has no valid view 4 s after the stall", h.name)
				}
			}
		})
	}
}
