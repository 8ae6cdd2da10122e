package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/control"
)

// hasVotes returns a condition that holds once the voters' votes for a generation have reached the proposer.
func hasVotes(proposer *host, generation uint64, voters ...*host) func() bool {
	return func() bool {
		for _, m := range proposer.daemon.inbox {
			voters = slices.DeleteFunc(voters, func(h *host) bool {
				return m.Kind == control.MessageVote && m.Version == generation && m.From.Name == h.name
			})
		}
		return len(voters) == 0
	}
}

// startTwoRestarts lets n00 begin generation 2 with the votes of n01 and n03, and cuts it off before its roster leaves.
// It returns when n01 has the vote of n03 for generation 3.
func startTwoRestarts(t *testing.T, reboot ...int) (scenario, []*host) {
	o := defaults(1)
	o.Hosts, o.Kernel, o.Disk = 5, true, time.Millisecond
	s := startGroupWith(t, o)
	n := s.hosts
	s.partition(n[2], n[4])
	for _, i := range reboot {
		n[i].powerOff()
		n[i].powerOn()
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
		n[3].daemon.inbox = slices.DeleteFunc(n[3].daemon.inbox, func(m *control.Message) bool { return m.Kind == control.MessageRoster })
		learned = learned || slices.ContainsFunc(n[3].daemon.inbox, func(m *control.Message) bool {
			return m.State != nil && m.State.Record.Generation == 3
		})
		return learned && len(n[3].daemon.inbox) == 0
	})
	if !learned {
		t.Fatal("the scenario needs n03 to hear of generation 3")
	}
	s.partition(n[0], n[3])
	s.until(s.Now+3*time.Millisecond, func() bool {
		n[3].daemon.inbox = slices.DeleteFunc(n[3].daemon.inbox, func(m *control.Message) bool {
			return m.Kind == control.MessageRoster && m.Version == 3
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
	var delayed []*control.Message
	s.until(s.Now+time.Second, func() bool {
		delayed, n[3].daemon.inbox = append(delayed, n[3].daemon.inbox...), nil
		return slices.ContainsFunc(delayed, func(m *control.Message) bool { return m.Kind == control.MessageRoster })
	})
	s.partition(n[0], n[3])
	s.Run(5 * time.Millisecond)
	n[3].daemon.inbox = append(n[3].daemon.inbox, delayed...)
	n[3].scheduleStep()
	s.Run(time.Minute)
	s.expectOneValidSide(n[0], n[1])
}

// TestVoteWithoutRegisterSurvivesDaemonRestart restarts the daemon of a node that is no founder, has no register and
// has voted for generation 3. If the node then joined generation 2, that generation would have a quorum again.
func TestVoteWithoutRegisterSurvivesDaemonRestart(t *testing.T) {
	s, n := startTwoRestarts(t, 0, 3)
	s.partition(n[0], n[3])
	n[3].killDaemon()
	n[3].startDaemon()
	s.until(s.Now+time.Second, func() bool { return n[3].reg.State != control.RegisterVacant })
	s.Run(5 * time.Second)
	s.expectOneValidSide(n[0], n[1])
}

func (s scenario) expectOneValidSide(a, b *host) {
	s.t.Helper()
	if a.hasValidView() && b.hasValidView() {
		s.t.Errorf("both sides have a valid view:\n%s", s.Describe())
	}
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
		each(s.except(cut...), (*host).powerOff)
		each(s.except(cut...), (*host).powerOn)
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
			h.powerOff()
			h.powerOn()
		}
		n[0].starve(time.Second)
		s.until(s.Now+time.Minute, func() bool { r := n[0].daemon.writing; return r != nil && len(r.Votes) > 0 })
		s.partition()
		if !s.Until(time.Minute, func() bool { return s.agreed(n) }) {
			t.Errorf("seed %d: no agreement after a minute; n00 has the votes %+v\n%s", seed, n[0].record().Votes, s.Describe())
		}
	}
}

// TestDelayedStateWithdrawsNoLaterVote lets n00 propose instance 2, withdraw it, and restart instance 1 instead. One
// answer of n00 from between the two proposals reaches n01 after n01 has voted for the restart.
func TestDelayedStateWithdrawsNoLaterVote(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Kernel, o.Disk = 5, true, time.Millisecond
	s := startGroupWith(t, o)
	n := s.hosts
	s.partition(n[3], n[4])
	each(n[:3], (*host).powerOff)
	each(n[:3], (*host).powerOn)
	s.until(s.Now+time.Minute, func() bool { return len(n[0].record().Votes) > 0 })
	if v := n[0].record().Votes; len(v) != 1 || v[0].Instance != 2 {
		t.Fatalf("the scenario needs a proposal of instance 2: %+v", v)
	}
	s.partition(n[2], n[4])
	var answer *control.Message
	voted := hasVotes(n[0], 2, n[1], n[3])
	s.until(s.Now+time.Minute, func() bool {
		n[1].daemon.inbox = slices.DeleteFunc(n[1].daemon.inbox, func(m *control.Message) bool {
			if m.Kind == control.MessageState && m.From.Name == n[0].name && len(m.State.Record.Votes) == 0 {
				answer = m
			}
			return m.Kind == control.MessagePropose && m.Instance == 2
		})
		return voted()
	})
	if answer == nil || !voted() {
		t.Fatalf("the scenario needs an answer and a restart\n%s", s.Describe())
	}
	s.partition(n[0], n[3])
	n[1].daemon.inbox = append(n[1].daemon.inbox, answer)
	n[1].scheduleStep()
	s.Run(time.Minute)
	s.expectOneValidSide(n[0], n[1])
}

// TestAbandonBesideSurvivingRegister abandons an instance on two founders, one or both of which have kept their
// registers.
func TestAbandonBesideSurvivingRegister(t *testing.T) {
	for _, rebooted := range [][]int{{0}, {1}, nil} {
		o := defaults(1)
		o.Hosts, o.Kernel, o.FoundWait = 7, true, 10*time.Second
		o.setTiming(100*time.Millisecond, 5*time.Millisecond)
		s := startGroupWith(t, o)
		n := s.hosts
		each(n[2:], (*host).powerOff)
		for _, i := range rebooted {
			n[i].powerOff()
			n[i].powerOn()
		}
		s.Run(30 * time.Second)
		n[0].command(control.OrderAbandon, 1)
		n[1].command(control.OrderAbandon, 1)
		s.agree(n[:2], 20*time.Second)
	}
}
