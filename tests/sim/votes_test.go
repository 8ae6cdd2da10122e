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
		learned = learned || slices.ContainsFunc(n[3].daemon.inbox, func(m *control.Message) bool { return m.State != nil && m.State.Record.Generation == 3 })
		return learned && len(n[3].daemon.inbox) == 0
	})
	if !learned {
		t.Fatal("the scenario needs n03 to hear of generation 3")
	}
	s.partition(n[0], n[3])
	s.until(s.Now+3*time.Millisecond, func() bool {
		n[3].daemon.inbox = slices.DeleteFunc(n[3].daemon.inbox, func(m *control.Message) bool { return m.Kind == control.MessageRoster && m.Version == 3 })
		return false
	})
	s.Run(time.Minute)
	s.expectOneValidSide(n[0], n[1])
}

// TestVoteBindsAJoiningRegister changes the partition when n03 has taken its slot in generation 3, but has not heard a
// heartbeat. Generation 2 gives it the same slot. No message is lost except through the partitions.
func TestVoteBindsAJoiningRegister(t *testing.T) {
	s, n := startTwoRestarts(t, 0, 2, 3)
	s.until(s.Now+time.Second, func() bool { return n[3].reg.State == control.RegisterJoining })
	s.partition(n[0], n[3])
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

// TestFoundersWithGroupsOutlastDeadProposer cuts two of five founders off, and power-cycles the others. Their proposer
// dies when one vote for instance 2 is on disk. The network is then repaired, so four founders run and are connected.
func TestFoundersWithGroupsOutlastDeadProposer(t *testing.T) {
	one := defaults(1)
	for name, o := range map[string]Options{"one group": one, "five groups": multiGroup(5, 1)} {
		t.Run(name, func(t *testing.T) {
			o.Kernel, o.Founders, o.Contacts = true, 5, 5
			s := newScenario(t, o)
			n := s.hosts
			each(n, (*host).powerOn)
			s.agree(n, time.Minute)
			s.Run(5 * time.Second)
			s.partition(n[3], n[4])
			each(n[:3], (*host).powerOff)
			each(n[:3], (*host).powerOn)
			s.until(s.Now+time.Minute, func() bool { return len(n[1].record().Votes) > 0 })
			if v := n[1].record().Votes; len(v) != 1 || v[0].Instance != 2 || v[0].Proposer != n[0].name {
				t.Fatalf("the scenario needs a vote for instance 2 of the first founder: %+v", v)
			}
			n[0].powerOff()
			s.partition()
			s.agree(n[1:], 5*time.Minute)
		})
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
