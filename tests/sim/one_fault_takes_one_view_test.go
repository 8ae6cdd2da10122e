package sim

import (
	"testing"
	"time"

	"rollcall/control/protocol"
)

// This file checks that nodes of one group that fail at about the same time are removed in the same view (G7).

// TestCrashWithinWindow crashes four hosts simultaneously, or three hosts less than an interval apart.
func TestCrashWithinWindow(t *testing.T) {
	for count, gap := range map[int]float64{4: 0, 3: 0.75} {
		s := startGroup(t, 16, 3)
		victims, removals := s.followers(count), s.removals()
		gone := slotsOf(victims...)
		for _, h := range victims {
			h.powerOff()
			s.Run(s.intervals(gap))
		}
		s.expectAgreement("the survivors agree", s.except(victims...))
		s.expectOneRemoval(removals(), 1, gone)
	}
}

// TestStaggeredCrashesTakeOneView crashes two hosts less than an interval apart, at every phase of a round (G6, G7).
func TestStaggeredCrashesTakeOneView(t *testing.T) {
	for _, order := range []string{"two members", "leader first", "leader last"} {
		for i := range 32 {
			o := defaults(uint64(i))
			o.Hosts, o.Kernel, o.Disk = 7, true, 50*time.Millisecond
			s := startGroupWith(t, o)
			s.Run(time.Duration(i%8) * s.Interval / 8)
			others := s.except(s.leader())
			a, b := others[i%6], others[(i+1)%6]
			switch order {
			case "leader first":
				a = s.leader()
			case "leader last":
				b = s.leader()
			}
			removals, gap := s.removals(), time.Duration(1+i/8)*s.Interval/5
			a.powerOff()
			s.Run(gap)
			b.powerOff()
			s.agree(s.except(a, b), 10*time.Second)
			s.checkRemovalViews(removals(), 2, order != "two members")
			if v := s.takeViolation(); v != nil {
				t.Errorf("%s, seed %d, %v apart: %v", order, i, gap, v)
			}
		}
	}
}

// TestLeaderAndMemberFailInOneView crashes a group's leader and one of its members at the same instant (G7).
func TestLeaderAndMemberFailInOneView(t *testing.T) {
	for _, groups := range []int{1, 3} {
		for _, size := range []int{5, 8} {
			for victim := 1; victim < size; victim++ {
				o := multiGroup(groups, size)
				if groups == 1 {
					o.Groups, o.Top = nil, 0
				}
				o.Kernel, o.Seed = true, uint64(victim)
				s := boot(t, o)
				s.agree(s.hosts, time.Minute)
				s.Run(10*time.Second + s.upto(s.Interval))
				group := s.hosts[len(s.hosts)-1].group
				leader := s.leaderOf(0, group)
				var member *host
				for _, h := range s.hostsIn(group) {
					if int(h.reg.Slot) == (int(leader.reg.Slot)+victim)%size {
						member = h
					}
				}
				between := map[uint64]bool{}
				s.afterStep = func(_ *host, _ *protocol.HostInput, out *protocol.HostOutput) {
					if out.View != nil && out.View.Top.Len() == len(s.hosts)-1 {
						between[out.View.Epoch()] = true
					}
				}
				leader.powerOff()
				member.powerOff()
				s.agree(s.except(leader, member), 30*time.Second)
				if len(between) > 0 {
					t.Errorf("%d groups of %d, %s and %s: the epochs %v lack only one of them", groups, size, leader.name, member.name, between)
				}
			}
		}
	}
}
