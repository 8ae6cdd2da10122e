package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/control"
)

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
	for _, interval := range []time.Duration{100 * time.Millisecond, time.Second} {
		o := multiGroup(4, 5)
		o.Kernel = true
		o.setTiming(interval, time.Millisecond)
		s := startCluster(t, o)
		root, group := s.leaderOf(1, 0), s.hostsIn(3)
		for _, h := range group {
			for _, other := range s.except(group...) {
				s.net.link(0, h.id, other.id).loss = 1
			}
		}
		if !s.within(s.intervals(200), func() bool { return root.daemon.view.Group(3) == nil }) {
			t.Errorf("the group stays in the view at an interval of %v", interval)
		}
	}
}

// startWithSeatlessGroup starts nine groups of five that prefer their first hosts. It returns the hosts of a group
// without a seat, whose members therefore cannot relay the root's heartbeats.
func startWithSeatlessGroup(t *testing.T) (scenario, []*host) {
	o := multiGroup(9, 5)
	o.Kernel = true
	o.setTiming(100*time.Millisecond, time.Millisecond)
	for id := 0; id < o.Hosts; id += 5 {
		_, _, name := o.identify(id)
		o.Prefer = append(o.Prefer, name)
	}
	s := startCluster(t, o)
	s.Run(15 * time.Second)
	for _, number := range s.Groups {
		group := s.hostsIn(number)
		hasSeat := func(h *host) bool { return h.registers()[control.SeatAt(1)].Serves() }
		if !slices.ContainsFunc(group, hasSeat) && group[0] == s.leaderOf(0, number) {
			return s, group
		}
	}
	t.Fatal("the scenario needs a group without a seat that its preferred host leads")
	return s, nil
}

func TestPreferredLeaderWithoutRouteStaysReplaced(t *testing.T) {
	s, group := startWithSeatlessGroup(t)
	s.cutFromOtherGroups(group[0])
	s.Run(4 * time.Second)
	if s.within(3*time.Minute, func() bool { return !group[4].hasValidView() }) {
		t.Errorf("a healthy member had no valid view at %v", s.Now)
	}
	s.expectNoLiveRemoved("")
}

// TestGroupReturnsUnderLeaderWithoutRoute ends an outage of a group, except that its leader still lacks a route.
func TestGroupReturnsUnderLeaderWithoutRoute(t *testing.T) {
	s, group := startWithSeatlessGroup(t)
	s.partition(group...)
	s.Run(20 * time.Second)
	s.partition()
	s.cutFromOtherGroups(group[0])
	if !s.within(30*time.Second, group[4].hasValidView) {
		t.Error("a healthy member has no valid view 30 s after the outage")
	}
}

// TestSuccessorLosesItsRouteToo takes the route from a leader, restores it, and then takes it from the successor.
func TestSuccessorLosesItsRouteToo(t *testing.T) {
	s, group := startWithSeatlessGroup(t)
	s.cutFromOtherGroups(group[0])
	s.Run(4 * time.Second)
	s.partition()
	s.agree(s.hosts, time.Second)
	s.Run(2 * time.Second)
	s.cutFromOtherGroups(s.leaderOf(0, group[0].group))
	s.Run(time.Minute)
	s.expectNoLiveRemoved("")
}

// TestGroupReturnsUnderSuccessorWithoutRoute is TestGroupReturnsUnderLeaderWithoutRoute with a leader that got its role
// a minute earlier, because its predecessor lacked a route.
func TestGroupReturnsUnderSuccessorWithoutRoute(t *testing.T) {
	s, group := startWithSeatlessGroup(t)
	s.cutFromOtherGroups(group[0])
	s.Run(4 * time.Second)
	s.partition()
	s.Run(time.Minute)
	s.partition(group...)
	s.Run(20 * time.Second)
	s.partition()
	s.cutFromOtherGroups(s.leaderOf(0, group[0].group))
	if !s.within(30*time.Second, group[4].hasValidView) {
		t.Error("a healthy member has no valid view 30 s after the outage")
	}
}

// TestGroupReturnsIfItsQuorumLacksRoutes takes the routes from a quorum of a group, including its leader. The root
// removes the group, and the leader gets the slot back through a member. Unless that member takes over, this repeats
// without end.
func TestGroupReturnsIfItsQuorumLacksRoutes(t *testing.T) {
	for _, size := range []int{2, 5} {
		o := multiGroup(9, size)
		o.Kernel = true
		o.setTiming(100*time.Millisecond, time.Millisecond)
		s := startCluster(t, o)
		group, before := s.hostsIn(8), s.Epochs
		cut := group[:(size+1)/2]
		if !slices.Contains(cut, s.leaderOf(0, 8)) {
			t.Fatalf("the scenario needs %s without a route", s.leaderOf(0, 8).name)
		}
		each(cut, s.cutFromOtherGroups)
		s.Run(20 * time.Second)
		if epochs := s.Epochs - before; epochs > 3 || !s.agreed(s.hosts) {
			t.Errorf("a group of %d caused %d epochs in 20 s; all nodes share a valid view: %v", size, epochs, s.agreed(s.hosts))
		}
	}
}

// TestSurvivorYieldsToPreferredNode crashes all members of a group but one. The survivor passes the root's notice on to
// a dead leader. It has replaced no unheard leader, so it must yield when the preferred node is back.
func TestSurvivorYieldsToPreferredNode(t *testing.T) {
	s, group := startWithSeatlessGroup(t)
	each(group[:4], (*host).powerOff)
	s.agree(s.except(group[:4]...), time.Minute)
	group[0].powerOn()
	if !s.within(time.Minute, func() bool { return s.leaderOf(0, group[0].group) == group[0] }) {
		t.Errorf("the preferred node %s does not lead a minute after its return", group[0].name)
	}
}

// TestGroupReturnsToNewRootUnderLeaderWithoutRoute is TestGroupReturnsUnderLeaderWithoutRoute with a root that was
// elected during the outage.
func TestGroupReturnsToNewRootUnderLeaderWithoutRoute(t *testing.T) {
	s, group := startWithSeatlessGroup(t)
	s.partition(group...)
	s.Run(10 * time.Second)
	s.leaderOf(1, 0).powerOff()
	s.Run(10 * time.Second)
	s.partition()
	s.cutFromOtherGroups(group[0])
	if !s.within(30*time.Second, group[4].hasValidView) {
		t.Error("a healthy member has no valid view 30 s after the outage")
	}
}
