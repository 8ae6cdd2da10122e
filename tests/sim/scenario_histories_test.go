package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// This file contains the histories of faults from which the scenarios of several guarantees start.

// reinstallWhileDown cuts the power of five hosts, and starts all but the first founder again. The second founder has
// lost its disk.
func reinstallWhileDown(t *testing.T) scenario {
	s := startGroup(t, 5, 3)
	each(s.hosts, (*host).powerOff)
	s.hosts[1].emptyStateDir()
	each(s.hosts[1:], (*host).powerOn)
	s.expectNoDecision(2000)
	return s
}

// startWithBoundFounder lets a restart of n00 fail when the vote of n01 is on disk. Generation 1 continues, and n00
// stays off. The third founder has been off since before the other hosts joined.
func startWithBoundFounder(t *testing.T) (scenario, []*host) {
	s := newScenario(t, realisticGroup(9))
	n := s.hosts
	each(n[:3], (*host).powerOn)
	s.agree(n[:3], time.Minute)
	s.Run(5 * time.Second)
	n[2].powerOff()
	each(n[3:], (*host).powerOn)
	s.agree(s.except(n[2]), time.Minute)
	s.Run(5 * time.Second)
	s.partition(n[6:]...)
	powerCycle(n[:2]...)
	dropProposals := func() bool {
		for _, h := range n[3:] {
			h.dropReceived(protocol.MessagePropose)
		}
		return false
	}
	s.until(s.Now+time.Minute, func() bool { return dropProposals() || len(n[1].record().Votes) > 0 })
	n[0].powerOff()
	s.until(s.Now+20*time.Millisecond, dropProposals)
	s.partition()
	s.Run(time.Minute)
	if got := n[1].status().Awaiting; !strings.Contains(got, "n00 to withdraw its restart") || !n[3].hasValidView() {
		t.Fatalf("the founder awaits %q\n%s", got, s.Describe())
	}
	return s, n
}

// agedCluster returns a cluster with VMs in which the uplink of group 3 has failed the given number of times.
func agedCluster(t *testing.T, outages int) (s scenario, group []*host) {
	o := multiGroup(4, 3)
	o.Virtual, o.Kernel = true, true
	s = startCluster(t, o)
	group = s.hostsIn(3)
	s.vmChecker.Create(s.hosts[0].machines, "first", 1, "")
	s.awaitVMs(1, s.hosts...)
	for range outages {
		s.partition(group...)
		s.agree(s.except(group...), time.Minute)
		s.partition()
		s.agree(s.hosts, time.Minute)
	}
	s.Run(10 * time.Second)
	return s, group
}

// startWithLeftFounders starts five hosts, of which the first three are founders, and lets the given hosts leave.
func startWithLeftFounders(t *testing.T, leavers ...int) scenario {
	o := defaults(1)
	o.Kernel, o.Disk = true, 20*time.Millisecond
	s := startGroupWith(t, o)
	for _, i := range leavers {
		s.hosts[i].command(protocol.CommandLeave, 0)
		s.Run(3 * time.Second)
	}
	return s
}

// startWithPromisedSurvivor restarts the top level with the vote of n03, which is cut off before it accepts a view. The
// two founders of generation 2 are then lost permanently, and the network is repaired.
func startWithPromisedSurvivor(t *testing.T) (s scenario, n []*host, seen uint64) {
	o := defaults(1)
	o.Hosts, o.Kernel, o.Disk = 5, true, time.Millisecond
	s = startGroupWith(t, o)
	n = s.hosts
	s.partition(n[2], n[4])
	powerCycle(n[:2]...)
	voted := map[string]bool{}
	s.until(s.Now+time.Minute, func() bool {
		if i := slices.IndexFunc(n[0].daemon.inbox, func(m *protocol.Message) bool { return m.Kind == protocol.MessageVote }); i >= 0 {
			voted[n[0].daemon.inbox[i].From.Name] = true
		}
		return voted[n[3].name]
	})
	s.partition(n[:2]...)
	s.agree(n[:2], time.Minute)
	seen = n[0].daemon.view.Epoch()
	each(n[:2], (*host).powerOff)
	s.partition()
	s.Run(time.Minute)
	return s, n, seen
}

// startWithUnansweredSenders returns a cluster and two of its hosts that reach the root, but get no message from it.
func startWithUnansweredSenders(t *testing.T) (scenario, []*host) {
	o := multiGroup(3, 4)
	o.Virtual = true
	s := startCluster(t, o)
	root := s.root()
	senders := []*host{s.ordinaryMemberOf((root.group + 1) % 3), s.ordinaryMemberOf((root.group + 2) % 3)}
	s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		out.Messages = slices.DeleteFunc(out.Messages, func(e protocol.Envelope) bool {
			return h == root && slices.Contains(senders, s.hostOf(e.To))
		})
	}
	return s, senders
}

// reassignSlot uses up all slots of a group with temporary members, which then leave. It isolates the fifth member,
// stops its daemon, and lets a sixth host take its slot. Finally it reconnects the fifth member, so that it receives
// heartbeats again.
func reassignSlot(t *testing.T, only string) (s scenario, old, newHolder *host) {
	t.Helper()
	o := defaults(1)
	o.Hosts, o.Founders, o.Contacts, o.Multicast, o.Only = 10, 3, 5, true, only
	s = newScenario(t, o)
	old, newHolder = s.hosts[4], s.hosts[5]
	temporary := s.hosts[5:]
	// Start the first five hosts first, so that no slot below the old holder's becomes free.
	for _, n := range []int{5, len(s.hosts)} {
		each(s.hosts[:n], (*host).powerOn)
		s.expectAgreement("the started hosts agree", s.hosts[:n])
	}
	for names := len(s.hosts); names < rules.Slots; names += len(temporary) {
		s.replace(temporary, names)
	}
	for _, h := range temporary {
		h.command(protocol.CommandLeave, 0)
	}
	s.expectAgreement("the temporary members have left", s.hosts[:5])

	slot := old.reg.Slot
	old.stopDaemon()
	s.isolate(old.id, true)
	s.expectAgreement("the old holder is removed", s.hosts[:4])
	s.rename(newHolder, rules.Slots+len(temporary))
	s.expectAgreement("the new holder has joined", append(s.hosts[:4:4], newHolder))
	if newHolder.reg.Slot != slot {
		t.Fatalf("the new holder has slot %d, want %d", newHolder.reg.Slot, slot)
	}
	before := old.reg.HeartbeatAt
	s.isolate(old.id, false)
	s.expect("the old holder receives heartbeats again", func() bool { return old.reg.HeartbeatAt > before })
	s.expectNoDecision(float64(2 * o.Rounds))
	return s, old, newHolder
}

// replace makes members leave and rejoin under new names.
func (s scenario) replace(members []*host, from int) {
	s.t.Helper()
	for _, h := range members {
		h.command(protocol.CommandLeave, 0)
	}
	s.expectAgreement("the members have left", s.except(members...))
	for i, h := range members {
		s.rename(h, from+i)
	}
	s.expectAgreement("the renamed members have joined", s.hosts)
}
