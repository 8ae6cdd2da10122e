package sim

import (
	"testing"
	"time"

	"rollcall/control/rules"
)

// This file checks that a vote in a restored record entitles its founder to no record.

// TestRestoredVoteGivesNoOutdatedRecord restores one of two head nodes from a backup that contains only its vote for the
// first instance. The node gets the first roster of a later instance, and then reaches only a former head node. That
// node's record of the first instance gives the restored node the deciding vote, which has passed on since.
func TestRestoredVoteGivesNoOutdatedRecord(t *testing.T) {
	for _, name := range []string{"cut off", "old file"} {
		for seed := range uint64(8) {
			t.Run(name, func(t *testing.T) {
				o := defaultTiming(withServiceNodes(2, 3, 1))
				o.Seed = seed
				s := newScenario(t, o)
				former, restored, successor := s.hosts[0], s.hosts[1], s.hosts[2]
				successor.isInMemory = false
				each(s.hosts, (*host).powerOn)
				s.require("a vote", s.until(time.Minute, func() bool { return len(restored.record().Votes) > 0 }))
				backup := restored.disk
				s.agree(s.hosts, RecoveryTime)
				s.Run(5 * time.Second)

				s.nameFounders(restored, successor)
				each(s.hosts, (*host).updateFile)
				s.Run(30 * time.Second)
				s.partition(former)
				s.Run(10 * time.Second)
				s.shutDownInTurn(restored)
				running := s.except(former, restored)
				powerCycle(running...)
				s.agree(running, RecoveryTime)
				s.Run(5 * time.Second)

				restored.emptyStateDir()
				restored.disk, restored.isCopy = backup, true
				powerCycle(s.except(former)...)
				s.require("a first roster", s.until(s.Now+time.Minute, func() bool {
					return restored.kernel.Registers[rules.SeatAt(1)].State != rules.RegisterVacant
				}))
				s.partition(restored)
				s.cutBetween([]*host{former}, running)
				s.Run(time.Second)
				restored.powerOff()
				s.partition(restored, former)
				if name == "old file" {
					former.oldFile = s.hosts[:2]
					powerCycle(former)
				}
				restored.powerOn()
				s.Run(time.Minute)
				s.expectOneValidSide(successor, restored)
			})
		}
	}
}
