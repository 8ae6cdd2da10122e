package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/control"
)

// TestReturningGroupShowsNoDeadNode cuts a group off until the root removes it. One member has joined just before,
// and another crashes meanwhile. A new root must not bring the group back with a view that it never saw reported.
func TestReturningGroupShowsNoDeadNode(t *testing.T) {
	for _, delay := range []time.Duration{0, 5 * time.Second} {
		t.Run(fmt.Sprint("states lost for ", delay), func(t *testing.T) {
			o := multiGroup(9, 5)
			o.Kernel = true
			s := startCluster(t, o)
			group, root, head := s.hostsIn(8), s.leaderOf(1, 0), s.ledger.head
			rest := without(group, s.leaderOf(0, 8))
			dead := rest[0].reg.Slot
			s.crash(time.Minute, rest[1])
			s.Run(5 * time.Second)
			s.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
				if h.group == 8 && !slices.Contains(rest, h) {
					out.Messages = slices.DeleteFunc(out.Messages, func(e control.Envelope) bool { return s.hostOf(e.To).group != 8 })
				}
			}
			rest[1].powerOn()
			s.expect("the group has admitted the node", func() bool { return rest[0].reg.Committed.Members.Len() == 5 })
			s.afterStep = nil
			s.partition(group...)
			s.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
				if h == root && !h.kernel.Registers[control.SeatAt(1)].Accepted.New.Has(8) {
					out.Messages = nil
				}
			}
			s.expect("the group is removed", func() bool { return s.ledger.head != head && !s.ledger.head.proposal.New.Has(8) })
			root.powerOff()
			rest[0].powerOff()
			s.Run(15 * time.Second)
			leader := s.leaderOf(0, 8)
			if leader == nil || leader.reg.Committed.Members.Len() != 4 || s.ledger.epochs.latest.Group(8) != nil {
				t.Fatal("invalid test setup: the group has not changed while it was out of the view")
			}
			seq := leader.reg.Committed.Seq
			s.net.heal()
			until := s.Now + delay
			s.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
				if h.group == 8 && s.Now < until {
					out.Messages = slices.DeleteFunc(out.Messages, func(e control.Envelope) bool {
						return e.Message.Kind == control.MessageContent
					})
				}
			}
			s.expect("the group is back", func() bool { return s.ledger.epochs.latest.Group(8) != nil })
			if g := s.ledger.epochs.latest.Group(8); g.Member(dead) != nil && g.Member(dead).Name == rest[0].name {
				t.Errorf("the group returns with view %d and the dead node %s, but its leader reports view %d", g.Seq, rest[0].name, seq)
			}
		})
	}
}

// TestStoppedGroupAndSecondFaultBlockNoRoot stops the daemons of one group, and later restarts all others, so that no
// node knows the last epoch. A second fault must not keep the root from removing the stopped group.
func TestStoppedGroupAndSecondFaultBlockNoRoot(t *testing.T) {
	for name, fault := range map[string]func(scenario){
		"none":           func(scenario) {},
		"dead leader":    func(s scenario) { s.leaderOf(0, 7).powerOff() },
		"dead root":      func(s scenario) { s.leaderOf(1, 0).powerOff() },
		"dead group":     func(s scenario) { each(s.hostsIn(7), (*host).powerOff) },
		"leaving leader": func(s scenario) { command(control.OrderLeave, s.leaderOf(0, 7)) },
		"leaving group":  func(s scenario) { command(control.OrderLeave, s.hostsIn(7)...) },
	} {
		t.Run(name, func(t *testing.T) {
			o := multiGroup(9, 3)
			o.Kernel = true
			s := startCluster(t, o)
			each(s.hostsIn(8), (*host).killDaemon)
			s.Run(time.Minute)
			rest := s.except(s.hostsIn(8)...)
			each(rest, (*host).killDaemon)
			each(rest, (*host).startDaemon)
			s.Run(2 * time.Second)
			fault(s)
			if !s.within(time.Minute, func() bool {
				return s.ledger.epochs.latest.Group(8) == nil && slices.ContainsFunc(rest, (*host).hasValidView)
			}) {
				t.Fatal("the root publishes no epoch for a minute")
			}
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
					command(control.OrderLeave, all[:members]...)
					s.Run(gap * interval)
					command(control.OrderLeave, leader)
					s.agree(s.except(all...), 30*time.Second)
					s.Run(time.Second)
					w.expectKnown(s.except(all...), leavers)
				})
			}
		}
	}
}
