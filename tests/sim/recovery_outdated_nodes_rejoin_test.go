package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// This file checks that a node with an outdated register or record joins the running cluster, and does not end it (G8).

// TestContactFindsNextInstance isolates a contact while its instance ends. The next instance shrinks to one node that
// the contact does not know. That node must announce itself to the contact, so that they form one group again.
func TestContactFindsNextInstance(t *testing.T) {
	o := defaults(5)
	o.Hosts, o.Founders, o.Contacts = 4, 1, 2
	s := newScenario(t, o)
	founder, contact, member, late := s.hosts[0], s.hosts[1], s.hosts[2], s.hosts[3]
	each(s.except(late), (*host).powerOn)
	s.expectAgreement("three nodes agree", s.except(late))
	s.isolate(contact.id, true)
	two := []*host{founder, member}
	each(two, (*host).powerOff) // These are a majority of the voters, so the instance ends.
	s.Run(s.Interval)
	each(two, (*host).powerOn)
	s.expect("two nodes agree on the next instance", func() bool { return s.agreed(two) && s.ledger.head.instance == 2 })
	late.powerOn()
	s.expectAgreement("the last node has joined", append(two, late))
	for _, h := range two {
		h.command(protocol.CommandLeave, 0)
	}
	s.expectAgreement("one node remains", []*host{late})
	each(two, (*host).powerOff)
	s.isolate(contact.id, false)
	founder.powerOn()
	s.expectAgreement("the nodes form one group again", []*host{founder, contact, late})
}

// TestRegisterOfEndedInstanceIsDiscarded cuts a founder off while the others lose power, begin instance 2 and lose
// power again. Only their records then tell the founder that its instance has ended.
func TestRegisterOfEndedInstanceIsDiscarded(t *testing.T) {
	for _, o := range []Options{defaults(1), layout(1, 1, 1)} {
		o.Hosts, o.Kernel = 3, true
		s := boot(t, o)
		s.agree(s.hosts, time.Minute)
		s.Run(5 * time.Second)
		others := s.hosts[1:]
		s.partition(s.hosts[0])
		powerCycle(others...)
		s.agree(others, time.Minute)
		s.Run(5 * time.Second)
		powerCycle(others...)
		s.partition()
		s.agree(s.hosts, time.Minute)
	}
}

// TestLeaderOfEndedInstanceRejoins cuts off a leader that waits for the only founder to record its view. The founder
// holds no register, so it bootstraps the next instance. It then reboots while the partition heals.
func TestLeaderOfEndedInstanceRejoins(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Founders, o.Contacts, o.Kernel, o.Disk = 2, 1, 1, true, 100*time.Millisecond
	s := startGroupWith(t, o)
	s.Run(2 * time.Second)
	founder, old := s.hosts[0], s.hosts[1]
	founder.command(protocol.CommandLeave, 0)
	s.until(s.Now+time.Minute, func() bool { return old.reg.Committed.Members.Len() == 1 })
	s.partition(old)
	powerCycle(founder)
	founder.command(protocol.CommandJoin, 0)
	s.until(s.Now+time.Minute, founder.hasValidView)
	s.Run(2 * time.Second)
	if founder.reg.Instance != 2 || old.reg.Instance != 1 || old.tally.Heartbeating == 0 {
		t.Fatalf("the scenario needs a second instance and a leader of the first:\n%s", s.Describe())
	}
	founder.powerOff()
	s.partition()
	founder.powerOn()
	s.agree(s.hosts, 5*time.Minute)
}

// TestOutdatedFounderRemovesNoLeader restarts a cluster in generation 2, and replaces the disks of two of its three
// founders. They bootstrap instance 1 again. The third founder then returns with its old record.
func TestOutdatedFounderRemovesNoLeader(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Kernel, o.Disk = 5, true, time.Millisecond
	s := newScenario(t, o)
	n := s.hosts
	each(n[:3], (*host).powerOn)
	s.agree(n[:3], time.Minute)
	s.Run(time.Second)
	powerCycle(n[:2]...)
	s.agree(n[:3], time.Minute)
	s.Run(time.Second)
	if r := n[2].record(); r.Instance != 1 || r.Generation != 2 {
		t.Fatalf("the scenario needs generation 2: %+v", r)
	}
	outdated := n[2].olderReleasesRecord()

	o.Prefer = []string{"n03"}
	s = newScenario(t, o) // The checkers must forget the first cluster.
	n = s.hosts
	rest := s.except(n[2])
	each(rest, (*host).powerOn)
	s.agree(rest, time.Minute)
	s.expect("the preferred node leads", func() bool { return s.leader() == n[3] })
	s.Run(time.Second)
	incarnation := n[3].reg.Incarnation
	n[2].disk = outdated
	n[2].powerOn()
	if s.Run(10 * time.Second); n[3].reg.Incarnation != incarnation {
		t.Errorf("the healthy leader has given up its register:\n%s", s.Describe())
	}
}

// TestSurvivorJoinsReplacedFounders replaces the disks of all founders while the only other member is cut off. The
// founders use the same instance number again, with lower epochs than the survivor knows.
func TestSurvivorJoinsReplacedFounders(t *testing.T) {
	s := newScenario(t, groupWithDisks(5))
	n := s.hosts
	each(n, (*host).powerOn)
	s.agree(n, time.Minute)
	for range 3 {
		n[3].command(protocol.CommandLeave, 0)
		s.Run(3 * time.Second)
		n[3].command(protocol.CommandJoin, 0)
		s.agree(n, time.Minute)
	}
	s.Only = "liveness" // The other checkers would report the repeated numbers.
	s.partition(n[4])
	each(n[:4], (*host).powerOff)
	s.Run(time.Second) // A message in transit would name the old cluster.
	for _, h := range n[:3] {
		h.emptyStateDir()
		h.powerOn()
	}
	s.Run(30 * time.Second)
	s.require("a repeated instance", n[0].hasValidView() && n[0].reg.Instance == n[4].reg.Instance)
	s.partition()
	if s.Run(2 * time.Minute); !n[4].hasValidView() {
		t.Errorf("the survivor has not joined:\n%s", s.Describe())
	}
}

// TestOutdatedFounderEndsNoRunningGroups runs a cluster of three groups in instance 2, and replaces the disks of two of
// its three founders. They bootstrap instance 1 again. The third founder then returns with its old record.
func TestOutdatedFounderEndsNoRunningGroups(t *testing.T) {
	o := multiGroup(3, 4)
	s := startCluster(t, o)
	powerCycle(s.hosts...)
	s.agree(s.hosts, time.Minute)
	s.Run(3 * time.Second)
	founder := s.hostsIn(2)[0]
	if r := founder.record(); r.Instance != 2 {
		t.Fatalf("the scenario needs instance 2: %+v", r)
	}
	outdated := founder.olderReleasesRecord()

	s = newScenario(t, o) // The checkers must forget the first cluster.
	founder = s.hostsIn(2)[0]
	rest := s.except(founder)
	each(rest, (*host).powerOn)
	s.agree(rest, time.Minute)
	s.Run(5 * time.Second)
	incarnations := map[*host]uint64{}
	for _, h := range rest {
		incarnations[h] = h.reg.Incarnation
	}
	founder.disk = outdated
	founder.powerOn()
	s.expectNoBusyLoop(t, time.Minute)
	for _, h := range rest {
		if h.reg.Incarnation != incarnations[h] {
			t.Fatalf("the healthy node %s has given up its register:\n%s", h.name, s.Describe())
		}
	}
	s.agree(s.hosts, time.Second)
}

// TestLeaderCrashesDuringJoin crashes the leader just after it has assigned a slot. The next leader does not know of
// the assignment, but its multicast heartbeats reach the joining node, which must still join promptly.
func TestLeaderCrashesDuringJoin(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Founders, o.Multicast = 5, 3, true
	s := startGroupWith(t, o)
	old, joiner := s.leader(), s.except(s.leader())[3]
	joiner.powerOff()
	s.agree(s.except(joiner), 5*time.Second)
	s.afterStep = func(h *host, in *protocol.HostInput, _ *protocol.HostOutput) {
		if h == joiner && in.Message != nil && in.Message.Kind == protocol.MessageRoster {
			old.powerOff()
		}
	}
	joiner.powerOn()
	s.expect("the joining node has a slot", func() bool { return joiner.reg.State == rules.RegisterJoining })
	s.agree(s.except(old), 4*time.Second)
}

// TestJoinerReturnsAfterLosingItsSlot withholds a joining node's traffic until another node has its slot, and then
// delivers the roster that shows this.
func TestJoinerReturnsAfterLosingItsSlot(t *testing.T) {
	for _, kind := range []string{"node", "seat", "representative", "appointed"} {
		for _, interval := range []time.Duration{100 * time.Millisecond, time.Second} {
			for seed := range uint64(4) {
				t.Run(fmt.Sprint(kind, " ", interval, " ", seed), func(t *testing.T) { loseSlot(t, kind, interval, seed) })
			}
		}
	}
}

// startForSlot starts a cluster. It returns the place of the given kind of slot, and the hosts whose failure frees one.
func startForSlot(t *testing.T, kind string, interval time.Duration, seed uint64) (scenario, rules.Place, []*host) {
	o, place := layout(3, 3, 3, 5), rules.LeaderAt(1)
	if kind == "node" {
		o, place = layout(6), rules.SeatAt(0)
	} else if kind == "seat" {
		place = rules.SeatAt(1)
	}
	o.Kernel, o.Seed, o.Multicast, o.Virtual = true, seed, seed%2 == 0, seed >= 2
	o.setTiming(interval, time.Millisecond)
	s := startCluster(t, o)
	var down []*host
	switch kind {
	case "node":
		down = s.hosts[4:]
	case "seat":
		down = without(s.voters(), s.ranked[:3]...)[:1]
	case "representative":
		down = []*host{s.leaderOf(0, 3)}
	case "appointed":
		down = s.hostsIn(3)[:3]
	}
	return s, place, down
}

func loseSlot(t *testing.T, kind string, interval time.Duration, seed uint64) {
	s, place, down := startForSlot(t, kind, interval, seed)
	former := down[0].kernel.Registers[place].Incarnation
	each(down, (*host).powerOff)
	if kind == "node" {
		s.agree(s.except(down...), time.Minute)
		s.rename(down[0], 20) // A known name would get its previous slot.
		s.rename(down[1], 21)
		down[1].powerOff()
	}
	var joiner *host
	var roster protocol.Message
	s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		for _, c := range out.Operations {
			if joiner == nil && c.Kind == rules.OperationJoin && c.Place() == place {
				joiner = h
				s.isolate(h.id, true)
			}
		}
		for _, e := range out.Messages {
			if h != joiner && e.Message.Kind == protocol.MessageRoster && e.Message.Level == s.Top {
				roster = e.Message
			}
		}
	}
	s.expect("a node has a slot", func() bool { return joiner != nil && joiner.kernel.Registers[place].Serves() })
	reg := joiner.kernel.Registers[place]
	slot, incarnation := reg.Slot, reg.Incarnation
	joiner.stopDaemon()
	s.Run(3 * time.Second)
	if kind == "seat" && interval == time.Second {
		s.Run(10 * time.Second)
	}
	each(slices.DeleteFunc(slices.Clone(down), func(h *host) bool { return h.up }), (*host).powerOn)
	if !s.within(2*time.Minute, func() bool {
		e := roster.Roster.At(slot)
		return e != nil && e.Name != joiner.name && e.Incarnation != former
	}) {
		t.Fatal("no other node got the slot")
	}
	s.isolate(joiner.id, false)
	late := roster
	if seed != 3 { // One run gets no roster.
		joiner.daemon.inbox = append(joiner.daemon.inbox, &late)
	}
	joiner.contDaemon()
	if !s.within(30*time.Second, func() bool {
		if reg.Incarnation == incarnation && reg.Accepted.Roster == late.Roster.Version() {
			t.Fatal("the node voted in another node's slot")
		}
		return reg.Incarnation != incarnation
	}) {
		t.Error("the node keeps its register: ", joiner.describe())
	}
	s.agree(s.hosts, time.Minute)
}

// TestDisklessNodesRejoinWhileFoundersAreOff reboots a node, or a whole group, that then knows no running daemon.
func TestDisklessNodesRejoinWhileFoundersAreOff(t *testing.T) {
	for name, c := range map[string]struct {
		sizes  []int
		relays bool
	}{"one group": {sizes: []int{12}}, "groups": {sizes: []int{5, 5, 5, 1}}, "relays": {[]int{5, 5, 5, 1}, true}} {
		t.Run(name, func(t *testing.T) {
			o := defaultTiming(withThreeFounders(c.sizes...))
			o.Relays, o.Aliases = c.relays, NameAliases
			s := startCluster(t, o)
			for i, h := range s.ranked[:3] {
				h.powerOff()
				s.agree(s.ranked[i+1:], time.Minute)
				s.Run(10 * time.Second)
			}
			rebooted := s.hosts[len(s.hosts)-1]
			rebooted.isInMemory = true
			powerCycle(rebooted)
			s.agree(s.ranked[3:], RecoveryTime)
		})
	}
}
