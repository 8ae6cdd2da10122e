package sim

import (
	"fmt"
	"testing"
	"time"
)

// TestMemberOfLargeGroupReturnsWithinGracePeriod cuts off a member for half of the default grace period, while five
// slow daemons join. The member must be back before that period ends (J3).
func TestMemberOfLargeGroupReturnsWithinGracePeriod(t *testing.T) {
	const gracePeriod = 10 * time.Second
	for _, size := range []int{70, 130, 200} {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) {
			s := newScenario(t, defaultTiming(realisticGroup(size)))
			members, returning := s.hosts[:size-5], s.hosts[5]
			each(members, (*host).powerOn)
			s.agree(members, time.Minute)
			s.Run(5 * time.Second)
			s.partition(returning)
			s.After(gracePeriod/2, func() { s.partition() })
			bootAt, leader := s.Now+gracePeriod/2-500*time.Millisecond, s.leader()
			s.runTo("the removal", func() bool { return leader.daemon.view.Top.Len() < len(members) })
			removedAt := s.Now
			s.Run(bootAt - s.Now)
			s.joinSlowly(s.except(members...))
			s.require("the return", s.within(time.Minute, returning.hasValidView))
			t.Logf("the member was out of the view for %v", s.Now-removedAt)
			if s.Now-removedAt >= gracePeriod {
				t.Errorf("the member missed the grace period of %v", gracePeriod)
			}
		})
	}
}

// TestReturningMemberSharesNoLongWait puts a returning member into one batch with slow joining nodes.
func TestReturningMemberSharesNoLongWait(t *testing.T) {
	s := newScenario(t, defaultTiming(realisticGroup(130)))
	members, returning := s.hosts[:125], s.hosts[20]
	each(members, (*host).powerOn)
	s.agree(members, time.Minute)
	s.Run(20 * time.Second)
	s.partition(returning)
	s.Run(2 * time.Second)
	s.partition()
	s.runTo("the notice of the removal", func() bool { return returning.reg.Instance == 0 })
	began := s.Now
	s.joinSlowly(s.except(members...))
	if s.within(time.Minute, returning.hasValidView); s.Now-began < 2*time.Second || s.Now-began > 3*time.Second {
		t.Errorf("the member returns after %v, want one timeout of 2s", s.Now-began)
	}
}
