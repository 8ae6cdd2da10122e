package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// This file checks that founders start no second instance next to a running one (G3), even after they have lost their
// registers or records, or after an operator has abandoned an instance.

// TestFoundersRebooted checks that founders which have lost their registers never bootstrap a second cluster next to a
// running one, whether or not they can reach it.
func TestFoundersRebooted(t *testing.T) {
	for _, cut := range []bool{false, true} {
		s := startGroup(t, 12, 3)
		founders := s.hosts[:3]
		each(founders, (*host).powerOff)
		if cut {
			s.partition(founders...)
		}
		each(founders, (*host).powerOn)
		if cut {
			s.expectAgreement("the other nodes agree", s.hosts[3:])
			s.Run(10 * s.FoundWait)
			for _, h := range founders {
				if h.reg.State != rules.RegisterVacant {
					t.Errorf("%s has a register of instance %d", h.name, h.reg.Instance)
				}
			}
			s.net.heal()
		}
		s.expectAgreement("the founders have rejoined", s.hosts)
		if s.ledger.head.instance != 1 {
			t.Errorf("cut off %v: instance %d", cut, s.ledger.head.instance)
		}
	}
}

// TestFounderFindsGroupOfUnknownNodes cuts off the only founder while a new node joins and the only other contact
// crashes. The founder must still find the group, whether it has rebooted or kept its register.
func TestFounderFindsGroupOfUnknownNodes(t *testing.T) {
	for seed := range uint64(20) {
		o := defaults(seed)
		o.Hosts, o.Founders, o.Contacts = 6, 1, 2
		s := newScenario(t, o)
		founder, contact, late := s.hosts[0], s.hosts[1], s.hosts[5]
		each(s.except(late), (*host).powerOn)
		s.expectAgreement("all nodes but one agree", s.except(late))
		s.expectNoDecision(50) // Let the founder write the view to disk.

		s.isolate(founder.id, true)
		rest := s.except(founder, late)
		s.expectAgreement("the founder is removed", rest)
		late.powerOn()
		s.expectAgreement("the last node has joined", append(rest[:len(rest):len(rest)], late))
		contact.powerOff()
		s.expectAgreement("the contact is removed", s.except(founder, contact))

		if seed%2 == 0 {
			powerCycle(founder)
		}
		s.isolate(founder.id, false)
		s.expectAgreement("all nodes but the contact agree", s.except(contact))
		if s.failure != nil {
			t.Fatal(s.failure)
		}
	}
}

// TestReinstalledFoundersJoinRunningCluster erases the disks of all founders while the other nodes keep running. The
// founders reach each other and know of no instance, but they must still wait until they hear of the running one.
func TestReinstalledFoundersJoinRunningCluster(t *testing.T) {
	s := startGroup(t, 8, 3)
	founders, rest := s.hosts[:3], s.hosts[3:]
	for _, h := range founders {
		h.powerOff()
		h.emptyStateDir()
	}
	s.expectAgreement("the other nodes agree", rest)
	each(founders, (*host).powerOn)
	s.expectInstanceWithin(s.FoundWait, 1)
}

// TestOneReinstalledFounderStartsNoSecondCluster keeps the cluster running throughout. One founder is off while
// the cluster grows, and another is reinstalled. Both then boot behind a broken uplink.
func TestOneReinstalledFounderStartsNoSecondCluster(t *testing.T) {
	for name, wiped := range map[string]bool{"disk kept": false, "disk replaced": true} {
		t.Run(name, func(t *testing.T) {
			s := newScenario(t, withThreeFounders(9))
			n := s.hosts
			each(n[:3], (*host).powerOn)
			s.agree(n[:3], time.Minute)
			s.Run(time.Minute)
			n[2].powerOff()
			each(n[3:], (*host).powerOn)
			s.agree(s.except(n[2]), time.Minute)
			s.Run(time.Minute)
			n[1].powerOff()
			if wiped {
				n[1].emptyStateDir()
			}
			s.agree(s.except(n[1], n[2]), time.Minute)
			s.partition(n[1], n[2])
			s.Run(time.Minute)

			each(n[1:3], (*host).powerOn)
			s.Run(time.Minute)
			if !n[0].hasValidView() || n[1].hasValidView() {
				t.Errorf("only the side of the running cluster may have a view:\n%s", s.Describe())
			}
		})
	}
}

// TestBlankFounderCopiesNoOtherRecord restarts the daemon of a blank founder that has heard another founder's record.
// It must still not count, because that record may be outdated.
func TestBlankFounderCopiesNoOtherRecord(t *testing.T) {
	s := reinstallWhileDown(t)
	restartDaemons(s.hosts[1])
	s.expectNoDecision(2000)
	s.hosts[0].powerOn()
	s.agree(s.hosts, 10*time.Second)
}

// TestBlankFounderCopiesNoOutdatedRecordOfLeader stops a founder's daemon while the cluster grows. That founder then
// becomes the leader, and answers a reinstalled founder before it has updated its own record. Both fail, and boot
// behind a broken uplink. They must not start a second cluster (G3).
func TestBlankFounderCopiesNoOutdatedRecordOfLeader(t *testing.T) {
	s := newScenario(t, withThreeFounders(9))
	n := s.hosts
	reinstalled, outdated := n[1], n[2]
	each(n[:3], (*host).powerOn)
	s.agree(n[:3], time.Minute)
	s.Run(time.Minute)
	outdated.stopDaemon()
	reinstalled.command(protocol.CommandLeave, 0) // It still stores the views.
	s.Run(5 * time.Second)
	each(n[3:], (*host).powerOn)
	s.Run(30 * time.Second)
	reinstalled.powerOff()
	reinstalled.emptyStateDir()
	s.Run(5 * time.Second)

	outdated.dropMessages = true // Its report to the leader is lost, so it keeps its record.
	outdated.contDaemon()
	s.Run(time.Second)
	if outdated.reg.Accepted.Roster != outdated.reg.Rosters[0] || len(outdated.record().Voters) != 3 {
		t.Fatalf("invalid test setup: %s, record %+v", outdated.describe(), outdated.record())
	}
	old := s.leader()
	old.askToLeadGroup(outdated)
	s.expect("the founder leads", func() bool { return s.leader() == outdated })
	outdated.dropMessages = false
	s.cutBoth(reinstalled, n[0])
	reinstalled.powerOn()
	s.until(s.Now+time.Second, func() bool { return reinstalled.record().Instance != 0 })
	each(n[1:3], (*host).powerOff)
	s.partition(n[1:3]...)
	each(n[1:3], (*host).powerOn)
	s.Run(time.Minute)
}

// TestVoteOfAbsentFounderExpires lets a founder vote for a new instance, and then cuts its power. It may lose its disk
// and so its vote, so the proposer must not begin the instance when the other votes arrive much later.
func TestVoteOfAbsentFounderExpires(t *testing.T) {
	s := startGroup(t, 7, 3)
	n := s.hosts
	each(n, (*host).powerOff)
	each(s.except(n[2]), (*host).powerOn)
	s.afterStep = func(_ *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		if out.Record != nil && len(out.Record.Votes) > 0 {
			s.partition(n[0], n[1])
		}
	}
	s.expect("the second founder votes", func() bool { return len(n[1].record().Votes) > 0 })
	s.afterStep = nil
	s.Run(s.FoundWait)
	n[1].powerOff()
	s.Run(2 * s.FoundWait)
	s.partition()
	if s.Run(2 * s.FoundWait); n[0].record().Instance != 1 {
		t.Errorf("an instance began with the vote of a founder that is long gone:\n%s", s.Describe())
	}
}

// TestAbandonEndsWhenTheInstanceContinues abandons instance 1 on one founder while the other hosts are off. They return
// before the operator reaches a second founder, and instance 1 continues. Much later two founders are cut off, and the
// second one reboots.
func TestAbandonEndsWhenTheInstanceContinues(t *testing.T) {
	s, n := startSeven(t)
	each(n[:6], (*host).powerOff)
	n[0].powerOn()
	s.Run(30 * time.Second)
	n[0].command(protocol.CommandAbandon, 1)
	s.Run(30 * time.Second)
	n[0].stopDaemon() // Another founder proposes first.
	each(n[1:6], (*host).powerOn)
	s.agree(n[1:], time.Minute)
	n[0].contDaemon()
	s.agree(n, time.Minute)
	s.require("instance 1 to continue", n[0].reg.Instance == 1)
	s.Run(time.Minute)
	s.partition(n[:2]...)
	powerCycle(n[1])
	s.Run(time.Minute)
	s.expectOneValidSide(n[0], n[3])
}

// TestAbandonOfFutureInstance mistypes the number of the instance on two founders in turn. If the first command began
// the next instance, the second one would abandon it while its proposer is cut off.
func TestAbandonOfFutureInstance(t *testing.T) {
	for _, first := range []uint32{1, 11} {
		s, n := startSeven(t)
		each(n, (*host).powerOff)
		each(n[:2], (*host).powerOn)
		s.Run(30 * time.Second)
		if n[0].command(protocol.CommandAbandon, first); first == 1 {
			s.until(s.Now+time.Minute, hasVotes(n[0], 1, n[1]))
		} else if s.Run(time.Minute); hasVotes(n[0], 1, n[1])() || n[0].hasValidView() {
			t.Fatal("the founder accepted the number of an instance that has not begun")
		}
		s.partition(n[0])
		s.Run(10 * time.Second)
		n[1].command(protocol.CommandAbandon, 11)
		n[2].powerOn()
		s.Run(time.Minute)
		if first == 1 {
			s.require("the proposer to continue alone", n[0].hasValidView())
			s.expectOneValidSide(n[0], n[1])
		}
	}
}

// TestJoiningFoundersAbandonNoRunningInstance delays the admission of two rebooted founders, which then query only the
// leader. They must refuse to abandon its instance at every moment, also while that leader leaves and the next reboots.
func TestJoiningFoundersAbandonNoRunningInstance(t *testing.T) {
	s := startSlowGroup(t, 7, 3)
	founders, refused := s.hosts[:2], false
	each(founders, (*host).powerOff)
	s.agree(s.except(founders...), time.Minute)
	s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		if slices.Contains(founders, h) {
			out.Messages = slices.DeleteFunc(out.Messages, func(e protocol.Envelope) bool { return e.Message.Kind == protocol.MessageJoin })
			refused = refused || hasEvent(out, protocol.EventRefused)
		}
	}
	each(founders, (*host).powerOn)
	s.Run(time.Second)
	for i := range 400 {
		switch i {
		case 150:
			command(protocol.CommandLeave, s.leader())
		case 300:
			powerCycle(s.leader())
		}
		refused = false
		founders[i%2].command(protocol.CommandAbandon, 1)
		if s.Run(70 * time.Millisecond); !refused {
			t.Fatalf("%s abandoned the running instance without --force", founders[i%2].name)
		}
	}
}
