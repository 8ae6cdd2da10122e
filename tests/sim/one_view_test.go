package sim

import (
	"testing"
	"time"

	"rollcall/control"
)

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
				s := newScenario(t, o)
				each(s.hosts, (*host).powerOn)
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
				s.afterStep = func(_ *host, _ *control.HostInput, out *control.HostOutput) {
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
