package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/control"
)

// transferGroupTo transfers the leadership of a group from h to next, and waits until next leads.
func (s scenario) transferGroupTo(h, next *host) {
	s.t.Helper()
	s.net.send(h, next, control.Frame{
		Kind: control.KindHandOver, Cluster: h.reg.Cluster, Instance: h.reg.Instance, Group: h.group,
		Ballot: h.reg.Promised, From: h.reg.Slot, To: next.reg.Slot,
	})
	s.expect("the leadership has moved", func() bool { return s.leaderOf(0, h.group) == next })
}

// TestLostProposalMakesNoReportBinding lets a successor accept a proposal that gives it the group's slot. The root
// fails before a seat has accepted that proposal, and the previous leader leads again. Two roots later, a root acts on
// the successor's stored request. The group's view must not go back to the one that the successor reports (G2).
func TestLostProposalMakesNoReportBinding(t *testing.T) {
	o := multiGroup(9, 7)
	o.Kernel = true
	s := startCluster(t, o)
	holder, root := s.leaderOf(0, 8), s.root()
	rest := without(without(s.hostsIn(8), holder), s.voters()...)
	successor, victim := rest[0], rest[1]
	slot := successor.kernel.Registers[control.LeaderAt(1)]

	s.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
		if h == successor { // The second root misses the request. The third stores it.
			out.Messages = slices.DeleteFunc(out.Messages, func(e control.Envelope) bool { return s.hostOf(e.To) == s.ranked[1] })
		}
		if h == root && slices.ContainsFunc(out.Commands, func(c control.Command) bool {
			return c.Kind == control.CommandBeat && c.Level == 1 && c.Seq > c.Beats.Committed
		}) {
			each(s.except(root, successor), func(other *host) { s.cut(root.id, other.id, true) })
		}
	}
	s.transferGroupTo(holder, successor)
	s.expect("the successor has accepted the proposal", func() bool { return slot.Accepted.Seq != 0 && slot.Accepted.Seq > slot.Committed.Seq })
	root.powerOff()
	s.afterStep, successor.dropMessages = nil, true
	s.Run(3 * s.Interval)
	s.transferGroupTo(successor, holder)
	s.expect("there is a new root", func() bool { return s.root() != nil })
	s.Run(time.Second)

	// The next root publishes an epoch without the victim, and fails before it has sent it.
	root = s.root()
	root.dropMessages = true
	victim.powerOff()
	s.expect("an epoch omits the victim", func() bool { return s.ledger.epochs.latest.Group(8).Len() == 6 })
	root.powerOff()
	holder.dropMessages = true
	s.expect("there is a third root", func() bool { return s.root() != nil })
	s.Run(5 * time.Second)
	holder.dropMessages = false
	s.agree(slices.DeleteFunc(slices.Clone(s.hosts), func(h *host) bool { return !h.up }), RecoveryTime)
}
