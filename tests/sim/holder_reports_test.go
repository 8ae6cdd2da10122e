package sim

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"rollcall/control"
)

// loseLastEpoch crashes a node, and then the root before it has sent the contents of the resulting epoch.
func (s scenario) loseLastEpoch(victim *host) {
	s.t.Helper()
	root, head := s.leaderOf(1, 0), s.ledger.head
	root.dropMessages = true
	victim.powerOff()
	if !s.within(3*time.Second, func() bool { return s.ledger.head != head }) {
		s.t.Fatal("invalid test setup: the root decides no epoch")
	}
	root.powerOff()
	s.Run(time.Second) // All leases end.
}

// replaceLeader crashes a group's leader. It returns the successor as soon as that node publishes the next epoch.
func (s scenario) replaceLeader(group uint16) *host {
	s.t.Helper()
	s.leaderOf(0, group).powerOff()
	if !s.within(5*time.Second, func() bool {
		next := s.leaderOf(0, group)
		return next != nil && allShowSize([]*host{next}, len(s.hosts)-1)
	}) {
		s.t.Fatal("invalid test setup: no successor gets the slot")
	}
	return s.leaderOf(0, group)
}

// expectValidView requires that some host has a valid view within the limit.
func (s scenario) expectValidView(limit time.Duration) {
	s.t.Helper()
	at := s.Now
	if !s.Until(5*time.Minute, func() bool { return slices.ContainsFunc(s.hosts, (*host).hasValidView) }) {
		s.t.Fatal("no node of the cluster has a valid view for five minutes")
	}
	if took := s.Now - at; took > limit {
		s.t.Errorf("no node of the cluster has a valid view for %v, want at most %v", took, limit)
	}
}

// TestStoppedGroupWithNewHolderBlocksNoRoot stops the daemons of a group just after its slot has changed hands.
// Later, a new root does not know the last epoch. The other groups must get a view soon after AgentGrace.
func TestStoppedGroupWithNewHolderBlocksNoRoot(t *testing.T) {
	for _, after := range []time.Duration{2 * time.Second, time.Minute} {
		t.Run(fmt.Sprint("after ", after), func(t *testing.T) {
			o := multiGroup(9, 5)
			o.Kernel = true
			s := startCluster(t, o)
			s.leaderOf(0, 8).powerOff()
			s.until(s.Now+5*time.Second, func() bool {
				return slices.ContainsFunc(s.hostsIn(8), func(h *host) bool {
					return h.up && h.kernel.Registers[control.LeaderAt(1)].State == control.RegisterMember
				})
			})
			each(s.hostsIn(8), (*host).killDaemon)
			s.Run(after)
			s.loseLastEpoch(without(s.hostsIn(7), s.leaderOf(0, 7))[0])
			s.expectValidView(max(s.AgentGrace-after, 0) + 15*time.Second)
		})
	}
}

// TestRootWaitsBrieflyForLoneHolder cuts a new holder off from its group, which cannot elect another leader. A
// root that does not know the last epoch keeps the other groups waiting only until the holder has released the slot.
func TestRootWaitsBrieflyForLoneHolder(t *testing.T) {
	o := multiGroup(9, 5)
	o.Kernel = true
	s := startCluster(t, o)
	s.afterStep = func(h *host, in *control.HostInput, _ *control.HostOutput) {
		if h.group == 8 && in.Registers[control.LeaderAt(1)].State == control.RegisterMember && h.reg.Committed.Members.Len() == 4 {
			s.afterStep = nil
			each(without(s.hostsIn(8), h), (*host).powerOff)
		}
	}
	s.replaceLeader(8)
	s.loseLastEpoch(without(s.hostsIn(7), s.leaderOf(0, 7))[0])
	s.expectValidView(4 * time.Second)
}

// TestLeavingLeaderReportsStateThatItSends lets a leader leave together with all members, while the root lacks an
// earlier state of the group and requests it. No epoch may contain a later view than the leader's register reports.
func TestLeavingLeaderReportsStateThatItSends(t *testing.T) {
	o := multiGroup(9, 7)
	o.Kernel = true
	s := startCluster(t, o)
	leader := s.leaderOf(0, 8)
	rest := without(s.hostsIn(8), leader)
	s.crash(time.Minute, rest[0])
	s.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
		if h == leader && h.reg.Committed.Members.Len() > 1 { // The group's states are lost until the members have left.
			out.Messages = slices.DeleteFunc(out.Messages, func(e control.Envelope) bool { return s.hostOf(e.To).group != 8 })
		}
	}
	rest[0].powerOn()
	s.expect("the group has admitted the node", func() bool { return leader.reg.Committed.Members.Len() == 7 })
	s.Run(s.Interval)
	command(control.OrderLeave, rest...)
	s.Run(s.Interval / 2)
	command(control.OrderLeave, leader)
	report := &leader.kernel.Registers[control.LeaderAt(1)].Below
	if s.within(3*time.Second, func() bool {
		g := s.ledger.epochs.latest.Group(8)
		return g != nil && report.Seq != 0 && g.Seq > report.Seq
	}) {
		t.Errorf("the epoch contains a later view than %d, which the holder reports", report.Seq)
	}
}

// TestRootWithoutLastEpochMovesNoVM restarts all daemons, so that no node knows the last epoch. The root assigns a seat
// while one group's daemons are still down, and must not take the VMs from that group's hosts.
func TestRootWithoutLastEpochMovesNoVM(t *testing.T) {
	o := multiGroup(3, 3)
	o.Kernel, o.Virtual = true, true
	s := startCluster(t, o)
	s.vmChecker.Create(s.hosts[0].machines, "vc", 9, "")
	s.awaitVMs(9, s.hosts...)
	joiner, late := s.hostsIn(1)[0], s.hostsIn(2)
	s.crash(time.Minute, joiner)
	s.Run(5 * time.Second)
	each(s.except(joiner), (*host).killDaemon)
	each(without(s.except(late...), joiner), (*host).startDaemon)
	table := s.ledger.rosters[s.ledger.head.proposal.Roster].Virtual
	known := maps.Clone(s.ledger.rosters)
	joiner.powerOn()
	s.Run(5 * time.Second)
	drawn := 0
	for version, r := range s.ledger.rosters {
		if known[version] == nil && len(r.Virtual) > 0 {
			if drawn++; !slices.Equal(r.Virtual, table) {
				t.Fatal("the root has drawn up a table without knowing the last epoch")
			}
		}
	}
	if drawn == 0 {
		t.Fatal("invalid test setup: the root has assigned no seat")
	}
	each(late, (*host).startDaemon)
	s.agree(s.hosts, time.Minute)
}
