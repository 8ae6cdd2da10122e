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
