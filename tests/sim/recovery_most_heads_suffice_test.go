package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// This file checks the guarantee for head nodes: a majority of them suffices, or of two the one with the deciding vote.

// startHeads returns a cluster at rest whose head nodes form a group of their own, next to one rack.
func startHeads(t *testing.T, count int) (s scenario, heads, rack []*host) {
	t.Helper()
	s = boot(t, defaultTiming(withServiceNodes(count, count, 3)))
	s.agree(s.hosts, RecoveryTime)
	s.Run(5 * time.Second)
	return s, s.hosts[:count:count], s.hosts[count:]
}

// shutDownInTurn shuts the hosts down gracefully, one after the other.
func (s scenario) shutDownInTurn(hosts ...*host) {
	s.t.Helper()
	for _, h := range hosts {
		h.tryLeave(true)
		s.require(h.name+" leaves", s.Until(5*time.Second, func() bool { return h.status().Role == "left" }))
		h.powerOff()
		s.Run(2 * time.Second)
	}
}

// splitByDecidingVote returns the one of two head nodes that holds the deciding vote, and then the other.
func (s scenario) splitByDecidingVote(heads []*host) (decider, other *host) {
	s.t.Helper()
	s.require("exactly one deciding vote", heads[0].holdsDecidingVote() != heads[1].holdsDecidingVote())
	if heads[0].holdsDecidingVote() {
		return heads[0], heads[1]
	}
	return heads[1], heads[0]
}

func TestTwoOfThreeHeadsRestartAfterOrderlyShutdown(t *testing.T) {
	for lost := range 3 {
		s, heads, rack := startHeads(t, 3)
		s.shutDownInTurn(slices.Concat(rack, heads)...)
		each(s.except(heads[lost]), (*host).powerOn)
		s.agree(s.except(heads[lost]), RecoveryTime)
	}
}

// TestAnyTwoHeadsContinueWhatTwoBegan restarts the cluster without the third head node, and then loses the proposer.
func TestAnyTwoHeadsContinueWhatTwoBegan(t *testing.T) {
	s, heads, _ := startHeads(t, 3)
	each(heads, (*host).powerOff)
	each(heads[:2], (*host).powerOn)
	s.agree(s.except(heads[2]), RecoveryTime)
	s.Run(20 * time.Second)
	heads[0].powerOff()
	heads[2].powerOn()
	s.agree(s.except(heads[0]), RecoveryTime)
}

// TestHeadThatMissedARestartYieldsItsSlot cuts a head node off while the others restart the cluster and reassign its
// slot. It must then restart the cluster with the new holder of that slot at the first attempt.
func TestHeadThatMissedARestartYieldsItsSlot(t *testing.T) {
	s, heads, _ := startHeads(t, 3)
	seat := func(h *host) uint16 { return h.kernel.Registers[rules.SeatAt(1)].Slot }
	s.isolate(heads[1].id, true)
	powerCycle(heads[0], heads[2])
	s.agree(s.except(heads[1]), RecoveryTime)
	s.require("two registers in one slot", seat(heads[1]) == seat(heads[2]))
	heads[0].powerOff()
	s.isolate(heads[1].id, false)
	s.agree(s.except(heads[0]), RecoveryTime)
	if got := heads[1].record().Generation; got != 3 {
		t.Errorf("the top level is in generation %d, want 3", got)
	}
}

func TestOneOfThreeHeadsNeverContinuesAlone(t *testing.T) {
	s, heads, rack := startHeads(t, 3)
	s.shutDownInTurn(heads[1:]...)
	s.Run(RecoveryTime)
	s.require("no valid view", !slices.ContainsFunc(s.hosts, (*host).hasValidView))
	if got := rack[0].status().Awaiting; !strings.Contains(got, "head nodes g0n[0-2]") {
		t.Errorf("the status %q does not name the head nodes", got)
	}
	heads[2].powerOn()
	s.agree(s.except(heads[1]), RecoveryTime)
}

// TestRootAwaitsNoWriteAfterMostHeadsHaveLeft removes two head nodes in one view, which can never become the anchor.
func TestRootAwaitsNoWriteAfterMostHeadsHaveLeft(t *testing.T) {
	s, heads, rack := startHeads(t, 3)
	root := s.root()
	others := without(heads, root)
	s.Latency = s.Interval / 4 // Both requests arrive while another view is under vote.
	rack[2].powerOff()
	seat := root.kernel.Registers[rules.SeatAt(1)]
	s.runTo("a proposal", func() bool { return seat.Accepted.Seq > seat.Committed.Seq })
	command(protocol.CommandLeave, others...)
	s.Run(5 * time.Second)
	s.require("a view with one seat", rules.Voters(1, s.ledger.head.proposal.New).Len() == 1)
	rack[2].powerOn()
	each(others, (*host).powerOff)
	others[0].powerOnAndRejoin()
	s.agree(s.except(others[1]), RecoveryTime)
}

// TestHeadThatHasLeftBeginsNoGeneration leaves one of three head nodes with a seat. Its first view could not be
// decided.
func TestHeadThatHasLeftBeginsNoGeneration(t *testing.T) {
	s, heads, _ := startHeads(t, 3)
	heads[1].leaveUntilJoin()
	s.Run(5 * time.Second)
	heads[2].powerOff()
	s.Run(2 * RecoveryTime)
	if r := heads[0].record(); r.TriedGeneration != 1 {
		t.Errorf("the last head node has tried generation %d", r.TriedGeneration)
	}
	heads[1].try(protocol.CommandJoin)
	s.agree(s.except(heads[2]), RecoveryTime)
}

func TestRollingRebootOfHeadsNeedsNoRestart(t *testing.T) {
	for _, count := range []int{2, 3, 5} {
		s, heads, rack := startHeads(t, count)
		before := incarnations(rack)
		for _, h := range slices.Concat(heads, heads) {
			s.shutDownInTurn(h)
			s.expectValidFor(5*time.Second, s.except(h))
			h.powerOn()
			s.agree(s.hosts, RecoveryTime)
			s.Run(5 * time.Second)
		}
		if s.topGeneration() != 1 || !slices.Equal(incarnations(rack), before) {
			t.Errorf("%d head nodes: the top level is in generation %d\n%s", count, s.topGeneration(), s.Describe())
		}
	}
}

func TestHeadWithDecidingVoteRestartsAlone(t *testing.T) {
	for name, repair := range map[string]func(s scenario, decider, other *host) (absent *host){
		"the other has crashed": func(_ scenario, _, other *host) *host { other.powerOff(); return other },
		"the other has left":    func(s scenario, _, other *host) *host { s.shutDownInTurn(other); return other },
		"it was given the vote": func(s scenario, decider, _ *host) *host { s.shutDownInTurn(decider); return decider },
	} {
		t.Run(name, func(t *testing.T) {
			s, heads, _ := startHeads(t, 2)
			decider, other := s.splitByDecidingVote(heads)
			running := s.except(repair(s, decider, other))
			s.agree(running, RecoveryTime)
			powerCycle(running[0])
			s.agree(running, RecoveryTime)
			powerCycle(running...)
			s.agree(running, RecoveryTime)
		})
	}
}

// TestHeadWithoutDecidingVoteWaits lets the other head node shut the cluster down and start it again behind a
// partition.
func TestHeadWithoutDecidingVoteWaits(t *testing.T) {
	s, heads, _ := startHeads(t, 2)
	decider, other := s.splitByDecidingVote(heads)
	decider.try(protocol.CommandShutdown)
	s.Run(2 * time.Second)
	s.require("a closed instance", other.record().Closed)
	s.partition(other)
	s.rejoinAll()
	s.agree(s.except(other), RecoveryTime)
	s.Run(RecoveryTime)
	if r := other.record(); r.Tried != 1 {
		t.Errorf("the head node without the deciding vote has proposed instance %d", r.Tried)
	}
}

// TestPowerSavingOutlastsRepairOfSecondHead switches a rack off and on until it needs a new range of generations.
func TestPowerSavingOutlastsRepairOfSecondHead(t *testing.T) {
	s, heads, rack := startHeads(t, 2)
	_, other := s.splitByDecidingVote(heads)
	other.powerOff()
	for range 66 {
		each(rack, (*host).powerOff)
		s.Run(3 * time.Second)
		each(rack, (*host).powerOn)
		s.agree(s.except(other), RecoveryTime)
	}
	s.require("a second range", rack[0].reg.Promised.Generation() > 64)
}

// TestLateFounderSurvivesProposer boots the third of three founders 5 s after the others. The proposer loses power
// after it has sent the first roster, and before the first view is decided.
func TestLateFounderSurvivesProposer(t *testing.T) {
	for seed := range uint64(8) {
		o := withServiceNodes(3, 3, 2)
		o.Seed = seed
		s := newScenario(t, o)
		proposer := s.ranked[0]
		proposer.powerOn()
		s.After(time.Duration(seed)*7*time.Millisecond, s.ranked[1].powerOn)
		s.After(5*time.Second, s.ranked[2].powerOn)
		s.require("a bootstrap", s.Until(time.Minute, func() bool { return proposer.record().Instance != 0 }))
		s.Run(time.Millisecond)
		proposer.powerOff()
		s.agree(s.ranked[1:3], RecoveryTime)
	}
}

// TestLosingProposerSurvivesWinner lets the first founder boot so late that its proposal crosses the first roster of
// the second one. The second one loses power as soon as one of the others has recorded the instance.
func TestLosingProposerSurvivesWinner(t *testing.T) {
	const lateness = 2 * time.Second // This is how long a proposer waits for a founder that may not vote yet.
	collisions := 0
	for seed := range uint64(128) {
		o := defaultTiming(withServiceNodes(3, 3, 2))
		o.Seed = seed
		s := newScenario(t, o)
		loser, winner, voter := s.ranked[0], s.ranked[1], s.ranked[2]
		s.After(s.upto(10*time.Millisecond), voter.powerOn)
		s.After(3*time.Second, winner.powerOn)
		s.After(3*time.Second+lateness+s.upto(8*time.Millisecond), loser.powerOn)
		s.require("a bootstrap", s.until(time.Minute, func() bool { return winner.record().Instance != 0 }))
		if votes := loser.record().Votes; len(votes) == 0 || votes[0].Proposer != loser.name {
			continue
		}
		collisions++
		s.until(s.Now+time.Second, func() bool { return loser.record().Instance != 0 || voter.record().Instance != 0 })
		winner.powerOff()
		s.agree([]*host{loser, voter}, RecoveryTime)
	}
	if collisions == 0 {
		t.Error("the two proposals never crossed")
	}
}

// TestNewHeadKeepsViewsValid restarts all daemons with a file that names another head node. As in a graceful stop, each
// group's leader first transfers its role. The new head node can redirect the rack's leader only if it leads a group.
func TestNewHeadKeepsViewsValid(t *testing.T) {
	t.Run("the new head node leads", func(t *testing.T) { restartWithNewHead(t, 2) })
	t.Run("another node leads", func(t *testing.T) { restartWithNewHead(t, 3) })
}

// restartWithNewHead makes the second host of the first group the head node, and the last one that group's leader.
func restartWithNewHead(t *testing.T, groupSize int) {
	s := startCluster(t, withServiceNodes(1, groupSize, 2))
	s.Run(5 * time.Second)
	group, rack := s.hostsIn(0), s.hostsIn(1)
	old, next, leader := group[0], group[1], s.leaderOf(0, 1)
	s.require("the old head node leads its group", s.leaderOf(0, 0) == old)
	leader.askToLeadGroup(without(rack, leader)[0])
	old.askToLeadGroup(group[groupSize-1])
	each([]*host{old, leader}, (*host).killDaemon)
	s.Run(10 * time.Millisecond)
	each(s.hosts, (*host).killDaemon)
	s.nameFounders(next)
	each(s.hosts, func(h *host) { h.oldFile = nil })
	s.Run(250 * time.Millisecond)
	each(append(without(group, old), old), (*host).startDaemon)
	s.Run(70 * time.Millisecond)
	each(rack, (*host).startDaemon)
	s.agree(s.hosts, 5*time.Second)
}

// TestListChangesOnlyAfterNewHeadHasSeat names a new head node that is off. An operator who sees the new list may
// retire the old head node, and any two of the new ones must then suffice.
func TestListChangesOnlyAfterNewHeadHasSeat(t *testing.T) {
	s, heads, rack := startHeads(t, 3)
	next := rack[0]
	next.isInMemory = false
	next.powerOff()
	s.replaceHead(heads[2], next)
	s.Run(RecoveryTime)
	powerCycle(heads[:2]...) // The first view of the restart has a seat for each head node.
	heads[2].powerOff()
	s.agree(s.except(next, heads[2]), RecoveryTime)
	heads[2].powerOn()
	s.Run(RecoveryTime)
	if r := heads[0].record(); !r.Founders.Is(namesOfHosts(heads)) {
		t.Errorf("the founders are %v, although %s has no seat", r.Founders.Names, next.name)
	}
	next.powerOn()
	s.require("the new list", s.Until(RecoveryTime, func() bool { return s.hasNewestFounders() && s.foundersHoldAllSeats() }))
	each(heads[1:], (*host).powerOff)
	powerCycle(heads[0], next)
	s.agree(s.except(heads[1:]...), RecoveryTime)
}

// TestHeadWithDecidingVoteDropsTheOther follows the manual after the other of two head nodes is lost permanently.
func TestHeadWithDecidingVoteDropsTheOther(t *testing.T) {
	s, heads, _ := startHeads(t, 2)
	survivor, lost := s.splitByDecidingVote(heads)
	lost.powerOff()
	s.agree(s.except(lost), RecoveryTime)
	survivor.try(protocol.CommandShutdown)
	s.Run(5 * time.Second)
	s.nameFounders(survivor)
	each(s.hosts, (*host).updateFile)
	s.rejoinAll() // A daemon that starts joins by itself.
	s.Run(time.Minute)
	survivor.tryCommand(protocol.HostInput{Command: protocol.CommandAbandon, Abandon: 1})
	s.agree(s.except(lost), RecoveryTime)
	s.require("the new list", s.Until(RecoveryTime, s.hasNewestFounders))
	powerCycle(survivor)
	s.agree(s.except(lost), RecoveryTime)
}

// TestDecidingVoteOutlastsNewFile drops the lost one of two head nodes only from the files. The recorded list cannot
// change without it, but the deciding vote still restarts the cluster. The other head node gains nothing by such a file.
func TestDecidingVoteOutlastsNewFile(t *testing.T) {
	for _, decides := range []bool{true, false} {
		s, heads, _ := startHeads(t, 2)
		survivor, lost := s.splitByDecidingVote(heads)
		if !decides {
			survivor, lost = lost, survivor
		}
		lost.powerOff()
		s.Run(5 * time.Second)
		s.nameFounders(survivor)
		each(s.hosts, (*host).updateFile)
		s.Run(5 * time.Second)
		powerCycle(survivor)
		if got := s.Until(RecoveryTime, func() bool { return s.agreed(s.except(lost)) }); got != decides {
			t.Errorf("with the deciding vote: %t, the cluster restarts: %t\n%s", decides, got, s.Describe())
		}
	}
}

// TestHeadsThatAreLostPermanently follows the manual after all head nodes but one are lost, including the deciding
// vote.
func TestHeadsThatAreLostPermanently(t *testing.T) {
	for _, count := range []int{2, 3} {
		t.Run(fmt.Sprint(count), func(t *testing.T) {
			s, heads, _ := startHeads(t, count)
			survivor := heads[count-1]
			lost := without(heads, survivor)
			each(lost, (*host).powerOff)
			s.Run(RecoveryTime)
			s.require("no valid view", !survivor.hasValidView())
			s.nameFounders(survivor)
			each(s.hosts, (*host).updateFile)
			s.Run(5 * time.Second)
			s.abandonInstance([]*host{survivor})
			s.agree(s.except(lost...), RecoveryTime)
			powerCycle(survivor)
			s.agree(s.except(lost...), RecoveryTime)
		})
	}
}

// TestDecidingVoteStaysWithHeadThatBeginsAnInstance lets the other head node fail at different times after it has
// answered the proposer. That head node comes first in the file.
func TestDecidingVoteStaysWithHeadThatBeginsAnInstance(t *testing.T) {
	for uptime := 100 * time.Millisecond; uptime < 2*time.Second; uptime += 400 * time.Millisecond {
		s, heads, rack := startHeads(t, 2)
		s.shutDownInTurn(rack...)
		heads[0].leaveUntilJoin()
		s.Run(5 * time.Second)
		s.shutDownInTurn(heads[1])
		s.require("the second head node has the deciding vote", heads[1].holdsDecidingVote())
		each(s.except(heads[0]), (*host).powerOn)
		s.Run(uptime)
		heads[0].powerOff()
		s.agree(s.except(heads[0]), RecoveryTime)
	}
}
