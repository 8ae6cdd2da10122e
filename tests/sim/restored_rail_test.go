package sim

import (
	"testing"
	"time"

	"rollcall/control"
)

// TestRailIsRestoredInNextInstance shuts a cluster down and bootstraps it between two checks of the rails. The
// new instance reuses the ballot of the previous one, but counts its rounds from 1.
func TestRailIsRestoredInNextInstance(t *testing.T) {
	o := defaults(1)
	o.Rails = 2
	s := startGroupWith(t, o)
	s.Run(time.Minute)
	follower := s.hosts[4]
	follower.killDaemon()
	follower.startDaemon() // Its first check of the rails sees a high round.
	s.Run(100 * time.Millisecond)
	ballot := follower.reg.BeatBallot

	s.leader().command(control.OrderShutdown, 0)
	s.Run(200 * time.Millisecond)
	command(control.OrderJoin, s.hosts...)
	s.agree(s.hosts, time.Minute)
	if follower.reg.Instance != 2 || follower.reg.BeatBallot != ballot {
		t.Fatalf("the scenario needs a new instance with the same ballot:\n%s", s.Describe())
	}
	s.cutRail(1, follower, true)
	s.expect("the follower reports the lost rail", func() bool { return !follower.lostRails()[1].Empty() })
	s.cutRail(1, follower, false)
	if !s.Until(20*time.Second, func() bool { return follower.lostRails()[1].Empty() }) {
		t.Error("the rail is still reported as lost 20 s after its repair")
	}
}

// TestRejoinedNodeReportsRestoredRail cuts a follower's rails one after the other, and then repairs both. The follower
// has named its leader in an event about a lost rail, so it must also report the repair.
func TestRejoinedNodeReportsRestoredRail(t *testing.T) {
	o := defaults(1)
	o.Rails = 2
	s := startGroupWith(t, o)
	follower, restored := s.followers(1)[0], false
	s.cutRail(1, follower, true)
	s.expect("the follower reports the lost rail", func() bool { return !follower.lostRails()[1].Empty() })
	s.cutRail(0, follower, true)
	s.agree(s.except(follower), time.Minute)
	s.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
		restored = restored || h == follower && hasEvent(out, control.EventRailBack)
	}
	s.net.heal()
	s.agree(s.hosts, time.Minute)
	if s.Run(20 * time.Second); !restored {
		t.Error("the follower never reports that the rail works again")
	}
}

// TestRejoinRestoresNoDeadRail lets a follower with a dead rail leave and rejoin under the same leader. The rail stays
// dead, so the follower must not report a repair.
func TestRejoinRestoresNoDeadRail(t *testing.T) {
	for away := 100 * time.Millisecond; away < 1500*time.Millisecond; away += 100 * time.Millisecond {
		o := defaults(1)
		o.setTiming(100*time.Millisecond, 5*time.Millisecond)
		o.Rails = 2
		s := startGroupWith(t, o)
		follower := s.followers(1)[0]
		s.cutRail(1, follower, true)
		s.expect("the follower reports the lost rail", func() bool { return !follower.lostRails()[1].Empty() })
		s.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
			if h == follower && hasEvent(out, control.EventRailBack) {
				t.Errorf("away for %v: the follower reports the dead rail as restored at %v", away, s.Now)
			}
		}
		command(control.OrderLeave, follower)
		s.Run(away)
		command(control.OrderJoin, follower)
		s.agree(s.hosts, time.Minute)
		s.Run(5 * time.Second)
	}
}

// TestNodeThatLeftShowsNoLostRail repairs a rail after its node has left. That node no longer checks its rails, so its
// status must not keep the last result.
func TestNodeThatLeftShowsNoLostRail(t *testing.T) {
	o := defaults(1)
	o.Rails = 2
	s := startGroupWith(t, o)
	follower := s.followers(1)[0]
	s.cutRail(1, follower, true)
	s.expect("the follower reports the lost rail", func() bool { return !follower.lostRails()[1].Empty() })
	command(control.OrderLeave, follower)
	s.Run(3 * time.Second)
	s.cutRail(1, follower, false)
	if s.Run(time.Minute); !follower.lostRails()[1].Empty() {
		t.Error("the rail is still reported as lost a minute after its repair")
	}
}
