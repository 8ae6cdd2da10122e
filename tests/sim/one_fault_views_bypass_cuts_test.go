package sim

import (
	"testing"
	"time"

	"rollcall/control/protocol"
)

// This file checks that epochs and the changes of a group take a detour around a cut path (G16).

// TestGroupCutOffFromRootGetsEpochs cuts a group off from the root and from all contacts. The root's heartbeats still
// reach the group through other members, so it must also get each new epoch from them (G16).
func TestGroupCutOffFromRootGetsEpochs(t *testing.T) {
	o := multiGroup(4, 4)
	o.Founders, o.Contacts = 1, 1
	o.setTiming(100*time.Millisecond, time.Millisecond)
	s := startCluster(t, o)
	root := s.leaderOf(1, 0)
	if root.group != s.ranked[0].group {
		t.Fatalf("the root %s is not in the contact's group", root.name)
	}
	s.cutBetween(s.hostsIn(root.group), s.hostsIn(s.Groups[3]))
	s.Run(5 * time.Second)
	var crashed []*host
	for _, limit := range []time.Duration{2 * time.Second, 3 * s.Interval} { // The second epoch takes the known detour.
		victim := s.ordinaryMemberOf(s.Groups[1+len(crashed)])
		crashed = append(crashed, victim)
		victim.powerOff()
		s.within(5*time.Second, func() bool { return root.daemon.view.Top.Len() == len(s.except(crashed...)) })
		epoch, member := root.daemon.view.Epoch(), s.ordinaryMemberOf(s.Groups[3])
		if !s.within(limit, func() bool { return member.daemon.view.Epoch() >= epoch }) {
			t.Fatalf("%s lacks the epoch of crash %d after %v", member.name, len(crashed), limit)
		}
		s.agree(s.except(crashed...), 5*time.Second)
		s.Run(5 * time.Second)
	}
}

// TestCrashIsPublishedDespiteOneCutPath cuts the one path between the root and a group's leader. A member of that group
// reboots, and another one crashes later. The cluster's view must drop the dead node and admit the rebooted one.
func TestCrashIsPublishedDespiteOneCutPath(t *testing.T) {
	s, root, group := startWithFarGroup(t, 1)
	s.cutBoth(root, s.leaderOf(0, group))
	s.Run(2 * time.Second)
	rebooted := s.ordinaryMemberOf(group)
	rebooted.powerOff()
	s.Run(5 * time.Second)
	rebooted.powerOn()
	s.Run(10 * time.Second)
	if !rebooted.hasValidView() {
		t.Errorf("%s has no valid view 10 s after its boot", rebooted.name)
	}
	var dead *host
	for _, h := range s.hostsIn(group) {
		if h != rebooted && h != s.leaderOf(0, group) {
			dead = h
		}
	}
	slot := dead.reg.Slot
	dead.powerOff()
	s.Run(3 * time.Second)
	if m := root.daemon.view.Group(group).Member(slot); m != nil && m.Name == dead.name {
		t.Errorf("%s has been dead for 3 s, and is in the root's view (valid: %v)\n%s", dead.name, root.hasValidView(), s.Describe())
	}
}

// TestDetourIsRememberedInLargeCluster is TestGroupCutOffFromRootGetsEpochs with 64 and with 72 nodes.
func TestDetourIsRememberedInLargeCluster(t *testing.T) {
	for _, size := range []int{8, 9} {
		o := multiGroup(8, size)
		o.Founders, o.Contacts = 1, 1
		o.setTiming(100*time.Millisecond, time.Millisecond)
		s := startCluster(t, o)
		root, far := s.leaderOf(1, 0), s.Groups[7]
		s.cutBetween(s.hostsIn(root.group), s.hostsIn(far))
		s.Run(5 * time.Second)
		for i := range 3 {
			s.ordinaryMemberOf(s.Groups[1+i]).powerOff()
			s.within(5*time.Second, func() bool { return root.daemon.view.Top.Len() == len(s.hosts)-i-1 })
			epoch, member, since := root.daemon.view.Epoch(), s.ordinaryMemberOf(far), s.Now
			s.within(time.Minute, func() bool { return member.daemon.view.Epoch() >= epoch })
			if i > 0 && s.Now-since > 3*s.Interval {
				t.Errorf("%d nodes: the epoch of crash %d took %v despite a known detour", len(s.hosts), i+1, s.Now-since)
			}
			s.Run(5 * time.Second)
		}
	}
}

// TestMemberCutFromLeaderGetsEpochs cuts the path between one member and its leader while the contacts are down. The
// leader reaches the root, and the member reaches every other running node (G16).
func TestMemberCutFromLeaderGetsEpochs(t *testing.T) {
	o := multiGroup(4, 6)
	o.Kernel, o.Founders, o.Contacts = true, 1, 1
	s := startCluster(t, o)
	m, leader := s.ordinaryMemberOf(s.Groups[3]), s.leaderOf(0, s.Groups[3])
	s.cutBoth(m, leader)
	s.ranked[0].powerOff()
	s.Run(2 * time.Minute)
	if !m.hasValidView() {
		t.Errorf("%s has no valid view after two minutes (its leader has one: %v)", m.name, leader.hasValidView())
	}
}

// TestMemberRemembersItsDetour kills a leader's daemon under the rules of a large cluster. The second epoch must not
// cost the members their valid view for seconds again.
func TestMemberRemembersItsDetour(t *testing.T) {
	o := multiGroup(4, 8)
	o.Kernel, o.Relays = true, true
	s := startCluster(t, o)
	m := s.ordinaryMemberOf(s.Groups[3])
	s.leaderOf(0, s.Groups[3]).killDaemon()
	for i := range 2 {
		s.ordinaryMemberOf(s.Groups[1+i]).powerOff()
		var invalid time.Duration
		for range 1000 {
			if s.Run(10 * time.Millisecond); !m.hasValidView() {
				invalid += 10 * time.Millisecond
			}
		}
		if i > 0 && invalid > time.Second {
			t.Errorf("the second epoch left %s without a valid view for %v", m.name, invalid)
		}
	}
}

// TestForwardingEndsAfterRepair repairs the path between the root and a group's leader while a member of that group
// keeps rebooting.
func TestForwardingEndsAfterRepair(t *testing.T) {
	s, root, group := startWithFarGroup(t, 1)
	leader, m := s.leaderOf(0, group), s.ordinaryMemberOf(group)
	s.MessageDelay = 0 // As on a real network, two hops take longer than one.
	forwarded := 0
	s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		for i := range out.Messages {
			if out.Messages[i].Message.Kind == protocol.MessageForward {
				forwarded++
			}
		}
	}
	churn := func(times int) {
		for range times {
			m.powerOff()
			s.Run(3 * time.Second)
			m.powerOn()
			s.Run(3 * time.Second)
		}
	}
	s.cutBoth(root, leader)
	churn(1)
	s.require("forwarded messages", forwarded != 0)
	s.partition()
	churn(10)
	forwarded = 0
	churn(2)
	if forwarded > 0 {
		t.Errorf("%d messages were forwarded more than a minute after the repair", forwarded)
	}
}

// TestEpochsUseTheOnlyReachableLeader cuts a group's leader off from all other groups' hosts except for one leader,
// restarts its daemon, and crashes a node on each side (G16).
func TestEpochsUseTheOnlyReachableLeader(t *testing.T) {
	for via := uint16(1); via < 9; via++ {
		o := multiGroup(10, 4)
		o.Kernel = true
		s := startCluster(t, o)
		far := s.leaderOf(0, 9)
		for _, h := range without(s.except(s.hostsIn(9)...), s.leaderOf(0, via)) {
			s.cutBoth(far, h)
		}
		s.Run(3 * time.Second)
		restartDaemons(far)
		dead := []*host{s.ordinaryMemberOf(9), s.ordinaryMemberOf(0)}
		each(dead, (*host).powerOff)
		if !s.Until(30*time.Second, func() bool { return allShowSize(s.except(dead...), o.Hosts-2) }) {
			t.Errorf("the views do not pass through the leader of group %d", via)
		}
	}
}
