package sim

import (
	"strings"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// The tests in this file verify that the checker of G11 excuses no more than noteChance describes. They isolate a
// member to imitate the chance that all of its replies are lost.

// barelyLossy is a link that counts as lossy, but is very unlikely to drop a frame during a test.
var barelyLossy = BadLink{Inbound: 1e-12}

// startPartOfGroup starts the first n of seven hosts, with the checker of G11 switched on.
func startPartOfGroup(t *testing.T, n int) scenario {
	o := defaults(1)
	o.Class, o.Hosts, o.Founders, o.Contacts = BadLinks, 7, 3, 3
	s := newScenario(t, o)
	each(s.hosts[:n], (*host).powerOn)
	s.expectAgreement("the first hosts agree", s.hosts[:n])
	s.expectNoDecision(50)
	return s
}

// expectCollateral isolates a host, and expects the checker to report its removal.
func (s scenario) expectCollateral(h *host) {
	s.t.Helper()
	s.isolate(h.id, true)
	s.expectReportedRemoval(h)
}

// expectReportedRemoval expects the checker to report the removal of a host within five seconds.
func (s scenario) expectReportedRemoval(h *host) {
	s.t.Helper()
	s.Run(5 * time.Second)
	if v := s.takeViolation(); v == nil || v.Guarantee != "G11" || !strings.Contains(v.What, h.name) {
		s.t.Errorf("the removal of %s gave %v, want a violation of G11", h.name, v)
	}
}

func TestChanceNeedsLossyLeaderOfSmallGroup(t *testing.T) {
	for name, c := range map[string]struct {
		hosts int
		link  BadLink
	}{
		"good link, three nodes": {3, BadLink{}},
		"good link, four nodes":  {4, BadLink{}},
		"no route":               {4, BadLink{NoRoute: true}},
		"flapping link":          {4, BadLink{Flap: time.Hour}},
		"lossy link, five nodes": {5, barelyLossy},
	} {
		t.Run(name, func(t *testing.T) {
			s := startPartOfGroup(t, c.hosts)
			s.leader().link = c.link
			s.expectCollateral(s.followers(1)[0])
		})
	}
}

// TestChanceExcusesNoRebootedMember lets a member lose its register. It sends no replies that chance could lose,
// whether it asks to rejoin immediately or stays silent for k rounds.
func TestChanceExcusesNoRebootedMember(t *testing.T) {
	for _, silent := range []bool{false, true} {
		s := startPartOfGroup(t, 4)
		s.leader().link = barelyLossy
		h := s.hosts[3]
		powerCycle(h)
		h.dropMessages = silent
		s.expectReportedRemoval(h)
	}
}

// TestChanceExcusesNoVacantRegister removes slot 0 while other hosts wait to join. A vacant register also names
// slot 0.
func TestChanceExcusesNoVacantRegister(t *testing.T) {
	s := startPartOfGroup(t, 3)
	first, late := s.hosts[0], s.hosts[3:]
	first.command(protocol.CommandResign, 0)
	s.expect("another node leads", func() bool { return s.leader() != nil && s.leader() != first })
	s.expectNoDecision(50)
	s.leader().link = barelyLossy
	for _, h := range late {
		s.isolate(h.id, true)
		h.powerOn()
	}
	s.isolate(first.id, true)
	s.expectAgreement("slot 0 is removed", s.hosts[1:3])
	s.partition()
	s.expectAgreement("all agree", s.hosts)
	s.expectCollateral(late[0])
}

// TestChanceExcusesNoLaterRemoval cuts the leader off when it proposes an excused removal, so that the member stays.
func TestChanceExcusesNoLaterRemoval(t *testing.T) {
	s := startPartOfGroup(t, 4)
	lead, member := s.leader(), s.hosts[3]
	incarnation := member.reg.Incarnation
	s.damageLeader(0, barelyLossy)
	s.isolate(member.id, true)
	s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		for _, c := range out.Operations {
			if h == lead && c.Kind == rules.OperationHeartbeat && !c.New.Has(member.reg.Slot) {
				s.partition(lead)
			}
		}
	}
	s.expectAgreement("the leader is removed", s.hosts[1:4])
	each(s.hosts[4:], (*host).powerOn)
	s.expectAgreement("the other nodes agree", s.except(lead))
	if member.reg.Incarnation != incarnation {
		t.Fatal("the scenario needs the member to survive the first proposal")
	}
	s.expectCollateral(member)
}
