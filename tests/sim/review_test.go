package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/control"
)

func startFar(t *testing.T, seed uint64, size int, interval time.Duration, change func(*Options)) scenario {
	o := multiGroup(4, size)
	o.Seed, o.Kernel = seed, true
	o.setTiming(interval, min(time.Millisecond, interval/2))
	if change != nil {
		change(&o)
	}
	s := newScenario(t, o)
	each(s.hosts, (*host).powerOn)
	s.agree(s.hosts, 5*time.Minute)
	s.Run(15 * time.Second)
	s.agree(s.hosts, time.Minute)
	clear(s.ledger.epochs.liveRemoved)
	return s
}

// watch runs for d, and returns how long h had no valid view and how often its group changed its leader.
func (s scenario) watch(h *host, d time.Duration) (invalid time.Duration, changes int) {
	last := s.leaderOf(0, h.group)
	for end := s.Now + d; s.Now < end && s.Run(20*time.Millisecond); {
		if !h.hasValidView() {
			invalid += 20 * time.Millisecond
		}
		if l := s.leaderOf(0, h.group); l != nil && l != last {
			last, changes = l, changes+1
		}
	}
	return invalid, changes
}

// startSeatless starts nine groups of five, and returns the hosts of a group without a seat, in the order of their
// slots. No member of that group can relay the root's heartbeats. The first host of every group may be preferred.
func startSeatless(t *testing.T, prefer bool) (scenario, []*host) {
	s := startFar(t, 1, 5, 100*time.Millisecond, func(o *Options) {
		o.Hosts, o.Groups = 45, multiGroup(9, 5).Groups
		for id := 0; prefer && id < o.Hosts; id += 5 {
			_, _, name := o.identify(id)
			o.Prefer = append(o.Prefer, name)
		}
	})
	for _, group := range s.Groups {
		g := s.hostsIn(group)
		if !slices.ContainsFunc(g, func(h *host) bool { return h.registers()[control.SeatAt(1)].Serves() }) {
			slices.SortFunc(g, func(a, b *host) int { return int(a.reg.Slot) - int(b.reg.Slot) })
			return s, g
		}
	}
	t.Fatal("the scenario needs a group without a seat")
	return s, nil
}

func TestReviewPreferredLeaderWithoutRoute(t *testing.T) {
	for _, prefer := range []bool{false, true} {
		t.Run(fmt.Sprint("prefer=", prefer), func(t *testing.T) {
			s, g := startSeatless(t, prefer)
			s.cutFromOtherGroups(g[0])
			if invalid, changes := s.watch(g[4], 3*time.Minute); invalid > 4*time.Second {
				t.Errorf("a healthy member had no valid view for %v of 3 minutes, with %d changes of leader", invalid, changes)
			}
			s.expectNoLiveRemoved("")
		})
	}
}

func TestReviewUnheardGroupIsRemovedAtAnyInterval(t *testing.T) {
	for _, ms := range []time.Duration{100, 300, 500, 1000} {
		t.Run(fmt.Sprint(ms*time.Millisecond), func(t *testing.T) {
			s := startFar(t, 1, 5, ms*time.Millisecond, nil)
			root := s.leaderOf(1, 0)
			for _, h := range s.hostsIn(3) {
				for _, other := range s.except(s.hostsIn(3)...) {
					s.net.link(0, h.id, other.id).loss = 1
				}
			}
			at := s.Now
			if !s.within(3*time.Minute, func() bool { return root.daemon.view.Group(3) == nil }) {
				t.Error("the group stays in the view for 3 minutes")
			}
			t.Log(s.Now - at)
		})
	}
}

// TestReviewLeaderWithoutRouteAfterOutage ends an outage of a group, except that its leader still lacks a route.
func TestReviewLeaderWithoutRouteAfterOutage(t *testing.T) {
	s, g := startSeatless(t, false)
	s.partition(g...)
	s.Run(20 * time.Second)
	s.partition()
	s.cutFromOtherGroups(g[0])
	if !s.within(time.Minute, g[4].hasValidView) {
		t.Error("a healthy member has no valid view a minute after the outage")
	}
}

// TestReviewRouteFaultsInARow takes the route from a leader, restores it, and then takes it from the successor.
func TestReviewRouteFaultsInARow(t *testing.T) {
	s, g := startSeatless(t, false)
	s.cutFromOtherGroups(g[0])
	s.Run(4 * time.Second)
	s.partition()
	s.agree(s.hosts, time.Second)
	s.Run(2 * time.Second)
	s.cutFromOtherGroups(s.leaderOf(0, g[0].group))
	s.Run(time.Minute)
	s.expectNoLiveRemoved("")
}

// TestReviewRemovedNodeAsksFirst reconnects a removed node as its group loses its quorum. That node is already asking
// the root, whereas the survivors begin only after LostAfter.
func TestReviewRemovedNodeAsksFirst(t *testing.T) { reformBesideRemovedNode(t, false, false) }

// TestReviewSurvivorOfOlderRelease lets the removed node ask after the survivors. Like the released daemons, it reports
// the ballot that it has promised, which its own candidacy has raised.
func TestReviewSurvivorOfOlderRelease(t *testing.T) {
	for _, released := range []bool{false, true} {
		t.Run(fmt.Sprint("released=", released), func(t *testing.T) { reformBesideRemovedNode(t, true, released) })
	}
}

func reformBesideRemovedNode(t *testing.T, asksLast, released bool) {
	s, g := startWithLargeGroup(t, 1, false)
	leader, root := s.leaderOf(0, 3), s.leaderOf(1, 0)
	rest := without(g, leader)
	old, rest := rest[0], rest[1:]
	s.partition(old)
	s.agree(s.except(old), time.Minute)
	s.Run(5 * time.Second)
	var delayed []control.Envelope
	s.afterStep = func(h *host, in *control.HostInput, out *control.HostOutput) {
		for i := range out.Messages {
			m := &out.Messages[i].Message
			if released && h == old && m.Kind == control.MessageJoin && m.Level == 0 && m.Standing != nil && m.Standing.Ballot != 0 {
				m.Standing.Ballot = h.reg.Promised
			}
		}
		if h == old && asksLast {
			delayed, out.Messages = append(delayed, out.Messages...), nil
		}
		if m := in.Message; asksLast && h == root && m != nil && m.Kind == control.MessageJoin && m.Level == 0 {
			asksLast = false
			s.After(s.Interval, func() {
				for i := range delayed {
					old.SendMessage(&delayed[i])
				}
			})
		}
	}
	removed, dead := old.reg.Incarnation, []*host{leader, rest[0], rest[1], rest[2]}
	each(dead, (*host).powerOff)
	s.Run(s.intervals(2))
	s.partition()
	for _, h := range rest {
		s.cutBoth(old, h)
	}
	s.within(time.Minute, func() bool { return max(old.reg.Promised, rest[3].reg.Promised, rest[4].reg.Promised).Generation() > 1 })
	s.partition()
	s.agree(s.except(dead...), time.Minute)
	if old.reg.Incarnation == removed {
		t.Errorf("G4: the removed incarnation of %s is a member again", old.name)
	}
}
