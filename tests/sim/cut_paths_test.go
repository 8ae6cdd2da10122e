package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/control"
)

func (s scenario) cutBoth(a, b *host) {
	s.cut(a.id, b.id, true)
	s.cut(b.id, a.id, true)
}

// startWithFarGroup starts four groups of five with the default timing, and returns the root and another group.
func startWithFarGroup(t *testing.T, seed uint64) (s scenario, root *host, group uint16) {
	o := multiGroup(4, 5)
	o.Seed, o.Kernel, o.Founders, o.Contacts = seed, true, 3, 3
	o.setTiming(100*time.Millisecond, time.Millisecond)
	s = startCluster(t, o)
	return s, s.leaderOf(1, 0), s.Groups[3]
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

// TestGroupSurvivesSuccessorWithoutPathToRoot crashes a group's leader. The one path between its successor and the root
// is cut (G11).
func TestGroupSurvivesSuccessorWithoutPathToRoot(t *testing.T) {
	s, _, group := startWithFarGroup(t, 1)
	s.leaderOf(0, group).powerOff()
	s.Run(5 * time.Second)
	successor := s.leaderOf(0, group).id

	s, root, group := startWithFarGroup(t, 1)
	s.cutBoth(root, s.hosts[successor])
	s.Run(5 * time.Second)
	s.agree(s.hosts, time.Second)
	clear(s.ledger.epochs.liveRemoved)
	leader := s.leaderOf(0, group)
	leader.powerOff()
	s.Run(30 * time.Second)
	s.expectNoLiveRemoved("")
	s.agree(s.except(leader), time.Second)
}

// TestLeaderWithoutRouteTransfersLeadership cuts a group's leader and its first successor off from the other groups. A
// third member must take over, and no node may be removed.
func TestLeaderWithoutRouteTransfersLeadership(t *testing.T) {
	for seed := range uint64(5) {
		s, _, group := startWithFarGroup(t, seed+1)
		cut := s.hostsIn(group)[:2]
		if !slices.Contains(cut, s.leaderOf(0, group)) {
			t.Fatalf("seed %d: %s leads", seed+1, s.leaderOf(0, group).name)
		}
		each(cut, s.cutFromOtherGroups)
		s.Run(8 * time.Second)
		s.agree(s.hosts, time.Second)
		s.Run(time.Minute)
		s.expectNoLiveRemoved("")
	}
}

// TestUnheardGroupIsRemoved drops all frames that a group sends to the others, but no messages, as a firewall may. No
// successor can help. The leadership must not keep moving, because the root would wait for each new leader.
func TestUnheardGroupIsRemoved(t *testing.T) {
	s, root, group := startWithFarGroup(t, 1)
	for _, h := range s.hostsIn(group) {
		for _, other := range s.except(s.hostsIn(group)...) {
			s.net.link(0, h.id, other.id).loss = 1
		}
	}
	if !s.within(20*time.Second, func() bool { return root.daemon.view.Group(group) == nil }) {
		t.Error("the group stays in the view")
	}
}

// TestDetourIsRememberedInLargeCluster is TestGroupCutOffFromRootGetsEpochs with 64 and with 72 nodes.
func TestDetourIsRememberedInLargeCluster(t *testing.T) {
	for _, size := range []int{8, 9} {
		o := multiGroup(8, size)
		o.Founders, o.Contacts = 1, 1
		o.setTiming(100*time.Millisecond, time.Millisecond)
		w := startCluster(t, o)
		root, far := w.leaderOf(1, 0), w.Groups[7]
		for _, a := range w.hostsIn(root.group) {
			for _, b := range w.hostsIn(far) {
				w.cutBoth(a, b)
			}
		}
		w.Run(5 * time.Second)
		for i := range 3 {
			w.ordinaryMemberOf(w.Groups[1+i]).powerOff()
			w.within(5*time.Second, func() bool { return root.daemon.view.Top.Len() == len(w.hosts)-i-1 })
			epoch, member, since := root.daemon.view.Epoch(), w.ordinaryMemberOf(far), w.Now
			w.within(time.Minute, func() bool { return member.daemon.view.Epoch() >= epoch })
			if i > 0 && w.Now-since > 3*w.Interval {
				t.Errorf("%d nodes: the epoch of crash %d took %v despite a known detour", len(w.hosts), i+1, w.Now-since)
			}
			w.Run(5 * time.Second)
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

// TestGroupSurvivesSuccessorWithoutPathToContacts cuts the one path between the root and the successor of a group's
// leader. The root is the only contact that runs (G11).
func TestGroupSurvivesSuccessorWithoutPathToContacts(t *testing.T) {
	for _, contacts := range []int{1, 3} {
		start := func() (scenario, *host, uint16) {
			o := multiGroup(4, 5)
			o.Seed, o.Kernel, o.Founders, o.Contacts = 1, true, 1, contacts
			o.setTiming(100*time.Millisecond, time.Millisecond)
			s := startCluster(t, o)
			s.Run(10 * time.Second)
			for _, h := range s.ranked[1:contacts] {
				h.powerOff()
				s.Run(10 * time.Second)
			}
			return s, s.leaderOf(1, 0), s.Groups[3]
		}
		s, _, group := start()
		s.leaderOf(0, group).powerOff()
		s.Run(5 * time.Second)
		next := s.leaderOf(0, group).id

		s, root, group := start()
		s.cutBoth(root, s.hosts[next])
		s.Run(5 * time.Second)
		clear(s.ledger.epochs.liveRemoved)
		s.leaderOf(0, group).powerOff()
		s.Run(2 * time.Minute)
		if got, want := root.daemon.view.Top.Len(), len(s.hosts)-contacts; got != want {
			t.Errorf("%d contacts: the root's view has %d of %d live nodes", contacts, got, want)
			continue
		}
		s.expectNoLiveRemoved("")
	}
}

// TestForwardingEndsAfterRepair repairs the path between the root and a group's leader while a member of that group
// keeps rebooting.
func TestForwardingEndsAfterRepair(t *testing.T) {
	s, root, group := startWithFarGroup(t, 1)
	leader, m := s.leaderOf(0, group), s.ordinaryMemberOf(group)
	s.MessageDelay = 0 // As on a real network, two hops take longer than one.
	forwarded := 0
	s.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
		for i := range out.Messages {
			if out.Messages[i].Message.Kind == control.MessageForward {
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
	if forwarded == 0 {
		t.Fatal("the scenario needs forwarded messages")
	}
	s.partition()
	churn(10)
	forwarded = 0
	churn(2)
	if forwarded > 0 {
		t.Errorf("%d messages were forwarded more than a minute after the repair", forwarded)
	}
}
