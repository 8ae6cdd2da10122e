package sim

import (
	"fmt"
	"testing"
	"time"

	"rollcall/control"
)

// leaveUntilRemoved lets a node leave, and returns when its leader has decided the next view.
func (s scenario) leaveUntilRemoved(leader, leaver *host) {
	seq := leader.reg.Committed.Seq
	leaver.command(control.OrderLeave, 0)
	s.until(s.Now+time.Second, func() bool { return leader.reg.Committed.Seq > seq })
}

// TestLeaverOutlastsLostMessages loses a leader's messages for some time after the removal (G17).
func TestLeaverOutlastsLostMessages(t *testing.T) {
	for _, interval := range []time.Duration{time.Millisecond, 10 * time.Millisecond, 100 * time.Millisecond} {
		for _, ms := range []time.Duration{700, 5000} {
			t.Run(fmt.Sprint(interval, " ", ms*time.Millisecond), func(t *testing.T) {
				o := multiGroup(3, 6)
				o.setTiming(interval, 5*time.Millisecond)
				s := startCluster(t, o)
				leader := s.leaderOf(0, 2)
				leaver := without(s.hostsIn(2), leader)[4]
				leavers, w := leaversFor(leaver), s.watchLeavers(leaver)
				leader.dropMessages = true
				s.leaveUntilRemoved(leader, leaver)
				s.Run(ms * time.Millisecond)
				leader.dropMessages = false
				s.Run(2 * time.Second)
				w.expectKnown(s.except(leaver), leavers)
			})
		}
	}
}

// TestSteadyLeaversAreReported lets the nodes of one group leave in turn, without any fault (G17).
func TestSteadyLeaversAreReported(t *testing.T) {
	for _, interval := range []time.Duration{time.Millisecond, 100 * time.Millisecond} {
		for _, gap := range []time.Duration{300 * time.Millisecond, 400 * time.Millisecond} {
			t.Run(fmt.Sprint(interval, " ", gap), func(t *testing.T) {
				o := multiGroup(3, 16)
				o.setTiming(interval, 5*time.Millisecond)
				s := startCluster(t, o)
				nodes := without(s.hostsIn(2), s.leaderOf(0, 2))[3:]
				leavers, w := leaversFor(nodes...), s.watchLeavers(nodes...)
				for _, h := range nodes {
					h.command(control.OrderLeave, 0)
					s.Run(gap)
				}
				s.agree(s.except(nodes...), 10*time.Second)
				w.expectKnown(s.except(nodes...), leavers)
			})
		}
	}
}

// TestLeaverOutlastsStallBeforeMessage stalls the network after the root has the heartbeat reply, but before the
// message.
func TestLeaverOutlastsStallBeforeMessage(t *testing.T) {
	for _, ms := range []time.Duration{400, 700, 1000, 1500, 3000} {
		t.Run(fmt.Sprint(ms*time.Millisecond), func(t *testing.T) {
			s := startCluster(t, multiGroup(9, 5))
			leader := s.leaderOf(0, 8)
			leaver := without(s.hostsIn(8), leader)[3]
			leavers, w := leaversFor(leaver), s.watchLeavers(leaver)
			leader.dropMessages = true
			s.leaveUntilRemoved(leader, leaver)
			s.Run(150 * time.Millisecond)
			leader.dropMessages = false
			s.stallLinks(ms*time.Millisecond, s.hosts...)
			s.Run(15 * time.Second)
			w.expectKnown(s.except(leaver), leavers)
		})
	}
}

// TestLeaverBypassesCut cuts only the path between the root and the leaver's leader (G16, G17).
func TestLeaverBypassesCut(t *testing.T) {
	o := multiGroup(4, 5)
	o.Seed = 0
	o.setTiming(time.Millisecond, 5*time.Millisecond)
	s := startCluster(t, o)
	leader := s.leaderOf(0, 2)
	leaver := without(s.hostsIn(2), leader)[3]
	leavers, w := leaversFor(leaver), s.watchLeavers(leaver)
	s.cutBoth(s.root(), leader)
	s.Run(time.Second)
	s.leaveUntilRemoved(leader, leaver)
	s.Run(3 * time.Second)
	w.expectKnown(s.except(leaver), leavers)
}
