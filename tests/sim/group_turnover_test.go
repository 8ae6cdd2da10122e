package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/control"
)

// TestGroupStaysWhenAllMembersKnownToRootLeave lets three nodes join a group of two whose leader's states do not reach
// the root. The two old members then leave, and the successor's request for the slot is late. The root must wait for
// that request, because the successor's state has shown that the group continues (G11).
func TestGroupStaysWhenAllMembersKnownToRootLeave(t *testing.T) {
	for seed := range uint64(10) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			o := multiGroup(4, 5)
			o.Kernel, o.Seed = true, seed
			s := startCluster(t, o)
			leader := s.leaderOf(0, 3)
			joiners := without(s.hostsIn(3), leader)[1:]
			old := without(s.hostsIn(3), joiners...)
			each(joiners, func(h *host) { h.command(control.OrderLeave, 0) })
			s.agree(s.except(joiners...), time.Minute)
			s.Run(2 * time.Second)

			removed, lostUntil := false, s.Now+time.Hour
			s.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
				removed = removed || out.View != nil && out.View.Group(3) == nil
				out.Messages = slices.DeleteFunc(out.Messages, func(e control.Envelope) bool {
					m := &e.Message
					return h == leader && m.Kind == control.MessageContent && m.Level == 0 ||
						h.group == 3 && m.Kind == control.MessageJoin && m.Level == 1 && s.Now < lostUntil
				})
			}
			each(joiners, func(h *host) { h.command(control.OrderJoin, 0) })
			s.expect("the nodes have joined their group", func() bool {
				return !slices.ContainsFunc(joiners, func(h *host) bool { return h.reg.State != control.RegisterMember })
			})
			s.Run(2 * s.Interval)
			each(old, func(h *host) { h.command(control.OrderLeave, 0) })
			lostUntil = s.Now + 4*time.Second
			s.agree(s.except(old...), time.Minute)
			if removed {
				t.Error("the root removed a group with three healthy members")
			}
		})
	}
}

// TestLeaderOfRemovedGroupLeadsAnother removes a group, and adds its host to another group. That host later becomes the
// leader there, while the root's roster still names it in the slot of the removed group.
func TestLeaderOfRemovedGroupLeadsAnother(t *testing.T) {
	o := layout(3, 3, 3, 2, 1)
	o.Founders, o.Contacts, o.Kernel, o.FoundWait = 3, 3, true, 10*time.Second
	s := startCluster(t, o)
	moved := s.hostsIn(4)[0]
	moved.command(control.OrderLeave, 0)
	s.agree(s.except(moved), time.Minute)
	moved.powerOff()
	moved.group = 3
	for _, h := range s.except(moved) {
		h.killDaemon()
		h.startDaemon()
		s.Run(time.Second)
	}
	moved.powerOn()
	s.agree(s.hosts, RecoveryTime)
	s.Run(10 * time.Second)
	s.transferGroupTo(s.leaderOf(0, 3), moved)
	s.Run(time.Second)
	s.agree(s.hosts, RecoveryTime)
}
