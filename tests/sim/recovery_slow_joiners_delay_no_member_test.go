package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/protocol"
)

// This file checks how long a leader waits for slow joining nodes.

// bootUntilRoster starts the hosts, and stops each daemon just before it reads its first roster.
func (s scenario) bootUntilRoster(hosts []*host) {
	each(hosts, (*host).powerOn)
	s.runTo("a roster for each host", func() bool {
		for _, h := range hosts {
			if slices.ContainsFunc(h.daemon.inbox, func(m *protocol.Message) bool { return m.Kind == protocol.MessageRoster }) {
				h.stopDaemon()
				hosts = without(hosts, h)
			}
		}
		return len(hosts) == 0
	})
}

// resumeSlowly resumes one daemon every 1.5 s.
func (s scenario) resumeSlowly(hosts []*host) {
	for i, h := range hosts {
		s.After(time.Duration(i+1)*1500*time.Millisecond, h.contDaemon)
	}
}

// joinSlowly starts the hosts, and lets one after another confirm its first roster.
func (s scenario) joinSlowly(hosts []*host) {
	s.bootUntilRoster(hosts)
	s.resumeSlowly(hosts)
}

// TestSlowJoinersShareOneView checks that a large group waits while confirmations keep arriving, but not for a daemon
// that stays silent, and not without end.
func TestSlowJoinersShareOneView(t *testing.T) {
	for _, c := range []struct {
		joiners, resumed, admitted int
		within                     time.Duration
	}{{61, 9, 1, 3 * time.Second}, {130, 1, 1, 4500 * time.Millisecond}, {130, 3, 3, 7 * time.Second}, {62, 9, 2, 5 * time.Second}} {
		s := newScenario(t, defaultTiming(realisticGroup(3+c.joiners)))
		founders, joiners := s.hosts[:3], s.hosts[3:]
		each(founders, (*host).powerOn)
		s.agree(founders, time.Minute)
		s.Run(5 * time.Second)
		s.bootUntilRoster(joiners)
		s.resumeSlowly(joiners[:c.resumed])
		admitted := func() int { return founders[0].daemon.view.Top.Len() - len(founders) }
		if s.within(c.within, func() bool { return admitted() > 0 }); admitted() != c.admitted {
			t.Errorf("%+v: the first view admits %d", c, admitted())
		}
	}
}

// TestSlowJoinersDelayNoReturningMember covers a short outage, after which the member must be back well within the
// default grace period of 10 s (J3).
func TestSlowJoinersDelayNoReturningMember(t *testing.T) {
	s := newScenario(t, defaultTiming(realisticGroup(17)))
	members, returning := s.hosts[:8], s.hosts[5]
	each(members, (*host).powerOn)
	s.agree(members, time.Minute)
	s.Run(5 * time.Second)
	s.partition(returning)
	s.Run(2 * time.Second)
	s.joinSlowly(s.except(members...))
	s.partition()
	began := s.Now
	if s.within(time.Minute, returning.hasValidView); s.Now-began > 5*time.Second {
		t.Errorf("the member returns %v after its link, want at most 5s", s.Now-began)
	}
}

// TestSlowJoinersDelayNoGroupLeader crashes the leader of a running group while other groups join.
func TestSlowJoinersDelayNoGroupLeader(t *testing.T) {
	s := newScenario(t, defaultTiming(withThreeFounders(3, 3, 3, 5, 1, 1, 1, 1, 1, 1, 1, 1)))
	members := s.hosts[:14]
	each(members, (*host).powerOn)
	s.agree(members, time.Minute)
	s.Run(20 * time.Second)
	s.joinSlowly(s.except(members...))
	follower, began := s.followerIn(3), s.Now
	s.leaderOf(0, 3).powerOff()
	s.require("the end of the lease", s.within(time.Second, func() bool { return !follower.hasValidView() }))
	if s.within(time.Minute, follower.hasValidView); s.Now-began > 3*time.Second {
		t.Errorf("the group has a valid view %v after the crash, want at most 3s", s.Now-began)
	}
}
