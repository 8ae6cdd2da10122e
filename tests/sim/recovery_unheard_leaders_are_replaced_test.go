package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/control/rules"
	"rollcall/tests/must"
)

// This file checks that a member takes over if its leader has no route to the other groups, so that the group stays in
// the view or returns to it (G8, G11).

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
		hasSeat := func(h *host) bool { return h.registers()[rules.SeatAt(1)].Serves() }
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

// expectReturnWithoutRoute ends the outage of a group but leaves its leader without a route. The given member must get
// a valid view.
func (s scenario) expectReturnWithoutRoute(leader, member *host) {
	s.t.Helper()
	s.partition()
	s.cutFromOtherGroups(leader)
	if !s.within(30*time.Second, member.hasValidView) {
		s.t.Error("a healthy member has no valid view 30 s after the outage")
	}
}

// TestGroupReturnsUnderLeaderWithoutRoute ends an outage of a group, except that its leader still lacks a route.
func TestGroupReturnsUnderLeaderWithoutRoute(t *testing.T) {
	s, group := startWithSeatlessGroup(t)
	s.partition(group...)
	s.Run(20 * time.Second)
	s.expectReturnWithoutRoute(group[0], group[4])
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
	s.expectReturnWithoutRoute(s.leaderOf(0, group[0].group), group[4])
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
	s.expectReturnWithoutRoute(group[0], group[4])
}

// TestGroupReturnsDespiteSecondFault ends the outage of a group while another fault begins. The group must return
// promptly and then keep its leader.
func TestGroupReturnsDespiteSecondFault(t *testing.T) {
	must.Suite(t, "long")
	for name, fault := range map[string]func(s scenario, leader *host, rest []*host){
		"none":     func(scenario, *host, []*host) {},
		"no route": func(s scenario, l *host, _ []*host) { s.cutFromOtherGroups(l) },
		"one route": func(s scenario, l *host, rest []*host) {
			s.cutFromOtherGroups(l)
			each(rest[1:], s.cutFromOtherGroups)
		},
		"cut from root": func(s scenario, l *host, _ []*host) { s.cut(l.id, s.leaderOf(1, 0).id, true) },
		"all cut from root": func(s scenario, l *host, _ []*host) {
			each(s.hostsIn(l.group), func(h *host) { s.cut(h.id, s.leaderOf(1, 0).id, true) })
		},
		"frames dropped": func(s scenario, l *host, _ []*host) {
			for _, other := range s.except(s.hostsIn(l.group)...) {
				s.net.link(0, l.id, other.id).loss = 1
			}
		},
	} {
		for _, c := range []struct {
			interval time.Duration
			size     int
		}{{20 * time.Millisecond, 3}, {100 * time.Millisecond, 2}, {100 * time.Millisecond, 5}, {time.Second, 5}} {
			for _, newRoot := range []bool{false, true} {
				if newRoot && name == "frames dropped" {
					continue // docs/guarantees.md lists this limit.
				}
				t.Run(fmt.Sprint(name, " ", c.interval, " size ", c.size, " new root ", newRoot), func(t *testing.T) {
					o := multiGroup(9, c.size)
					o.Kernel = true
					o.setTiming(c.interval, time.Millisecond)
					s := startCluster(t, o)
					group := s.hostsIn(8)
					s.partition(group...)
					s.Run(s.intervals(100))
					if newRoot {
						s.leaderOf(1, 0).powerOff()
					}
					s.Run(s.intervals(100))
					s.partition()
					leader, start := s.leaderOf(0, 8), s.Now
					rest := without(group, leader)
					fault(s, leader, rest)
					back := s.within(max(30*time.Second, s.intervals(120)), rest[0].hasValidView)
					if !back {
						t.Fatal("the group stays out")
					}
					if name == "cut from root" && s.Now-start > 8*time.Second {
						t.Error("the return takes more than 8 s")
					}
					leader = s.leaderOf(0, 8)
					if s.within(s.intervals(100), func() bool { return leader != s.leaderOf(0, 8) }) {
						t.Error("the leader changes after the return")
					}
				})
			}
		}
	}
}

// TestChangedGroupReturnsWithoutLeaderRoute ends the outage of a group whose members differ from those that the root
// knows. Its leader has no route to other groups, so a member must take over.
func TestChangedGroupReturnsWithoutLeaderRoute(t *testing.T) {
	for _, change := range []string{"grown", "shrunk"} {
		t.Run(change, func(t *testing.T) {
			s := startCluster(t, kernelPaced(layout(2, 2, 2, 2, 2, 2, 2, 7)))
			group, leader := s.hostsIn(7), s.leaderOf(0, 7)
			rest := without(group, leader)
			crash := func(h *host) {
				h.powerOff()
				s.Run(2 * time.Second)
			}
			if change == "grown" {
				each(rest, crash)
				each(rest, (*host).powerOn)
				s.until(s.Now+time.Minute, func() bool { return leader.tally.New.Len() > 2 })
			}
			s.partition(group...)
			s.Run(15 * time.Second)
			if change == "shrunk" {
				each(rest[2:], crash)
				rest[1].stopDaemon()
			}
			s.partition()
			s.cutFromOtherGroups(leader)
			if before := s.Epochs; !s.Until(3*time.Minute, rest[0].hasValidView) {
				t.Errorf("the group is still out after three minutes and %d epochs", s.Epochs-before)
			}
		})
	}
}

// TestReturningGroupKeepsHealthyLeader stalls a group's uplink 2 s or 15 s after its leader's request was forwarded.
func TestReturningGroupKeepsHealthyLeader(t *testing.T) {
	for _, cut := range []bool{false, true} {
		for _, stall := range []float64{0, 4} {
			var moved []uint64
			for seed := range uint64(16) {
				o := layout(2, 2, 2, 3)
				o.Kernel, o.Seed = true, seed%8
				s := startCluster(t, o)
				group, leader := s.hostsIn(3), s.leaderOf(0, 3)
				s.partition(group...)
				s.Run(5*time.Second + s.intervals(2.5*float64(seed%8)))
				s.partition()
				if cut {
					s.cutBoth(leader, s.root())
				}
				s.agree(s.hosts, time.Minute)
				s.Run(time.Duration(2+seed/8*13) * time.Second)
				if stall > 0 {
					s.stall(leader, Stall{Scope: ScopeUplink, Length: s.intervals(stall)})
				}
				s.Run(5 * time.Second)
				if s.leaderOf(0, 3) != leader {
					moved = append(moved, seed)
				}
			}
			if len(moved) > 0 {
				t.Errorf("cut %v, stall of %v intervals: the leader changed in seeds %v", cut, stall, moved)
			}
		}
	}
}

// TestReturningLeaderLosesRouteAfterReply cuts a returning leader off from other groups soon after its first reply.
func TestReturningLeaderLosesRouteAfterReply(t *testing.T) {
	for _, restart := range []bool{false, true} {
		for _, after := range []time.Duration{0, 300 * time.Millisecond, 2 * time.Second} {
			for seed := range uint64(2) {
				t.Run(fmt.Sprint(restart, " ", after, " ", seed), func(t *testing.T) {
					o := multiGroup(9, 3)
					o.Kernel, o.Seed = true, seed
					s := startCluster(t, o)
					group := s.hostsIn(8)
					s.partition(group...)
					if s.Run(5 * time.Second); restart { // The root forgets the group's addresses.
						voters := without(s.voters(), group...)
						for _, h := range voters {
							restartDaemons(h)
							s.Run(time.Second)
						}
					}
					s.Run(5*time.Second + s.intervals(5*float64(seed)))
					s.partition()
					leader := s.leaderOf(0, 8)
					member := without(group, leader)[0]
					s.cutBoth(leader, s.root())
					if !s.within(time.Minute, member.hasValidView) {
						t.Fatal("the group stays out")
					}
					s.Run(after)
					s.cutFromOtherGroups(leader)
					start, removed := s.Now, false
					s.Run(time.Second)
					s.within(time.Minute, func() bool {
						removed = removed || s.root().daemon.view.Group(8) == nil
						return member.hasValidView()
					})
					if d := s.Now - start; d > 6*time.Second || removed {
						t.Errorf("no valid view for %v; group removed: %v", d, removed)
					}
				})
			}
		}
	}
}
