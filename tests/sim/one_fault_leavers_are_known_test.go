package sim

import (
	"fmt"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// This file checks that every group can distinguish a node that left gracefully from a node that failed (G17).

// TestEveryGroupLearnsOfLeaversWithTheEpoch lets nodes of every role leave while another node crashes (G17). At the
// short interval, heartbeat replies reach the root before messages do.
func TestEveryGroupLearnsOfLeaversWithTheEpoch(t *testing.T) {
	roles := []func(scenario) *host{
		func(s scenario) *host { return s.ordinaryMemberOf(s.Groups[1]) },
		func(s scenario) *host { return s.leaderOf(0, s.Groups[1]) },
		func(s scenario) *host { return s.leaderOf(1, 0) },
	}
	for _, interval := range []time.Duration{time.Millisecond, 100 * time.Millisecond} {
		for seed := range uint64(6) {
			o := multiGroup(3, 6)
			o.Seed = seed
			o.setTiming(interval, 3*time.Millisecond)
			s := startCluster(t, o)
			leaver, crashed := roles[int(seed)%len(roles)](s), s.ordinaryMemberOf(s.Groups[2])
			leavers, w := leaversFor(leaver), s.watchLeavers(leaver)
			leaver.command(protocol.CommandLeave, 0)
			crashed.powerOff()
			s.agree(s.except(leaver, crashed), 10*time.Second)
			w.expectKnown(s.except(leaver, crashed), leavers)
		}
	}
}

// TestGroupThatLeavesAsAWholeIsReported lets all nodes of a group leave, simultaneously or one after another.
func TestGroupThatLeavesAsAWholeIsReported(t *testing.T) {
	for _, size := range []int{1, 4} {
		for _, gap := range []time.Duration{0, 20 * time.Millisecond, 2 * time.Second} {
			t.Run(fmt.Sprint(size, " nodes ", gap, " apart"), func(t *testing.T) {
				o := multiGroup(4, size)
				o.Founders, o.Contacts = 3, 3
				s := startCluster(t, o)
				group := s.hostsIn(s.Groups[3])
				leavers, w := leaversFor(group...), s.watchLeavers()
				for _, h := range group {
					h.command(protocol.CommandLeave, 0)
					s.Run(gap)
				}
				s.agree(s.except(group...), 30*time.Second)
				s.Run(time.Second)
				w.expectKnown(s.except(group...), leavers)
			})
		}
	}
}

// TestLateFarewellReachesEveryNode delivers the message of a group's last member to a contact only after the epoch
// without that group.
func TestLateFarewellReachesEveryNode(t *testing.T) {
	o := multiGroup(4, 2)
	o.Founders, o.Contacts = 3, 3
	s := startCluster(t, o)
	group := s.hostsIn(s.Groups[3])
	leavers, w := leaversFor(group...), s.watchLeavers()
	each(group, (*host).powerOff)
	s.agree(s.except(group...), 30*time.Second)
	s.Run(10 * time.Second) // Let the seats settle, so that no further epoch carries the leavers.
	contact := s.ranked[0]
	if contact == s.leaderOf(1, 0) {
		contact = s.ranked[1]
	}
	farewell := &protocol.Message{Kind: protocol.MessageLeft, Cluster: "sim", Group: s.Groups[3], From: group[0].peer, Left: leavers}
	contact.inject(farewell)
	s.Run(time.Second)
	w.expectKnown(s.except(group...), leavers)
}

// TestRestartedDaemonLearnsOfLeavers lets a node leave while a daemon of another group is down.
func TestRestartedDaemonLearnsOfLeavers(t *testing.T) {
	s := startCluster(t, multiGroup(3, 4))
	leaver, observer := s.ordinaryMemberOf(s.Groups[1]), s.ordinaryMemberOf(s.Groups[2])
	leavers, w := leaversFor(leaver), s.watchLeavers(leaver)
	observer.killDaemon()
	leaver.command(protocol.CommandLeave, 0)
	s.expect("the node has left", func() bool { return allShowSize(s.except(leaver, observer), len(s.hosts)-1) })
	s.Run(time.Second)
	observer.startDaemon()
	s.agree(s.except(leaver), 10*time.Second)
	w.expectKnown([]*host{observer}, leavers)
}

// TestCrashSoonAfterRejoinIsNotGraceful checks that a leave notice applies to one incarnation only.
func TestCrashSoonAfterRejoinIsNotGraceful(t *testing.T) {
	s := startGroup(t, 5, 3)
	node := s.followers(1)[0]
	leavers, w := leaversFor(node), s.watchLeavers()
	node.command(protocol.CommandLeave, 0)
	s.expect("the node has left", func() bool { return s.agreed(s.except(node)) && node.reg.State == rules.RegisterVacant })
	node.command(protocol.CommandJoin, 0)
	s.expectAgreement("the node has rejoined", s.hosts)
	node.powerOff()
	s.expectAgreement("the node is removed", s.except(node))
	w.expectKnown(s.except(node), leavers)
}

// TestLeaverOutlastsStall stalls the network just as the root proposes the epoch without a leaver (G17).
func TestLeaverOutlastsStall(t *testing.T) {
	for _, stall := range []time.Duration{2 * time.Second, 5 * time.Second} {
		for _, lost := range []bool{false, true} {
			for seed := range uint64(2) {
				t.Run(fmt.Sprint(stall, " lost ", lost, " ", seed), func(t *testing.T) {
					o := multiGroup(9, 3)
					o.Kernel, o.Seed = true, seed
					s := startCluster(t, o)
					root, leaver := s.root(), without(s.hostsIn(7), s.leaderOf(0, 7))[1]
					leavers, w := leaversFor(leaver), s.watchLeavers(leaver)
					leaver.command(protocol.CommandLeave, 0)
					r := root.kernel.Registers[rules.SeatAt(1)]
					s.until(s.Now+5*time.Second, func() bool { return r.Accepted.Seq != r.Committed.Seq })
					if !lost { // The proposal reaches the voters.
						s.stall(root, Stall{Scope: ScopeLink, Direction: Inbound, Length: time.Second})
						s.Run(time.Millisecond)
					}
					s.stallLinks(stall, s.hosts...)
					s.agree(s.except(leaver), time.Minute)
					s.Run(5 * time.Second)
					w.expectKnown(s.except(leaver), leavers)
				})
			}
		}
	}
}

// leaveUntilRemoved lets a node leave, and returns when its leader has decided the next view.
func (s scenario) leaveUntilRemoved(leader, leaver *host) {
	seq := leader.reg.Committed.Seq
	leaver.command(protocol.CommandLeave, 0)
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
					h.command(protocol.CommandLeave, 0)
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

// TestLeaverIsKnownAlthoughRootCrashes crashes the root shortly after a node of another group has asked to leave (G17).
func TestLeaverIsKnownAlthoughRootCrashes(t *testing.T) {
	for delay := time.Duration(0); delay < time.Second; delay += delay/3 + time.Millisecond {
		t.Run(delay.String(), func(t *testing.T) {
			s := startCluster(t, multiGroup(3, 5))
			root := s.root()
			leaver := s.ordinaryMemberOf((root.group + 1) % 3)
			leavers, w := leaversFor(leaver), s.watchLeavers()
			leaver.command(protocol.CommandLeave, 0)
			s.Run(delay)
			root.powerOff()
			s.Run(10 * time.Second)
			w.expectKnown(s.except(leaver, root), leavers)
		})
	}
}

// TestLeaderAndMembersLeaveGracefully lets a group's members leave, and its leader at various times after them (G17).
func TestLeaderAndMembersLeaveGracefully(t *testing.T) {
	for _, interval := range []time.Duration{2 * time.Millisecond, 100 * time.Millisecond} {
		for _, members := range []int{2, 4} {
			for _, gap := range []time.Duration{0, 1, 3, 5, 6, 8} {
				t.Run(fmt.Sprint(interval, " ", members, " members ", int(gap), " intervals before"), func(t *testing.T) {
					o := multiGroup(4, 5)
					o.Founders, o.Contacts, o.Virtual = 3, 3, interval > 2*time.Millisecond
					o.setTiming(interval, 3*time.Millisecond)
					s := startCluster(t, o)
					if o.Virtual {
						s.vmChecker.Create(s.hosts[0].machines, "vc", 20, "")
						s.awaitVMs(20, s.hosts...)
					}
					leader := s.leaderOf(0, 3)
					all := append(without(s.hostsIn(3), leader)[:members], leader)
					leavers, w := leaversFor(all...), s.watchLeavers(all...)
					command(protocol.CommandLeave, all[:members]...)
					s.Run(gap * interval)
					command(protocol.CommandLeave, leader)
					s.agree(s.except(all...), 30*time.Second)
					s.Run(time.Second)
					w.expectKnown(s.except(all...), leavers)
				})
			}
		}
	}
}
