package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// This file checks that nodes agree on each view, and that views only move forward (G1, G2), also when a slot changes
// hands or a new generation begins.

// TestTwoRestartsUseDifferentEpochs plays two power failures. A founder votes for generation 2, and loses power again
// before it learns that generation's first epoch. It later starts generation 3 with the founder n02, which was cut off.
// The checker for G1 fails the test if both generations use the same epoch.
func TestTwoRestartsUseDifferentEpochs(t *testing.T) {
	s := startGroupWith(t, groupWithDisks(7))
	n := s.hosts

	s.partition(n[2])
	first := []*host{n[0], n[1], n[3], n[4]}
	each(first, (*host).powerOff)
	s.Run(time.Second)
	each(first, (*host).powerOn)
	s.until(s.Now+time.Minute, func() bool { return n[0].record().Generation == 2 || n[1].record().Generation == 2 })
	proposer, voter := n[0], n[1]
	if voter.record().Generation == 2 {
		proposer, voter = voter, proposer
	}
	voter.powerOff()
	s.expectAgreement("generation 2 runs", s.except(voter, n[2]))

	each(s.except(n[2]), (*host).powerOff)
	s.Run(time.Second)
	s.partition()
	each(s.except(proposer), (*host).powerOn)
	s.agree(s.except(proposer), time.Minute)
}

// TestOldGroupGetsAnUnusedGeneration takes the whole group down in the same power failure that restarts the top
// level. Only the founders' records then know which generations the group has used.
func TestOldGroupGetsAnUnusedGeneration(t *testing.T) {
	s, group := agedCluster(t, 70)
	before := group[0].reg.Promised.Generation()
	each(group, (*host).powerOff)
	s.restartTopLevel(group)
	each(group, (*host).powerOn)
	s.Run(time.Second)
	s.agree(s.hosts, 5*time.Minute)
	if after := group[0].reg.Promised.Generation(); after <= before {
		t.Errorf("the group was in generation %d, and is now in generation %d", before, after)
	}
}

// TestOldCommitDecidesNothingInNewGeneration lets a survivor report a decided number of generation 1 together
// with an undecided view of generation 2. The case "one view" is the control: the old number is then too low.
func TestOldCommitDecidesNothingInNewGeneration(t *testing.T) {
	t.Run("one view", func(t *testing.T) { reformBehindOldGeneration(t, false) })
	t.Run("two views", func(t *testing.T) { reformBehindOldGeneration(t, true) })
}

// splitGroup connects the hosts of group g only within each side. It leaves the links to other groups as they are.
func (s scenario) splitGroup(g []*host, sides ...[]*host) {
	for _, a := range g {
		for _, b := range without(g, a) {
			together := slices.ContainsFunc(sides, func(l []*host) bool { return slices.Contains(l, a) && slices.Contains(l, b) })
			s.cut(a.id, b.id, !together)
		}
	}
}

func reformBehindOldGeneration(t *testing.T, secondView bool) {
	s := startCluster(t, kernelPaced(layout(3, 3, 3, 10)))
	all := s.hostsIn(3)
	extra := s.leaderOf(0, 3)
	g := without(all, extra)

	// The hosts of the group lose each other, but nine of them reach the root, which appoints x to re-form the group.
	var x *host
	s.afterStep = func(_ *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		for _, e := range out.Messages {
			if m := &e.Message; x == nil && m.Kind == protocol.MessageReform && len(m.Roster.Entries) == len(g) {
				x = s.hostOf(e.To)
				x.starve(3 * time.Second)
			}
		}
	}
	s.isolate(extra.id, true)
	s.splitGroup(all)
	s.require("an appointment", s.within(time.Minute, func() bool { return x != nil }))
	loseNotices := func(_ *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		out.Messages = slices.DeleteFunc(out.Messages, func(e protocol.Envelope) bool {
			return e.Message.Answer != nil && e.Message.Answer.Status == protocol.AnswerSuperseded
		})
	}
	s.afterStep = loseNotices

	// The daemon of x is slow. Meanwhile the others find each other, and generation 1 decides one or two more views. The
	// root's notices that generation 1 has ended are lost.
	rest := without(g, x)
	s.splitGroup(all, without(all, x))
	s.within(2*time.Second, func() bool { return rest[0].reg.Committed.Members.Len() == 9 })
	if secondView {
		extra.powerOff()
		s.within(2*time.Second, func() bool { return rest[0].reg.Committed.Members.Len() == 8 })
	}
	s.Run(s.Interval)
	leader := s.leaderOf(0, 3)
	s.require("a leader of generation 1", leader != nil && x.reg.Promised.Generation() == 1)

	// Generation 2 begins with nine members, of which x reaches four. It proposes to remove the other four.
	rest = append([]*host{leader}, without(rest, leader)...)
	near, far := rest[:4], rest[4:]
	s.onProposal(x, func() { s.splitGroup(all, append([]*host{x}, near...)) })
	a, b := []*host{x, near[0], near[1], far[0]}, []*host{near[2], near[3], far[1], far[2], far[3]}
	moved := false
	s.afterStep = func(h *host, in *protocol.HostInput, out *protocol.HostOutput) {
		loseNotices(h, in, out)
		for _, c := range out.Operations {
			// Side a is a quorum of the proposed view, and side b is a quorum of the decided one.
			if !moved && h == x && c.Level == 0 && c.Kind == rules.OperationHeartbeat && c.New.Len() == 5 {
				moved = true
				s.splitGroup(all, a, b)
			}
		}
	}
	s.require("a removal in generation 2", s.within(10*time.Second, func() bool { return moved }))
	s.Run(30 * time.Second)
	if p, q := a[1], b[0]; p.reg.Leased(p.Clock()) && q.reg.Leased(q.Clock()) {
		t.Errorf("both sides have leases in one generation after 30 s:\n%s\n%s", p.describe(), q.describe())
	}
}

// TestOneReinstalledFounderRepeatsNoInstance needs no partition. One of three founders is away for repair during
// a power failure. Before the next one, another founder is reinstalled, and the third boots a minute late.
func TestOneReinstalledFounderRepeatsNoInstance(t *testing.T) {
	for name, wiped := range map[string]bool{"disk kept": false, "disk replaced": true} {
		t.Run(name, func(t *testing.T) {
			o := multiGroup(3, 4)
			o.Kernel, o.FoundWait = true, 10*time.Second
			s := startCluster(t, o)
			late, reinstalled, repaired := s.ranked[0], s.ranked[1], s.ranked[2]
			repaired.powerOff()
			s.agree(s.except(repaired), time.Minute)
			s.Run(time.Minute)
			each(s.hosts, (*host).powerOff)
			each(s.except(repaired), (*host).powerOn)
			s.agree(s.except(repaired), 2*time.Minute)
			s.Run(time.Minute)

			before := late.daemon.view
			each(s.hosts, (*host).powerOff)
			if wiped {
				reinstalled.emptyStateDir()
			}
			each(s.except(late), (*host).powerOn)
			s.Run(time.Minute)
			if status := repaired.status(); wiped && !strings.Contains(status.Awaiting, "1 missing: "+late.name) {
				t.Errorf("a founder awaits %q, want the one that is missing", status.Awaiting)
			} else if s.agreed(s.except(late)) == wiped {
				t.Errorf("the cluster must wait if and only if the disk was replaced:\n%s", s.Describe())
			}
			late.powerOn()
			s.agree(s.hosts, 5*time.Minute)
			if after := late.daemon.view; after.Instance <= before.Instance {
				t.Errorf("the cluster ran as instance %d before the power failure, and as %d after it", before.Instance, after.Instance)
			}
		})
	}
}

// TestRecoveryOnPromisedNodeBeginsAGeneration runs the recovery on the node that has only promised generation 2.
func TestRecoveryOnPromisedNodeBeginsAGeneration(t *testing.T) {
	s, n, seen := startWithPromisedSurvivor(t)
	n[3].stepCommand(protocol.CommandRecover)
	s.agree(n[2:], time.Minute)
	if v := n[3].daemon.view; v.Epoch() <= seen {
		t.Errorf("the cluster continues with epoch %d in generation %d, after epoch %d", v.Epoch(), v.Top.Generation, seen)
	}
}

// TestReassignedSlotIgnoresOldHolder reassigns a slot on a segment where every host receives every heartbeat. The old
// holder answers in that slot for as long as its daemon is stopped. It must not regain a lease, and must vacate the
// slot once its daemon sees the new holder. Its votes must not count: in a partition of three against three, only the
// side with the new holder may decide.
func TestReassignedSlotIgnoresOldHolder(t *testing.T) {
	for name, only := range map[string]string{"all guarantees": "", "agreement only": "G1"} {
		t.Run(name, func(t *testing.T) {
			s, old, newHolder := reassignSlot(t, only)
			old.contDaemon()
			s.expect("the old holder vacates the slot", func() bool {
				return old.reg.State == rules.RegisterVacant || old.reg.Holds(newHolder.reg.Accepted.Roster)
			})
			old.stopDaemon()
			lead := s.leader()
			side := []*host{lead, old}
			for _, h := range s.hosts[:4] {
				if h != lead && len(side) < 3 {
					side = append(side, h)
				}
			}
			rest := s.except(append(side, s.hosts[6:]...)...)
			s.cutBetween(side, rest)
			s.expectAgreement("the side with the new holder agrees", rest)
			s.net.heal()
			old.contDaemon()
			s.expectAgreement("all nodes agree, with the old holder in its own slot", s.hosts[:6])
		})
	}
}

// TestLostProposalMakesNoReportBinding lets a successor accept a proposal that gives it the group's slot. The root
// fails before a seat has accepted that proposal, and the previous leader leads again. Two roots later, a root acts on
// the successor's stored request. The group's view must not go back to the one that the successor reports (G2).
func TestLostProposalMakesNoReportBinding(t *testing.T) {
	s := startCluster(t, kernelPaced(multiGroup(9, 7)))
	holder, root := s.leaderOf(0, 8), s.root()
	rest := without(without(s.hostsIn(8), holder), s.voters()...)
	successor, victim := rest[0], rest[1]
	slot := successor.kernel.Registers[rules.LeaderAt(1)]

	s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		if h == successor { // The second root misses the request. The third stores it.
			out.Messages = slices.DeleteFunc(out.Messages, func(e protocol.Envelope) bool { return s.hostOf(e.To) == s.ranked[1] })
		}
		if h == root && slices.ContainsFunc(out.Operations, func(c rules.Operation) bool {
			return c.Kind == rules.OperationHeartbeat && c.Level == 1 && c.Seq > c.Heartbeats.Committed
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

// TestLeavingLeaderReportsStateThatItSends lets a leader leave together with all members, while the root lacks an
// earlier state of the group and requests it. No epoch may contain a later view than the leader's register reports.
func TestLeavingLeaderReportsStateThatItSends(t *testing.T) {
	s := startCluster(t, kernelPaced(multiGroup(9, 7)))
	leader := s.leaderOf(0, 8)
	rest := without(s.hostsIn(8), leader)
	s.crash(time.Minute, rest[0])
	s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		if h == leader && h.reg.Committed.Members.Len() > 1 { // The group's states are lost until the members have left.
			out.Messages = slices.DeleteFunc(out.Messages, func(e protocol.Envelope) bool { return s.hostOf(e.To).group != 8 })
		}
	}
	rest[0].powerOn()
	s.expect("the group has admitted the node", func() bool { return leader.reg.Committed.Members.Len() == 7 })
	s.Run(s.Interval)
	command(protocol.CommandLeave, rest...)
	s.Run(s.Interval / 2)
	command(protocol.CommandLeave, leader)
	report := &leader.kernel.Registers[rules.LeaderAt(1)].Below
	if s.within(3*time.Second, func() bool {
		g := s.ledger.epochs.latest.Group(8)
		return g != nil && report.Seq != 0 && g.Seq > report.Seq
	}) {
		t.Errorf("the epoch contains a later view than %d, which the holder reports", report.Seq)
	}
}
