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

// TestLeaverWaitLastsOneSecond loses a leader's messages for less than a second after the removal (G17).
func TestLeaverWaitLastsOneSecond(t *testing.T) {
	for _, interval := range []time.Duration{time.Millisecond, 10 * time.Millisecond, 100 * time.Millisecond} {
		for _, ms := range []time.Duration{700, 800, 950} {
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

// TestLeaverWaitRestartsForEachLeaver lets the nodes of one group leave in turn, without any fault (G17).
func TestLeaverWaitRestartsForEachLeaver(t *testing.T) {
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

// TestLeaverWaitIgnoresAnsweredRequests lets a node leave just after the root has obtained a state with several
// requests. The leader's messages are then lost for much less than a second (G17).
func TestLeaverWaitIgnoresAnsweredRequests(t *testing.T) {
	o := multiGroup(9, 5)
	o.JoinWindow = 50 * time.Millisecond
	s := startCluster(t, o)
	leader := s.leaderOf(0, 8)
	members := without(s.hostsIn(8), leader)
	leavers, w := leaversFor(members[2:]...), s.watchLeavers(members[2:]...)
	for i, loss := range []time.Duration{900 * time.Millisecond, 400 * time.Millisecond} {
		leader.dropMessages = true
		s.leaveUntilRemoved(leader, members[2+i])
		s.Run(loss)
		leader.dropMessages = false
		s.until(s.Now+time.Second, func() bool { return allShowSize([]*host{s.root()}, len(s.hosts)-1-i) })
	}
	s.Run(5 * time.Second)
	w.expectKnown(s.except(members[2:]...), leavers)
}

// TestLeaverWaitOutlastsStall stalls the network after the root has the heartbeat reply, but before the message.
func TestLeaverWaitOutlastsStall(t *testing.T) {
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

// TestLeaverWaitEndsDuringSteadyLeaves checks that further leavers do not hide a crash while all messages are lost.
func TestLeaverWaitEndsDuringSteadyLeaves(t *testing.T) {
	s := startCluster(t, multiGroup(3, 16))
	leader := s.leaderOf(0, 2)
	nodes := without(s.hostsIn(2), leader)[3:]
	leader.dropMessages = true
	s.leaveUntilRemoved(leader, nodes[7]) // Otherwise the root derives the crash before any wait begins.
	nodes[0].powerOff()
	for _, h := range nodes[1:7] {
		h.command(control.OrderLeave, 0)
		s.Run(400 * time.Millisecond)
	}
	if allShowSize([]*host{s.root()}, len(s.hosts)) {
		t.Error("the root has not learned of any removal")
	}
}

// TestLeaverWaitEndsUnderBusyRoot lets the root's daemon run only every 750 ms while a leader's messages are lost.
func TestLeaverWaitEndsUnderBusyRoot(t *testing.T) {
	o := multiGroup(9, 5)
	o.Kernel = true
	s := startCluster(t, o)
	root, leader := s.root(), s.leaderOf(0, 8)
	members := without(s.hostsIn(8), leader)
	leader.dropMessages = true
	members[2].command(control.OrderLeave, 0)
	members[3].powerOff()
	for range 15 {
		root.stopDaemon()
		s.Run(700 * time.Millisecond)
		root.contDaemon()
		s.Run(50 * time.Millisecond)
	}
	if allShowSize([]*host{root}, len(s.hosts)) {
		t.Error("the root has not learned of any removal after 11 s")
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

// TestLeaverWaitRestartsForEachBallot lets the root lose its leadership at the end of the wait, and then regain it. The
// root must wait again (G17), and that wait must end although all of the leader's messages are lost.
func TestLeaverWaitRestartsForEachBallot(t *testing.T) {
	s := startCluster(t, multiGroup(3, 6))
	root, leader := s.root(), s.leaderOf(0, 2)
	leaver := without(s.hostsIn(2), leader)[4]
	isRemoved := func() bool { return allShowSize([]*host{root}, len(s.hosts)-1) }
	leader.dropMessages = true
	s.leaveUntilRemoved(leader, leaver)
	s.Run(1400 * time.Millisecond) // The root has sent its last request, and would give up in its next step.
	for _, next := range []*host{without(s.voters(), root, leader, leaver)[0], root} {
		s.root().transferRootTo(next)
		if isRemoved() || !s.within(time.Second, func() bool { return s.root() == next }) {
			t.Fatalf("invalid test setup: %s did not become the root during the wait", next.name)
		}
	}
	if s.within(time.Second, isRemoved) {
		t.Error("the root did not wait again under its new ballot")
	}
	if !s.within(time.Second, isRemoved) {
		t.Error("the root has not learned of the removal")
	}
}
