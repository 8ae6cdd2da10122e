package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// This file checks that the votes and promises of a failed restart do not keep a cluster from recovering (G8).

// startWithFailedRestart lets a restart fail after the register of n03 has promised it, and leaves the two founders
// that tried it off. The other registers are a quorum of generation 1.
func startWithFailedRestart(t *testing.T) (scenario, []*host) {
	s, n := startSeven(t)
	s.partition(n[2], n[5], n[6])
	powerCycle(n[:2]...)
	s.until(s.Now+time.Minute, func() bool {
		n[4].dropReceived(protocol.MessagePropose)
		return n[3].reg.Promised.Generation() == 2
	})
	each(n[:2], (*host).powerOff)
	s.until(s.Now+20*time.Millisecond, func() bool { n[4].daemon.inbox = nil; return false })
	return s, n
}

func TestQuorumElectsBesideWithdrawnPromise(t *testing.T) {
	s, n := startWithFailedRestart(t)
	s.partition()
	if !s.Until(5*time.Second, n[5].hasValidView) {
		t.Errorf("no leader after 5 s:\n%s", s.Describe())
	}
}

// TestWithdrawnPromiseDeposesNoLeader lets the node that has promised return when the other nodes have a leader again.
// Its daemon is stopped, so it keeps its register.
func TestWithdrawnPromiseDeposesNoLeader(t *testing.T) {
	s, n := startWithFailedRestart(t)
	n[3].killDaemon()
	s.partition(n[3])
	s.until(s.Now+time.Minute, n[5].hasValidView)
	ballot := n[5].reg.Promised
	s.partition()
	if s.Run(10 * time.Second); n[5].reg.Promised != ballot {
		t.Errorf("the ballot has changed from %v to %v", ballot, n[5].reg.Promised)
	}
}

// TestSeatGivesUpPromiseOfFailedRestart is startWithFailedRestart with several groups. A seat that is no founder has
// promised generation 2, which never begins. It cannot vote in generation 1, so it must not keep its seat there.
func TestSeatGivesUpPromiseOfFailedRestart(t *testing.T) {
	for run := range 8 {
		restartsDaemon, seed := run%2 == 1, uint64(1+run/2)
		t.Run(fmt.Sprint("restartsDaemon=", restartsDaemon, ",seed=", seed), func(t *testing.T) {
			o := multiGroup(3, 5)
			o.Seed, o.Kernel, o.FoundWait = seed, true, 10*time.Second
			s := startCluster(t, o)
			seat := func(h *host) *rules.Register { return h.kernel.Registers[rules.SeatAt(1)] }
			var founders, others []*host
			for _, h := range s.hosts {
				if h.rank < 3 {
					founders = append(founders, h)
				} else if seat(h).State == rules.RegisterMember {
					others = append(others, h)
				}
			}
			promiser, deaf := others[0], others[1]
			s.partition(founders[2], others[2], others[3])
			powerCycle(founders[:2]...)
			s.until(s.Now+time.Minute, func() bool { return dropProposalsTo(deaf) || seat(promiser).Promised.Generation() == 2 })
			s.require("a promise", seat(promiser).Promised.Generation() == 2)
			each(founders[:2], (*host).powerOff)
			s.until(s.Now+20*time.Millisecond, func() bool { return dropProposalsTo(deaf) })
			if restartsDaemon {
				restartDaemons(promiser)
				s.Run(5 * time.Second)
			}
			s.partition()
			s.Run(time.Minute)
			each(founders[:2], (*host).powerOn)
			s.agree(s.hosts, time.Minute)
			s.Run(2 * time.Minute)
			if r, top := seat(promiser), seat(founders[2]); r.Serves() && r.Promised.Generation() > top.Promised.Generation() {
				t.Errorf("%s still promises %v while the cluster runs under %v; its seat is in the view: %v",
					promiser.name, r.Promised, top.Promised, top.Committed.Members.Has(r.Slot))
			}
		})
	}
}

// TestVoterNamesTheProposerThatItWaitsFor reads the status of a node whose long found_wait keeps its vote from expiring.
func TestVoterNamesTheProposerThatItWaitsFor(t *testing.T) {
	s := startGroupWith(t, realisticGroup(9))
	n := s.hosts
	s.partition(n[6:]...)
	powerCycle(n[0])
	s.FoundWait = 2 * time.Minute
	powerCycle(n[3])
	s.loseProposer(2, n[3])
	s.partition()
	s.Run(time.Minute)
	if got := n[3].status().Awaiting; !strings.Contains(got, "n00 to withdraw its restart") {
		t.Errorf("the voter awaits %q", got)
	}
	restartDaemons(n[3])
	s.agree(n[1:], time.Minute)
}

// TestVoterThatPromisedRejoins lets generation 1 continue after a failed restart, whose proposer stays off.
func TestVoterThatPromisedRejoins(t *testing.T) {
	s, n := startWithFailedRestart(t)
	s.partition()
	s.agree(n[2:], RecoveryTime)
}

// TestFoundersWithGroupsOutlastDeadProposer cuts two of five groups off, and power-cycles the others. Their proposer
// dies when one vote for instance 2 is on disk. The network is then repaired, so four founders run and are connected.
func TestFoundersWithGroupsOutlastDeadProposer(t *testing.T) {
	for seed := range uint64(4) {
		o := multiGroup(5, 3)
		o.Seed, o.Kernel, o.Founders, o.Contacts, o.FoundWait = seed, true, 5, 5, 10*time.Second
		s := startCluster(t, o)
		n, cut := s.ranked, append(s.hostsIn(3), s.hostsIn(4)...)
		s.partition(cut...)
		powerCycle(s.except(cut...)...)
		s.until(s.Now+time.Minute, func() bool { return len(n[1].record().Votes) > 0 })
		if v := n[1].record().Votes; len(v) != 1 || v[0].Instance != 2 || v[0].Proposer != n[0].name {
			t.Fatalf("the scenario needs a vote for instance 2 of the first founder: %+v", v)
		}
		n[0].powerOff()
		s.partition()
		s.agree(n[1:], 30*time.Second)
	}
}

// TestVotersRejoinAfterOvertakenRestart repairs the network while a founder writes its proposal for a restart. The old
// generation elects a leader first, so the founder remains its member. All hosts are then up and connected.
func TestVotersRejoinAfterOvertakenRestart(t *testing.T) {
	for seed := range uint64(2) {
		o := defaults(seed)
		o.Kernel, o.FoundWait = true, 10*time.Second
		o.setTiming(100*time.Millisecond, 5*time.Millisecond)
		o.Disk = 500 * time.Millisecond
		s := startGroupWith(t, o)
		s.Run(5 * time.Second)
		n := s.hosts
		s.partition(n[2], n[4])
		for _, h := range []*host{n[1], n[3]} {
			powerCycle(h)
		}
		n[0].starve(time.Second)
		s.until(s.Now+time.Minute, func() bool { r := n[0].daemon.writing; return r != nil && len(r.Votes) > 0 })
		s.partition()
		if !s.Until(time.Minute, func() bool { return s.agreed(n) }) {
			t.Errorf("seed %d: no agreement after a minute; n00 has the votes %+v\n%s", seed, n[0].record().Votes, s.Describe())
		}
	}
}

// TestFounderThatLeftVotesAgainAfterWithdrawal restarts the proposer's daemon before the vote of a founder that
// has left arrives. The proposer withdraws, and needs that founder's vote for its next proposal.
func TestFounderThatLeftVotesAgainAfterWithdrawal(t *testing.T) {
	s := startWithLeftFounders(t, 1)
	n := s.hosts
	each(n[2:], (*host).powerOff)
	each(n[3:], (*host).powerOn)
	if !s.Until(time.Minute, func() bool { return len(n[1].record().Votes) > 0 }) {
		t.Fatalf("the founder that has left does not vote:\n%s", s.Describe())
	}
	n[0].killDaemon()
	s.Run(time.Second)
	n[0].startDaemon()
	s.agree(s.except(n[1], n[2]), 2*time.Minute)
}

// TestUnsentVoteBlocksNoRoster cuts two founders off while the other seats begin a change of the roster. One of those
// seats reboots on the founders' side, and the partition heals while a founder writes its vote for a restart. That
// founder's register hears the root again, so the vote is never sent.
func TestUnsentVoteBlocksNoRoster(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			o := layout(2, 2, 1)
			o.Seed, o.Kernel, o.Virtual, o.Disk, o.FoundWait = seed, true, true, 400*time.Millisecond, 10*time.Second
			playUnsentVote(startCluster(t, o))
		})
	}
}

// playUnsentVote plays the scenario of the previous test.
func playUnsentVote(s scenario) {
	s.Run(3 * time.Second)
	founders := s.ranked[:3]
	rebooted := without(s.voters(), founders...)[0]
	s.partition(founders[0], founders[1])
	s.vmChecker.Create(founders[2].machines, "vc", 1, "")
	s.Run(4 * time.Second)
	rebooted.powerOff()
	s.partition(founders[0], founders[1], rebooted)
	rebooted.powerOn()
	if !s.within(20*time.Second, func() bool { w := founders[1].daemon.writing; return w != nil && len(w.Votes) > 0 }) {
		s.t.Fatal("the scenario needs a vote of the second founder")
	}
	s.partition()
	s.agree(s.hosts, 2*time.Minute)
}

// TestWithdrawalThatAVoterMissedBlocksNothing lets n00 withdraw a proposal and fail, while n04 is off and keeps its vote.
// The next proposers know of the withdrawal, but they need n04, which refuses all evidence without that vote.
func TestWithdrawalThatAVoterMissedBlocksNothing(t *testing.T) {
	o := groupWithDisks(5)
	o.Founders, o.Contacts = 5, 5
	s := startGroupWith(t, o)
	n := s.hosts
	hasVote := func(h *host) bool { return len(h.record().Votes) > 0 }
	powerCycle(n...)
	s.runTo("the votes", func() bool {
		n[0].dropReceived(protocol.MessageVote)
		return hasVote(n[1]) && hasVote(n[2]) && hasVote(n[4])
	})
	each(n[3:], (*host).powerOff)
	restartDaemons(n[0])
	s.runTo("the news of the withdrawal", func() bool { return !hasVote(n[1]) && !hasVote(n[2]) })
	n[0].powerOff()
	n[4].powerOn()
	s.agree(s.except(n[0], n[3]), RecoveryTime)
}
