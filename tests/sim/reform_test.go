package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/control"
)

// startWithLargeGroup returns a cluster and its last group, which has seven hosts and no founder.
func startWithLargeGroup(t *testing.T, seed uint64, multicast bool) (scenario, []*host) {
	o := multiGroup(4, 7)
	o.Seed, o.Kernel, o.Multicast = seed, true, multicast
	s := startCluster(t, o)
	return s, s.hostsIn(3)
}

func without(l []*host, gone ...*host) []*host {
	return slices.DeleteFunc(slices.Clone(l), func(h *host) bool { return slices.Contains(gone, h) })
}

// onProposal calls do once, as the leader hands its next proposal to its kernel.
func (s scenario) onProposal(leader *host, do func()) {
	done, before := false, s.afterStep
	s.afterStep = func(h *host, in *control.HostInput, out *control.HostOutput) {
		if before != nil {
			before(h, in, out)
		}
		for _, c := range out.Commands {
			if !done && h == leader && c.Level == 0 && c.Kind == control.CommandBeat && c.Seq > leader.reg.Committed.Seq {
				done = true
				do()
			}
		}
	}
	s.until(s.Now+time.Minute, func() bool { return done })
	if s.afterStep = before; !done {
		s.t.Fatal("the scenario needs a proposal")
	}
}

// TestReformPrefersDecidedViewOfEqualNumber cuts a leader off as it proposes a view. The group removes that leader in a
// view with the same number, and later loses its quorum. All survivors ask the root in time.
func TestReformPrefersDecidedViewOfEqualNumber(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed=", seed+1), func(t *testing.T) {
			s, g := startWithLargeGroup(t, seed+1, false)
			old := s.leaderOf(0, 3)
			rest := without(g, old)
			dead, rest := rest[5], rest[:5]
			dead.powerOff()
			s.onProposal(old, func() { s.partition(old) })
			s.agree(s.except(old, dead), time.Minute)
			s.Run(5 * time.Second)
			if old.reg.Accepted.Seq != rest[4].reg.Committed.Seq {
				t.Fatalf("the scenario needs equal numbers: %d, %d", old.reg.Accepted.Seq, rest[4].reg.Committed.Seq)
			}
			removed := old.reg.Incarnation
			each(rest[:3], (*host).powerOff)
			s.Run(s.intervals(2))
			s.partition()
			s.agree(s.except(dead, rest[0], rest[1], rest[2]), time.Minute)
			if old.reg.Incarnation == removed {
				t.Errorf("G4: the removed incarnation of %s is a member again, in generation %d", old.name, old.reg.Promised.Generation())
			}
		})
	}
}

// TestReformIgnoresNumberOfEarlierGeneration stops one daemon while the rest of its group reboots, so generation 2
// numbers its views from 1. The stopped host's kernel promises that generation, because it hears the multicast
// heartbeats. The daemon resumes when generation 2 has lost its quorum.
func TestReformIgnoresNumberOfEarlierGeneration(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed=", seed+1), func(t *testing.T) {
			s, g := startWithLargeGroup(t, seed+1, true)
			stale, rest := g[6], g[:6]
			for _, h := range g[3:6] { // Advance the number of the view.
				h.powerOff()
				s.agree(s.except(h), time.Minute)
				h.powerOn()
				s.agree(s.hosts, time.Minute)
			}
			removed := stale.reg.Incarnation
			stale.stopDaemon()
			each(rest, (*host).powerOff)
			s.agree(s.except(g...), time.Minute)
			each(rest, (*host).powerOn)
			s.agree(s.except(stale), time.Minute)
			s.Run(5 * time.Second)
			each(rest[:4], (*host).powerOff)
			s.Run(s.intervals(2))
			stale.killDaemon()
			stale.startDaemon()
			s.agree(s.except(rest[:4]...), time.Minute)
			if stale.reg.Incarnation == removed {
				t.Errorf("G4: the incarnation of %s from generation 1 is a member again, in generation %d",
					stale.name, stale.reg.Promised.Generation())
			}
		})
	}
}

// TestRestartKeepsGenerationsOfGroups cuts off the leader of a group of two, which continues alone while its partner
// re-forms the group. The top level then restarts, and the old leader is the first to ask the new root for the slot.
func TestRestartKeepsGenerationsOfGroups(t *testing.T) {
	s := startCluster(t, multiGroup(4, 2))
	old, root := s.leaderOf(0, 3), s.leaderOf(1, 0)
	partner, removed := without(s.hostsIn(3), old)[0], old.reg.Incarnation
	s.partition(old)
	s.agree(s.except(old), time.Minute)
	s.Run(5 * time.Second)
	partner.powerOff()
	each(s.except(old, partner, root), (*host).powerOff)
	s.Run(10 * time.Second)
	each(s.except(old, partner, root), (*host).powerOn)
	s.agree(s.except(old, partner), 2*time.Minute)
	s.partition()
	s.agree(s.except(partner), time.Minute)
	if old.reg.Incarnation == removed {
		t.Errorf("G4: the removed incarnation of %s is a member again", old.name)
	}
}

// TestRemovedNodeDoesNotReformItsGroup reconnects a removed node as its group loses its quorum. That node is already
// asking the root, whereas the survivors begin later. If it asks last instead, it reports the ballot that its own
// candidacy has raised, as the released daemons do.
func TestRemovedNodeDoesNotReformItsGroup(t *testing.T) {
	t.Run("asks first", func(t *testing.T) { reformBesideRemovedNode(t, false, false) })
	t.Run("asks last", func(t *testing.T) { reformBesideRemovedNode(t, true, false) })
	t.Run("released daemon", func(t *testing.T) { reformBesideRemovedNode(t, true, true) })
}

func reformBesideRemovedNode(t *testing.T, asksLast, released bool) {
	s, g := startWithLargeGroup(t, 1, false)
	leader, root := s.leaderOf(0, 3), s.leaderOf(1, 0)
	rest := without(g, leader)
	old, rest := rest[0], rest[1:]
	s.partition(old)
	s.agree(s.except(old), time.Minute)
	s.Run(5 * time.Second)
	var delayed []control.Envelope
	s.afterStep = func(h *host, in *control.HostInput, out *control.HostOutput) {
		for i := range out.Messages {
			m := &out.Messages[i].Message
			if released && h == old && m.Kind == control.MessageJoin && m.Level == 0 && m.Standing != nil && m.Standing.Ballot != 0 {
				m.Standing.Ballot = h.reg.Promised
			}
		}
		if h == old && asksLast {
			delayed, out.Messages = append(delayed, out.Messages...), nil
		}
		if m := in.Message; asksLast && h == root && m != nil && m.Kind == control.MessageJoin && m.Level == 0 {
			asksLast = false
			s.After(s.Interval, func() {
				for i := range delayed {
					old.SendMessage(&delayed[i])
				}
			})
		}
	}
	removed, dead := old.reg.Incarnation, []*host{leader, rest[0], rest[1], rest[2]}
	each(dead, (*host).powerOff)
	s.Run(s.intervals(2))
	s.partition()
	for _, h := range rest {
		s.cutBoth(old, h)
	}
	s.within(time.Minute, func() bool { return max(old.reg.Promised, rest[3].reg.Promised, rest[4].reg.Promised).Generation() > 1 })
	s.partition()
	s.agree(s.except(dead...), time.Minute)
	if old.reg.Incarnation == removed {
		t.Errorf("G4: the removed incarnation of %s is a member again", old.name)
	}
}

// TestLoneRemovedNodeGetsNewIncarnation reconnects a removed node after the rest of its group has lost power. Only the
// root knows of the removal, and no other node can form the group.
func TestLoneRemovedNodeGetsNewIncarnation(t *testing.T) {
	s, g := startWithLargeGroup(t, 1, false)
	old := without(g, s.leaderOf(0, 3))[0]
	s.partition(old)
	s.agree(s.except(old), time.Minute)
	removed, dead := old.reg.Incarnation, without(g, old)
	each(dead, (*host).powerOff)
	s.agree(s.except(g...), time.Minute)
	s.partition()
	s.agree(s.except(dead...), time.Minute)
	if old.reg.Incarnation == removed {
		t.Errorf("G4: the removed incarnation of %s is a member again", old.name)
	}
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

// TestOldCommitDecidesNothingInNewGeneration lets a survivor report a decided number of generation 1 together
// with an undecided view of generation 2. The case "one view" is the control: the old number is then too low.
func TestOldCommitDecidesNothingInNewGeneration(t *testing.T) {
	t.Run("one view", func(t *testing.T) { reformBehindOldGeneration(t, false) })
	t.Run("two views", func(t *testing.T) { reformBehindOldGeneration(t, true) })
}

func reformBehindOldGeneration(t *testing.T, secondView bool) {
	o := layout(3, 3, 3, 10)
	o.Kernel = true
	s := startCluster(t, o)
	all := s.hostsIn(3)
	extra := s.leaderOf(0, 3)
	g := without(all, extra)

	// The hosts of the group lose each other, but nine of them reach the root, which appoints x to re-form the group.
	var x *host
	s.afterStep = func(_ *host, _ *control.HostInput, out *control.HostOutput) {
		for _, e := range out.Messages {
			if m := &e.Message; x == nil && m.Kind == control.MessageDecree && len(m.Roster.Seats) == len(g) {
				x = s.hostOf(e.To)
				x.starve(3 * time.Second)
			}
		}
	}
	s.isolate(extra.id, true)
	s.splitGroup(all)
	if !s.within(time.Minute, func() bool { return x != nil }) {
		t.Fatalf("the scenario needs an appointment:\n%s", s.Describe())
	}
	loseNotices := func(_ *host, _ *control.HostInput, out *control.HostOutput) {
		out.Messages = slices.DeleteFunc(out.Messages, func(e control.Envelope) bool {
			return e.Message.Answer != nil && e.Message.Answer.Status == control.AnswerSuperseded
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
	if leader == nil || x.reg.Promised.Generation() != 1 {
		t.Fatalf("the scenario needs a leader of generation 1:\n%s", s.Describe())
	}

	// Generation 2 begins with nine members, of which x reaches four. It proposes to remove the other four.
	rest = append([]*host{leader}, without(rest, leader)...)
	near, far := rest[:4], rest[4:]
	s.onProposal(x, func() { s.splitGroup(all, append([]*host{x}, near...)) })
	a, b := []*host{x, near[0], near[1], far[0]}, []*host{near[2], near[3], far[1], far[2], far[3]}
	moved := false
	s.afterStep = func(h *host, in *control.HostInput, out *control.HostOutput) {
		loseNotices(h, in, out)
		for _, c := range out.Commands {
			// Side a is a quorum of the proposed view, and side b is a quorum of the decided one.
			if !moved && h == x && c.Level == 0 && c.Kind == control.CommandBeat && c.New.Len() == 5 {
				moved = true
				s.splitGroup(all, a, b)
			}
		}
	}
	if !s.within(10*time.Second, func() bool { return moved }) {
		t.Fatalf("the scenario needs a removal in generation 2:\n%s", s.Describe())
	}
	s.Run(30 * time.Second)
	if p, q := a[1], b[0]; p.reg.Leased(p.Clock()) && q.reg.Leased(q.Clock()) {
		t.Errorf("both sides have leases in one generation after 30 s:\n%s\n%s", p.describe(), q.describe())
	}
}

// TestRemovedNodeHearsFirstView reconnects a removed node while the first view of its re-formed group is
// undecided, because the other survivors have no frames. The node hears that view by multicast. The appointee then
// fails, and the root appoints the removed node.
func TestRemovedNodeHearsFirstView(t *testing.T) {
	o := layout(2, 2, 2, 9)
	o.Founders, o.Contacts, o.Kernel, o.Multicast, o.FoundWait = 3, 3, true, true, 10*time.Second
	s := startCluster(t, o)
	leader := s.leaderOf(0, 3)
	rest := without(s.hostsIn(3), leader)
	old, dead, survivors := rest[7], append([]*host{leader}, rest[:4]...), rest[4:7]
	s.partition(old)
	s.agree(s.except(old), time.Minute) // The root and all other nodes know of the removal.
	s.Run(5 * time.Second)
	removed := old.reg.Incarnation
	each(dead, (*host).powerOff)
	var appointee *host
	s.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
		if appointee == nil && h.group == 3 && hasEvent(out, control.EventFounded) {
			appointee = h
			s.dropFrames(without(survivors, h), false)
			s.partition()
		}
	}
	if !s.within(time.Minute, func() bool { return old.reg.Accepted.Ballot.Generation() > 1 }) {
		t.Fatal("the removed node has not accepted the first view")
	}
	appointee.powerOff()
	s.agree(s.except(slices.Concat(dead, survivors)...), time.Minute)
	if old.reg.Incarnation == removed {
		t.Errorf("G4: the removed incarnation of %s is a member again", old.name)
	}
}

// TestGroupOfClusterWithVMsIsReformedByOneNode lets a group lose its quorum. With VMs, the root cannot know which
// survivors have already given up their incarnations, so the first view must not depend on them.
func TestGroupOfClusterWithVMsIsReformedByOneNode(t *testing.T) {
	o := multiGroup(4, 7)
	o.Kernel, o.Virtual = true, true
	s := startCluster(t, o)
	s.vmChecker.Create(s.hosts[0].machines, "vc", 1, "")
	s.expect("the VM runs", func() bool { return s.vmsRun(s.hosts, 1) })
	g := s.hostsIn(3)
	before := map[uint64]bool{}
	for _, h := range g {
		before[h.reg.Incarnation] = true
	}
	each(g[:4], (*host).powerOff)
	s.agree(s.except(g[:4]...), time.Minute)
	if kept := slices.DeleteFunc(g[4:], func(h *host) bool { return !before[h.reg.Incarnation] }); len(kept) > 1 {
		t.Errorf("%d survivors have kept their incarnations", len(kept))
	}
}
