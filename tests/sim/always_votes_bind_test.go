package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// This file checks that a vote for a restart binds its node (G3), and that votes and promises survive a restart of the
// daemon (G9).

// TestDaemonsRestarted checks that the kernels keep answering while daemons restart, and that the new daemons adopt the
// registers.
func TestDaemonsRestarted(t *testing.T) {
	s := startGroup(t, 5, 3)
	removals := s.removals()
	before := incarnations(s.hosts)
	for _, pause := range []time.Duration{0, 20 * s.Interval} {
		// All daemons die simultaneously. The second time, they stay down for a while.
		each(s.hosts, (*host).killDaemon)
		s.Run(pause)
		each(s.hosts, (*host).startDaemon)
		s.expectAgreement("all agree again", s.hosts)
	}
	for _, h := range s.hosts {
		restartDaemons(h)
		s.Run(3 * s.Interval)
	}
	s.expectAgreement("all agree again", s.hosts)
	if after := incarnations(s.hosts); !slices.Equal(after, before) {
		t.Errorf("got incarnations %x, want %x", after, before)
	}
	if len(removals()) != 0 {
		t.Errorf("removals %+v", removals())
	}
}

func TestDaemonsOfGroupsRestarted(t *testing.T) {
	s := startCluster(t, multiGroup(3, 3))
	epoch := s.hosts[0].daemon.view.Epoch()
	restartDaemons(s.hosts...)
	s.agree(s.hosts, 20*time.Second)
	t.Logf("epoch %d, then %d", epoch, s.hosts[0].daemon.view.Epoch())
}

// TestFounderKeepsItsVoteAcrossDaemonRestart restarts the daemon of a founder that has voted for generation 2. If the
// founder lost its vote, it could start generation 3 beside generation 2.
func TestFounderKeepsItsVoteAcrossDaemonRestart(t *testing.T) {
	s := startGroupWith(t, groupWithDisks(5))
	n := s.hosts

	s.partition(n[2], n[4])
	rebooted := []*host{n[0], n[3]}
	powerCycle(rebooted...)
	s.until(s.Now+time.Minute, func() bool {
		return slices.ContainsFunc(n[0].daemon.inbox, func(m *protocol.Message) bool {
			return m.Kind == protocol.MessageVote && m.From.Name == n[1].name
		})
	})
	s.partition(rebooted...)
	restartDaemons(n[1])
	s.Run(100 * time.Millisecond)
	s.Run(time.Minute)
	s.expectOneValidSide(n[0], n[1])
}

// startTwoRestarts lets n00 begin generation 2 with the votes of n01 and n03, and cuts it off before its roster leaves.
// It returns when n01 has the vote of n03 for generation 3.
func startTwoRestarts(t *testing.T, reboot ...int) (scenario, []*host) {
	s := startGroupWith(t, groupWithDisks(5))
	n := s.hosts
	s.partition(n[2], n[4])
	for _, i := range reboot {
		powerCycle(n[i])
	}
	s.until(s.Now+time.Minute, hasVotes(n[0], 2, n[1], n[3]))
	s.partition(n[0])
	n[1].killDaemon() // It would otherwise leave n00 its turn, by the end of which n00 has given generation 2 up.
	n[1].startDaemon()
	s.until(s.Now+time.Minute, hasVotes(n[1], 3, n[3]))
	return s, n
}

// TestVoteBindsAfterItsGenerationHasBegun loses the rosters of generation 3 to n03, which learns from an answer to its
// query that generation 3 has begun. It must still not join generation 2.
func TestVoteBindsAfterItsGenerationHasBegun(t *testing.T) {
	s, n := startTwoRestarts(t, 0, 3)
	learned := false
	s.until(s.Now+time.Second, func() bool {
		n[3].dropReceived(protocol.MessageRoster)
		learned = learned || slices.ContainsFunc(n[3].daemon.inbox, func(m *protocol.Message) bool {
			return m.State != nil && m.State.Record.Generation == 3
		})
		return learned && len(n[3].daemon.inbox) == 0
	})
	s.require("n03 to hear of generation 3", learned)
	s.partition(n[0], n[3])
	s.until(s.Now+3*time.Millisecond, func() bool {
		n[3].daemon.inbox = slices.DeleteFunc(n[3].daemon.inbox, func(m *protocol.Message) bool {
			return m.Kind == protocol.MessageRoster && m.Version == 3
		})
		return false
	})
	s.Run(time.Minute)
	s.expectOneValidSide(n[0], n[1])
}

// TestVoteBindsAJoiningRegister delays the roster of generation 3 to n03 until the partition has changed, so n03 takes
// its slot but hears no heartbeat. Generation 2 gives it the same slot.
func TestVoteBindsAJoiningRegister(t *testing.T) {
	s, n := startTwoRestarts(t, 0, 2, 3)
	var delayed []*protocol.Message
	s.until(s.Now+time.Second, func() bool {
		delayed, n[3].daemon.inbox = append(delayed, n[3].daemon.inbox...), nil
		return slices.ContainsFunc(delayed, func(m *protocol.Message) bool { return m.Kind == protocol.MessageRoster })
	})
	s.partition(n[0], n[3])
	s.Run(5 * time.Millisecond)
	n[3].inject(delayed...)
	s.Run(time.Minute)
	s.expectOneValidSide(n[0], n[1])
}

// TestVoteWithoutRegisterSurvivesDaemonRestart restarts the daemon of a node that is no founder, has no register and
// has voted for generation 3. If the node then joined generation 2, that generation would have a quorum again.
func TestVoteWithoutRegisterSurvivesDaemonRestart(t *testing.T) {
	s, n := startTwoRestarts(t, 0, 3)
	s.partition(n[0], n[3])
	restartDaemons(n[3])
	s.until(s.Now+time.Second, func() bool { return n[3].reg.State != rules.RegisterVacant })
	s.Run(5 * time.Second)
	s.expectOneValidSide(n[0], n[1])
}

// TestDelayedStateWithdrawsNoLaterVote lets n00 propose instance 2, withdraw it, and restart instance 1 instead. One
// answer of n00 from between the two proposals reaches n01 after n01 has voted for the restart.
func TestDelayedStateWithdrawsNoLaterVote(t *testing.T) {
	s := startGroupWith(t, groupWithDisks(5))
	n := s.hosts
	s.partition(n[3], n[4])
	powerCycle(n[:3]...)
	s.until(s.Now+time.Minute, func() bool { return len(n[0].record().Votes) > 0 })
	if v := n[0].record().Votes; len(v) != 1 || v[0].Instance != 2 {
		t.Fatalf("the scenario needs a proposal of instance 2: %+v", v)
	}
	s.partition(n[2], n[4])
	var answer *protocol.Message
	voted := hasVotes(n[0], 2, n[1], n[3])
	s.until(s.Now+time.Minute, func() bool {
		n[1].daemon.inbox = slices.DeleteFunc(n[1].daemon.inbox, func(m *protocol.Message) bool {
			if m.Kind == protocol.MessageState && m.From.Name == n[0].name && len(m.State.Record.Votes) == 0 {
				answer = m
			}
			return m.Kind == protocol.MessagePropose && m.Instance == 2
		})
		return voted()
	})
	s.require("an answer and a restart", answer != nil && voted())
	s.partition(n[0], n[3])
	n[1].inject(answer)
	s.Run(time.Minute)
	s.expectOneValidSide(n[0], n[1])
}

// TestRebootedVoterRevivesNoOvertakenRestart cuts n00 off while its proposal of generation 2 lacks only the vote of
// n03, which is no founder. The other hosts begin generation 3 with that node's vote. It then reboots on the side of
// n00, and has forgotten its vote.
func TestRebootedVoterRevivesNoOvertakenRestart(t *testing.T) {
	t.Run("all checkers", func(t *testing.T) { playOvertakenRestart(t, "") })
	t.Run("V1", func(t *testing.T) { playOvertakenRestart(t, "V1") })
}

// playOvertakenRestart plays the scenario of the previous test. If only is not empty, it names the guarantee to check.
func playOvertakenRestart(t *testing.T, only string) {
	o := defaults(1)
	o.Hosts, o.Kernel, o.Disk, o.Virtual, o.Only = 5, true, time.Millisecond, true, only
	s := startGroupWith(t, o)
	n := s.hosts
	s.vmChecker.Create(n[4].machines, "vc", 5, "")
	s.Run(3 * time.Second)
	s.partition(n[2], n[4])
	powerCycle(n[3])
	voted := hasVotes(n[0], 2, n[1])
	s.until(s.Now+time.Minute, func() bool { return dropProposalsTo(n[3]) || voted() })
	s.require("the vote of n01", voted())
	s.partition(n[0])
	s.until(s.Now+10*time.Millisecond, func() bool { return dropProposalsTo(n[3]) })
	s.agree(n[1:], time.Minute)
	s.Run(5 * time.Second)
	if g := n[1].reg.Promised.Generation(); g != 3 {
		t.Fatalf("the scenario needs generation 3, not %d", g)
	}
	n[3].powerOff()
	s.partition(n[0], n[3])
	n[3].powerOn()
	s.Run(time.Minute)
	s.expectOneValidSide(n[0], n[1])
}

// TestCancelVoteKeepsTheAnchor lets the third founder return with an outdated record, behind a partition that also cuts
// off the founder whose vote has just been canceled.
func TestCancelVoteKeepsTheAnchor(t *testing.T) {
	s, n := startWithBoundFounder(t)
	s.partition(n[1], n[2])
	n[1].command(protocol.CommandRecover, 0)
	s.Run(time.Second)
	if votes := n[1].record().Votes; len(votes) > 0 {
		t.Fatalf("the founder still has the votes %+v", votes)
	}
	n[2].powerOn()
	s.Run(time.Minute)
	s.expectOneValidSide(n[1], n[3])
	s.partition()
	s.agree(n[1:], time.Minute)
}

// TestEndedLeaderCancelsNoVote shuts the cluster down just after a founder has heard of its leader. The founder then
// votes for the next instance, and must keep that vote against `rollcall recover`.
func TestEndedLeaderCancelsNoVote(t *testing.T) {
	s := startSlowGroup(t, 5, 3)
	proposer, voter := s.hosts[0], s.hosts[1]
	voter.powerOff()
	s.agree(s.except(voter), time.Minute)
	voter.powerOn()
	s.agree(s.hosts, time.Minute)
	command(protocol.CommandShutdown, s.root())
	s.Run(time.Second)
	s.rejoinAll()
	hasVoted := func() bool { return len(voter.record().Votes) > 0 }
	s.until(s.Now+20*time.Second, hasVoted)
	s.partition(proposer)
	s.Run(100 * time.Millisecond)
	s.require("the founder has voted", hasVoted())
	voter.stepCommand(protocol.CommandRecover)
	if s.Run(200 * time.Millisecond); !hasVoted() {
		t.Error("the founder cancelled its vote, although no instance is running")
	}
}
