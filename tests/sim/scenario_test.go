package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control"
)

// This file contains the helpers for scripted scenarios, and the scenarios for a single group. The network is
// fault-free unless a scenario changes that. The checkers run in every scenario, in addition to its own assertions.

// scenario is a World that a test drives step by step.
type scenario struct {
	*World
	t *testing.T
}

// startGroup starts a single group and waits until all hosts agree.
func startGroup(t *testing.T, hosts, founders int) scenario {
	t.Helper()
	o := defaults(uint64(hosts)<<8 | uint64(founders))
	o.Hosts, o.Founders, o.Contacts = hosts, founders, founders
	return startGroupWith(t, o)
}

// startGroupWith is like startGroup, but takes the full options.
func startGroupWith(t *testing.T, o Options) scenario {
	t.Helper()
	s := newScenario(t, o)
	each(s.hosts, (*host).powerOn)
	s.expect("all agree", func() bool { return s.agreed(s.hosts) })
	s.expectNoDecision(50) // Let the founders write the view to disk, so that it becomes its own anchor.
	return s
}

// newScenario returns a world whose hosts are powered off. A violation in it fails the test.
func newScenario(t *testing.T, o Options) scenario {
	s := scenario{New(o, tracer()), t}
	t.Cleanup(func() {
		if s.failure != nil {
			t.Error(s.failure)
		}
	})
	return s
}

// each calls do for all the hosts at the same simulated instant.
func each(hosts []*host, do func(*host)) {
	for _, h := range hosts {
		do(h)
	}
}

// takeViolation returns the violation that the checkers found, and clears it.
func (s scenario) takeViolation() *Violation {
	v := s.failure
	s.failure = nil
	return v
}

// timeout returns a generous limit for a step of a scenario. It grows with the number of levels, because a failure at
// one level must be detected by the next before it can be repaired.
func (w *World) timeout() time.Duration {
	return time.Duration(1+2*w.Top) * (5*w.FoundWait + 20*w.JoinWindow + 300*w.Interval + 10*time.Second)
}

// expect waits until the condition holds, and fails the test if that takes longer than a healthy group may need.
func (s scenario) expect(what string, holds func() bool) {
	s.t.Helper()
	if !s.Until(s.timeout(), holds) {
		s.t.Fatalf("timed out waiting until %s, at %v: %v\n%s", what, s.Now, s.failure, s.Describe())
	}
}

// expectNoDecision advances time by the given number of intervals, and fails the test if the top level decides a view.
func (s scenario) expectNoDecision(intervals float64) {
	s.t.Helper()
	head := s.ledger.head
	if !s.Run(time.Duration(intervals * float64(s.Interval))) {
		s.t.Fatalf("%v\n%s", s.failure, s.Describe())
	}
	if s.ledger.head != head {
		s.t.Fatalf("unexpectedly decided seq %d: %s\n%s", s.ledger.head.seq, slots(s.ledger.head.proposal.New), s.Describe())
	}
}

// except returns all hosts except the given ones.
func (s scenario) except(gone ...*host) []*host { return without(s.hosts, gone...) }

// followers returns n hosts that do not lead.
func (s scenario) followers(n int) []*host { return s.except(s.leader())[:n] }

// removals returns a function that lists the removals decided since the call of removals.
func (s scenario) removals() func() []removal {
	n := len(s.ledger.removals)
	return func() []removal { return s.ledger.removals[n:] }
}

// expectOneRemoval checks that one view removed exactly the given slots, in the given number of rounds.
func (s scenario) expectOneRemoval(got []removal, rounds int, of ...control.Bitmap) {
	s.t.Helper()
	if len(got) != 1 || got[0].rounds != rounds || got[0].gone != of[0] {
		s.t.Fatalf("removals %+v, want one of %s in %d rounds", got, slots(of[0]), rounds)
	}
}

// TestStaleNodesAreRemovedIfConfigured checks that nodes whose daemons stay silent are removed in one view after their
// leases end, and rejoin when their daemons resume.
func TestStaleNodesAreRemovedIfConfigured(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.OnStale, o.AgentGrace = 6, true, 2*time.Second
	s := newScenario(t, o)
	each(s.hosts, (*host).powerOn)
	s.expect("all agree", func() bool { return s.agreed(s.hosts) })
	victims, removals := s.followers(2), s.removals()
	gone := slotsOf(victims...)
	for _, h := range victims {
		h.stamp(h.daemon.id)
		h.stopDaemon()
	}
	s.expectNoDecision(float64(s.AgentGrace / s.Interval))
	s.expect("the other nodes agree", func() bool { return s.agreed(s.except(victims...)) })
	s.expectOneRemoval(removals(), 1, gone)
	each(victims, (*host).contDaemon)
	s.expect("the nodes have rejoined", func() bool { return s.agreed(s.hosts) })
}

func slotsOf(hosts ...*host) (b control.Bitmap) {
	for _, h := range hosts {
		b.Set(h.reg.Slot)
	}
	return b
}

func TestGroupsOfVariousSizesBootstrap(t *testing.T) {
	s := startGroup(t, 3, 3)
	if c := s.ledger.head; c.instance != 1 {
		t.Errorf("the first instance is %d", c.instance)
	}
	for _, n := range []int{1, 16, 64} {
		s = startGroup(t, n, min(n, 3))
		s.expectNoDecision(100)
	}
}

func TestCrashOne(t *testing.T) {
	s := startGroup(t, 16, 3)
	victim, removals := s.followers(1)[0], s.removals()
	gone := slotsOf(victim)
	victim.powerOff()
	s.expect("the survivors agree", func() bool { return s.agreed(s.except(victim)) })
	s.expectOneRemoval(removals(), 1, gone)
	before := victim.boot
	victim.powerOn()
	s.expect("the node has rejoined", func() bool { return s.agreed(s.hosts) })
	if victim.boot == before || len(removals()) != 1 {
		t.Errorf("removals %+v", removals())
	}
}

func TestCrashLeader(t *testing.T) {
	s := startGroup(t, 16, 3)
	old, removals := s.leader(), s.removals()
	gone := slotsOf(old)
	old.powerOff()
	s.expect("the survivors agree", func() bool { return s.agreed(s.except(old)) })
	s.expectOneRemoval(removals(), 2, gone)
	old.powerOn()
	s.expect("the node has rejoined", func() bool { return s.agreed(s.hosts) })
}

// TestLateSuccessorNeedsOneExtraRound starves the followers, so the new leader has sent one probe too few when it is
// elected. It must make up for that with one round, not with the rest of k rounds.
func TestLateSuccessorNeedsOneExtraRound(t *testing.T) {
	s := startGroup(t, 5, 3)
	old := s.leader()
	rest := s.except(old)
	beat := rest[0].reg.BeatAt
	s.within(2*s.Interval, func() bool { return rest[0].reg.BeatAt != beat })
	at := s.Now
	old.powerOff()
	each(rest, func(h *host) { h.starve(4*s.Interval + s.Interval/8) })
	if took := s.awaitRemoval(at, rest); took < 7 || took > 7.5 {
		t.Errorf("the view reached all nodes after %.2f intervals, want the election and one round", took)
	}
}

// TestLeaderCrashesDuringJoin crashes the leader just after it has assigned a slot. The next leader does not know of
// the assignment, but its multicast heartbeats reach the joining node, which must still join promptly.
func TestLeaderCrashesDuringJoin(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Founders, o.Multicast = 5, 3, true
	s := startGroupWith(t, o)
	old, joiner := s.leader(), s.except(s.leader())[3]
	joiner.powerOff()
	s.agree(s.except(joiner), 5*time.Second)
	s.afterStep = func(h *host, in *control.HostInput, _ *control.HostOutput) {
		if h == joiner && in.Message != nil && in.Message.Kind == control.MessageRoster {
			old.powerOff()
		}
	}
	joiner.powerOn()
	s.expect("the joining node has a slot", func() bool { return joiner.reg.State == control.RegisterJoining })
	s.agree(s.except(old), 4*time.Second)
}

func TestCrashFourAtOnce(t *testing.T) {
	s := startGroup(t, 16, 3)
	victims, removals := s.followers(4), s.removals()
	gone := slotsOf(victims...)
	each(victims, (*host).powerOff)
	s.expect("the survivors agree", func() bool { return s.agreed(s.except(victims...)) })
	s.expectOneRemoval(removals(), 1, gone)
}

// TestCrashWithinWindow checks that hosts which crash shortly after one another are removed in one view.
func TestCrashWithinWindow(t *testing.T) {
	s := startGroup(t, 16, 3)
	victims, removals := s.followers(3), s.removals()
	gone := slotsOf(victims...)
	for _, h := range victims {
		h.powerOff()
		s.Run(s.Interval * 3 / 4)
	}
	s.expect("the survivors agree", func() bool { return s.agreed(s.except(victims...)) })
	s.expectOneRemoval(removals(), 1, gone)
}

func TestDaemonStopped(t *testing.T) {
	s := startGroup(t, 5, 3)
	removals := s.removals()
	s.followers(1)[0].stopDaemon()
	s.expectNoDecision(1000)
	lead := s.leader()
	lead.stopDaemon()
	s.expect("leadership moves", func() bool { l := s.leader(); return l != nil && l != lead })
	s.Run(100 * s.Interval)
	lead.contDaemon()
	s.Run(1000 * s.Interval)
	if s.failure != nil || len(removals()) != 0 {
		t.Fatalf("%v, removals %+v", s.failure, removals())
	}
}

// TestOneWayCuts cuts one direction between the leader and two members. The leader must reach them through other
// members, so that no node is removed and all leases continue.
func TestOneWayCuts(t *testing.T) {
	for _, inbound := range []bool{false, true} {
		for _, multicast := range []bool{false, true} {
			s := startGroup(t, 8, 3)
			s.Multicast = multicast
			lead := s.leader()
			for _, h := range s.followers(2) {
				if inbound {
					s.cut(lead.id, h.id, true)
				} else {
					s.cut(h.id, lead.id, true)
				}
			}
			for range 600 {
				s.expectNoDecision(0.37)
				for _, h := range s.hosts {
					if !h.reg.Valid(h.Clock()) {
						t.Fatalf("inbound %v, multicast %v: %s has no valid view", inbound, multicast, h.name)
					}
				}
			}
			if s.leader() != lead {
				t.Errorf("inbound %v, multicast %v: leadership moved", inbound, multicast)
			}
		}
	}
}

// TestLeaderWithBadLinkTransfersLeadership lets a leader reach most members only indirectly. It must conclude that its
// own link is faulty, and transfer the leadership to a member that it reaches directly.
func TestLeaderWithBadLinkTransfersLeadership(t *testing.T) {
	for _, inbound := range []bool{false, true} {
		s := startGroup(t, 9, 3)
		lead, heard := s.leader(), s.followers(8)[6:]
		removals := s.removals()
		for _, h := range s.except(lead, heard[0], heard[1]) {
			if inbound {
				s.cut(h.id, lead.id, true)
			} else {
				s.cut(lead.id, h.id, true)
			}
		}
		s.expect("leadership moves", func() bool { l := s.leader(); return l != nil && l != lead })
		if l := s.leader(); l != heard[0] && l != heard[1] {
			t.Errorf("inbound %v: the new leader is %s, which the old leader could not reach directly", inbound, l.name)
		}
		moved := s.Elections
		s.expect("all agree", func() bool { return s.agreed(s.hosts) })
		s.Run(3 * time.Second)
		if len(removals()) != 0 || s.Elections != moved || !s.agreed(s.hosts) {
			t.Errorf("inbound %v: removals %+v, %d more elections", inbound, removals(), s.Elections-moved)
		}
	}
}

// TestSuccessorProbesOldLeaderIndirectly stops the leader's daemon and cuts one direction between it and its successor.
// The old leader's kernel must answer the successor through other members, so that the leadership moves and no node is
// removed.
func TestSuccessorProbesOldLeaderIndirectly(t *testing.T) {
	for _, inbound := range []bool{false, true} {
		s := startGroup(t, 8, 3)
		old, next, removals := s.leader(), s.successor(), s.removals()
		from, to := next, old
		if inbound {
			from, to = old, next
		}
		s.cut(from.id, to.id, true)
		old.stopDaemon()
		s.expect("leadership moves", func() bool { l := s.leader(); return l != nil && l != old })
		if l := s.leader(); l != next {
			t.Fatalf("inbound %v: %s leads, want %s", inbound, l.name, next.name)
		}
		s.expectNoDecision(100)
		if len(removals()) != 0 || !old.reg.Valid(old.Clock()) {
			t.Errorf("inbound %v: removals %+v; %s has a valid view: %v", inbound, removals(), old.name, old.reg.Valid(old.Clock()))
		}
	}
}

// TestLossAtOneHost checks that a link which drops a fifth of all frames in each direction for a minute causes no
// removal.
func TestLossAtOneHost(t *testing.T) {
	s := startGroup(t, 16, 3)
	victim := s.followers(1)[0]
	for _, h := range s.except(victim) {
		s.net.link(0, h.id, victim.id).loss = 0.2
		s.net.link(0, victim.id, h.id).loss = 0.2
	}
	s.expectNoDecision(float64(time.Minute / s.Interval))
}

// TestDeafLeaderStopsHeartbeats cuts all traffic to the leader. It must stop its heartbeats, because the members refuse
// to elect another leader while they receive them. No node except the old leader may be removed.
func TestDeafLeaderStopsHeartbeats(t *testing.T) {
	s := startGroup(t, 5, 3)
	inbound, removals := s.leader(), s.removals()
	for _, h := range s.except(inbound) {
		s.cut(h.id, inbound.id, true)
	}
	s.expect("leadership moves", func() bool { l := s.leader(); return l != nil && l != inbound })
	s.Run(100 * s.Interval)
	s.net.heal()
	s.expect("all agree again", func() bool { return s.agreed(s.hosts) })
	for _, r := range removals() {
		if gone := r.gone.Minus(slotsOf(inbound)); !gone.Empty() {
			t.Errorf("%s were removed", slots(gone))
		}
	}
}

// TestStaleLeaderIsReplaced stops the leader's daemon for longer than agent_grace. It must be replaced with either
// pacer, but not removed, because its kernel answers.
func TestStaleLeaderIsReplaced(t *testing.T) {
	for _, kernel := range []bool{false, true} {
		s := startGroup(t, 5, 3)
		s.Kernel = kernel
		stale, removals := s.leader(), s.removals()
		stale.stopDaemon()
		s.Run(s.AgentGrace)
		s.expect("leadership moves", func() bool { l := s.leader(); return l != nil && l != stale })
		stale.contDaemon()
		s.expect("all agree again", func() bool { return s.agreed(s.hosts) })
		if len(removals()) != 0 {
			t.Errorf("removals %+v", removals())
		}
	}
}

// TestAbsentLeaderIsReplacedOnFailure stops or kills the leader's daemon while its kernel keeps sending heartbeats. The
// leader must be replaced when a member fails, and not earlier. The removal must take a few rounds, not agent_grace.
func TestAbsentLeaderIsReplacedOnFailure(t *testing.T) {
	for name, away := range map[string]func(*host){"stopped": (*host).stopDaemon, "killed": (*host).killDaemon} {
		s := startGroup(t, 8, 3)
		s.Kernel = true
		lead, victim, removals := s.leader(), s.followers(1)[0], s.removals()
		gone := slotsOf(victim)
		elections := s.Elections
		away(lead)
		s.expectNoDecision(100)
		if s.Elections != elections {
			t.Errorf("%s: leadership moved although no member had failed", name)
		}
		victim.powerOff()
		bound := s.Now + time.Duration(s.Rounds+3)*s.Interval
		s.expect("the crashed node is removed", func() bool { return len(removals()) > 0 })
		if s.Now > bound {
			t.Errorf("%s: the removal came %v later than %d intervals after the crash", name, s.Now-bound, s.Rounds+3)
		}
		if r := removals(); r[0].gone != gone {
			t.Errorf("%s: removals %+v, want %s", name, r, slots(gone))
		}
		lead.contDaemon()
		lead.startDaemon()
		s.expect("the other nodes agree", func() bool { return s.agreed(s.except(victim)) })
		if len(removals()) != 1 {
			t.Errorf("%s: removals %+v", name, removals())
		}
	}
}

// TestBusyNewLeaderKeepsLeadership starves each newly elected leader, as the RPCs after an election do, for longer than
// a leader's daemon may usually be unresponsive. It must keep the leadership, because its successor would be just as
// busy.
func TestBusyNewLeaderKeepsLeadership(t *testing.T) {
	for _, interval := range []time.Duration{time.Millisecond, 5 * time.Millisecond} {
		o := defaults(8)
		o.Hosts, o.Founders, o.Contacts = 8, 3, 3
		o.Kernel = true
		o.setTiming(interval, interval/20)
		s := startGroupWith(t, o)
		s.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
			if slices.ContainsFunc(out.Events, func(e control.Event) bool { return e.Kind == control.EventElected }) {
				h.starve(25 * time.Millisecond)
			}
		}
		lead, elections := s.leader(), s.Elections
		lead.powerOff()
		if !s.within(time.Second, func() bool { return s.agreed(s.except(lead)) }) || s.Elections != elections+1 {
			t.Errorf("%v: %d elections, and all agree: %v", interval, s.Elections-elections, s.agreed(s.except(lead)))
		}
	}
}

// TestResignedBallotStaysSilent resumes a daemon after its kernel has given up the leadership. It must send no more
// heartbeats under that ballot, even though no other node has taken over. The group must then elect a leader in the
// usual way.
func TestResignedBallotStaysSilent(t *testing.T) {
	s := startGroup(t, 8, 3)
	s.Kernel = true
	lead, victim, removals := s.leader(), s.followers(1)[0], s.removals()
	others := s.except(lead, victim)
	gone := slotsOf(victim)
	each(s.except(victim), (*host).stopDaemon)
	victim.powerOff()
	s.expect("the leader's kernel resigns", func() bool { return lead.tally.Away != 0 })
	given, round := lead.tally.Ballot, lead.tally.Round
	lead.contDaemon()
	s.expectNoDecision(2)
	for _, h := range others {
		if h.reg.BeatBallot != given || h.reg.BeatRound != round || h.reg.Away == 0 || h.reg.Accused != gone {
			t.Errorf("%s accepted round %d of %v after round %d of %v, and has the failed slots %s",
				h.name, h.reg.BeatRound, h.reg.BeatBallot, round, given, slots(h.reg.Accused))
		}
	}
	each(others, (*host).contDaemon)
	s.expect("the other nodes agree", func() bool { return s.agreed(s.except(victim)) })
	if r := removals(); len(r) != 1 || r[0].gone != gone {
		t.Errorf("removals %+v", r)
	}
}

// TestAccusedMemberStaysIfItAnswers checks that a member which a resigning leader reported as failed stays if it
// answers the next leader.
func TestAccusedMemberStaysIfItAnswers(t *testing.T) {
	s := startGroup(t, 6, 3)
	s.Kernel, s.NoRetries = true, true
	lead, cutOff, removals := s.leader(), s.followers(1)[0], s.removals()
	lead.stopDaemon()
	s.cut(lead.id, cutOff.id, true)
	s.cut(cutOff.id, lead.id, true)
	s.expect("the leader's kernel resigns", func() bool { return lead.tally.Away != 0 })
	if b := lead.tally.Fallen; b != slotsOf(cutOff) {
		t.Fatalf("fallen: %s", slots(b))
	}
	s.expect("another node leads", func() bool { l := s.leader(); return l != nil && l != lead })
	s.expectNoDecision(50)
	if r := removals(); len(r) != 0 {
		t.Errorf("removals %+v", r)
	}
}

// TestStarvedDaemonsCauseNoElection starves all daemons for many rounds at a time, at an interval of 1 ms. The
// leadership must not move while no member fails.
func TestStarvedDaemonsCauseNoElection(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Interval, o.Kernel = 8, time.Millisecond, true
	s := newScenario(t, o)
	each(s.hosts, (*host).powerOn)
	s.expect("all agree", func() bool { return s.agreed(s.hosts) })
	elections := s.Elections
	for range 100 {
		for _, h := range s.hosts {
			h.starve(10 * s.Interval)
		}
		s.expectNoDecision(12)
	}
	if s.Elections != elections {
		t.Errorf("%d elections", s.Elections-elections)
	}
}

// TestDaemonsRestarted checks that the kernels keep answering while daemons restart, and that the new daemons adopt the
// registers.
func TestDaemonsRestarted(t *testing.T) {
	s := startGroup(t, 5, 3)
	removals := s.removals()
	incarnations := map[string]uint64{}
	for _, h := range s.hosts {
		incarnations[h.name] = h.reg.Incarnation
	}
	for _, pause := range []time.Duration{0, 20 * s.Interval} {
		// All daemons die simultaneously. The second time, they stay down for a while.
		each(s.hosts, (*host).killDaemon)
		s.Run(pause)
		each(s.hosts, (*host).startDaemon)
		s.expect("all agree again", func() bool { return s.agreed(s.hosts) })
	}
	for _, h := range s.hosts {
		h.killDaemon()
		h.startDaemon()
		s.Run(3 * s.Interval)
	}
	s.expect("all agree again", func() bool { return s.agreed(s.hosts) })
	for _, h := range s.hosts {
		if h.reg.Incarnation != incarnations[h.name] {
			t.Errorf("%s has a new incarnation", h.name)
		}
	}
	if len(removals()) != 0 {
		t.Errorf("removals %+v", removals())
	}
}

// TestIsolatedNodeLosesLeaseFirst checks that the view of an isolated node becomes invalid, by its own clock, before
// the other nodes decide to remove it.
func TestIsolatedNodeLosesLeaseFirst(t *testing.T) {
	s := startGroup(t, 5, 3)
	for _, victim := range []*host{s.followers(1)[0], s.leader()} {
		before := victim.reg.Incarnation
		head := s.ledger.head
		s.isolate(victim.id, true)
		s.until(s.Now+s.timeout(), func() bool { return s.ledger.head != head })
		if victim.reg.Valid(victim.Clock()) {
			t.Fatal("the isolated node still had a valid view when its removal was decided")
		}
		s.expect("the other nodes agree", func() bool { return s.agreed(s.except(victim)) })
		s.net.heal()
		s.expect("the node has rejoined", func() bool { return s.agreed(s.hosts) })
		if victim.reg.Incarnation == before {
			t.Error("the node rejoined with the incarnation that was removed")
		}
	}
}

func TestNoQuorum(t *testing.T) {
	s := startGroup(t, 5, 3)
	var cut []*host
	for _, h := range s.hosts[:3] {
		s.isolate(h.id, true)
		cut = append(cut, h)
	}
	s.Run(20 * s.Interval)
	for range 50 {
		s.expectNoDecision(10)
		for _, h := range s.hosts {
			if h.reg.Valid(h.Clock()) {
				t.Fatalf("%s has a valid view without a quorum", h.name)
			}
		}
	}
	for _, h := range cut {
		if h.status().Awaiting == "" {
			t.Errorf("%s does not report what it waits for", h.name)
		}
	}
	s.net.heal()
	s.expect("all nodes agree again", func() bool { return s.agreed(s.hosts) })
	if s.ledger.head.instance != 1 {
		t.Errorf("the cluster continued as instance %d, want 1", s.ledger.head.instance)
	}
}

// TestFoundersRebooted checks that founders which have lost their registers never bootstrap a second cluster next to a
// running one, whether or not they can reach it.
func TestFoundersRebooted(t *testing.T) {
	for _, cut := range []bool{false, true} {
		s := startGroup(t, 12, 3)
		founders := s.hosts[:3]
		each(founders, (*host).powerOff)
		if cut {
			for i := range s.hosts {
				for j := range s.hosts {
					s.cut(i, j, (i < 3) != (j < 3))
				}
			}
		}
		each(founders, (*host).powerOn)
		if cut {
			s.expect("the other nodes agree", func() bool { return s.agreed(s.hosts[3:]) })
			s.Run(10 * s.FoundWait)
			for _, h := range founders {
				if h.reg.State != control.RegisterVacant {
					t.Errorf("%s has a register of instance %d", h.name, h.reg.Instance)
				}
			}
			s.net.heal()
		}
		s.expect("the founders have rejoined", func() bool { return s.agreed(s.hosts) })
		if s.ledger.head.instance != 1 {
			t.Errorf("cut off %v: instance %d", cut, s.ledger.head.instance)
		}
	}
}

// TestAllRebooted checks that a cluster starts a new instance when only the founders' disks remember it.
func TestAllRebooted(t *testing.T) {
	s := startGroup(t, 5, 3)
	each(s.hosts, (*host).powerOff)
	each(s.hosts, (*host).powerOn)
	s.expect("all nodes agree on the next instance", func() bool { return s.agreed(s.hosts) && s.ledger.head.instance > 1 })
}

// TestQuickReboot reboots a node before it has missed k rounds. Its old incarnation must be removed immediately, and
// the new one admitted.
func TestQuickReboot(t *testing.T) {
	s := startGroup(t, 5, 3)
	victim := s.followers(1)[0]
	slot, removals := control.Of(victim.reg.Slot), s.removals()
	round := s.leader().led.lastRound
	victim.powerOff()
	victim.powerOn()
	s.expect("the old incarnation is removed", func() bool { return len(removals()) > 0 })
	s.expectOneRemoval(removals(), 1, slot)
	if n := s.leader().led.lastRound - round; n >= uint64(s.Rounds) {
		t.Errorf("the removal took %d rounds, want fewer than k", n)
	}
	s.expect("the node has rejoined", func() bool { return s.agreed(s.hosts) })
}

// TestLateJoinRequestRemovesNoNode checks that a member is not removed because of a join request from before its
// reboot, or from another host with the same name.
func TestLateJoinRequestRemovesNoNode(t *testing.T) {
	s := startGroup(t, 5, 3)
	victim, lead := s.followers(1)[0], s.leader()
	m := control.Message{Kind: control.MessageJoin, Cluster: "sim", From: victim.peer, Keys: victim.reg.Keys}
	m.From.Incarnation = victim.reg.Incarnation
	victim.powerOff()
	victim.powerOn()
	s.expect("the node has rejoined", func() bool { return s.agreed(s.hosts) && victim.reg.Incarnation != m.From.Incarnation })
	namesake := m
	namesake.From.RPC, namesake.From.Incarnation = s.followers(2)[1].peer.RPC, m.From.Incarnation+1<<32
	for _, m := range []control.Message{m, namesake} {
		lead.daemon.inbox = append(lead.daemon.inbox, &m)
		lead.scheduleStep()
		s.expectNoDecision(float64(2 * s.Rounds))
	}
}

// TestFounderFindsGroupOfUnknownNodes cuts off the only founder while a new node joins and the only other contact
// crashes. The founder must still find the group, whether it has rebooted or kept its register.
func TestFounderFindsGroupOfUnknownNodes(t *testing.T) {
	for seed := range uint64(20) {
		o := defaults(seed)
		o.Hosts, o.Founders, o.Contacts = 6, 1, 2
		s := newScenario(t, o)
		founder, contact, late := s.hosts[0], s.hosts[1], s.hosts[5]
		each(s.except(late), (*host).powerOn)
		s.expect("all nodes but one agree", func() bool { return s.agreed(s.except(late)) })
		s.expectNoDecision(50) // Let the founder write the view to disk.

		s.isolate(founder.id, true)
		rest := s.except(founder, late)
		s.expect("the founder is removed", func() bool { return s.agreed(rest) })
		late.powerOn()
		s.expect("the last node has joined", func() bool { return s.agreed(append(rest[:len(rest):len(rest)], late)) })
		contact.powerOff()
		s.expect("the contact is removed", func() bool { return s.agreed(s.except(founder, contact)) })

		if seed%2 == 0 {
			founder.powerOff()
			founder.powerOn()
		}
		s.isolate(founder.id, false)
		s.expect("all nodes but the contact agree", func() bool { return s.agreed(s.except(contact)) })
		if s.failure != nil {
			t.Fatal(s.failure)
		}
	}
}

// TestContactFindsNextInstance isolates a contact while its instance ends. The next instance shrinks to one node that
// the contact does not know. That node must announce itself to the contact, so that they form one group again.
func TestContactFindsNextInstance(t *testing.T) {
	o := defaults(5)
	o.Hosts, o.Founders, o.Contacts = 4, 1, 2
	s := newScenario(t, o)
	founder, contact, member, late := s.hosts[0], s.hosts[1], s.hosts[2], s.hosts[3]
	each(s.except(late), (*host).powerOn)
	s.expect("three nodes agree", func() bool { return s.agreed(s.except(late)) })
	s.isolate(contact.id, true)
	two := []*host{founder, member}
	each(two, (*host).powerOff) // These are a majority of the voters, so the instance ends.
	s.Run(s.Interval)
	each(two, (*host).powerOn)
	s.expect("two nodes agree on the next instance", func() bool { return s.agreed(two) && s.ledger.head.instance == 2 })
	late.powerOn()
	s.expect("the last node has joined", func() bool { return s.agreed(append(two, late)) })
	for _, h := range two {
		h.command(control.OrderLeave, 0)
	}
	s.expect("one node remains", func() bool { return s.agreed([]*host{late}) })
	each(two, (*host).powerOff)
	s.isolate(contact.id, false)
	founder.powerOn()
	s.expect("the nodes form one group again", func() bool { return s.agreed([]*host{founder, contact, late}) })
}

// maxStepsPerInterval is more steps than a daemon needs in one interval while its cluster forms. A daemon that leads
// all levels takes six.
const maxStepsPerInterval = 20

// expectNoBusyLoop advances time by d, and fails the test if a daemon averages more than maxStepsPerInterval over a
// span of ten intervals.
func (s scenario) expectNoBusyLoop(t *testing.T, d time.Duration) {
	t.Helper()
	const piece = 10
	for end := s.Now + d; s.Now < end && s.failure == nil; {
		before := make([]int, len(s.hosts))
		for i, h := range s.hosts {
			before[i] = h.daemon.steps
		}
		s.Run(piece * s.Interval)
		for i, h := range s.hosts {
			if n := h.daemon.steps - before[i]; n > piece*maxStepsPerInterval {
				t.Fatalf("%d steps in %d intervals until %v: %s", n, piece, s.Now, h.describe())
			}
		}
	}
}

// TestDaemonsDoNotSpin checks that daemons step only in response to events while they wait for founders, while the
// cluster and its groups form, and after a whole group has failed.
func TestDaemonsDoNotSpin(t *testing.T) {
	for groups := 2; groups <= 5; groups++ {
		w := newScenario(t, multiGroup(groups, 3))
		founder, others := w.hosts[0], w.hosts[1:]
		each(others, (*host).powerOn)
		w.expectNoBusyLoop(t, 20*time.Second)
		founder.powerOn()
		w.expectNoBusyLoop(t, 20*time.Second)
		w.agree(w.hosts, 10*time.Second)
		lost := w.hostsIn(w.hosts[len(w.hosts)-1].group)
		each(lost, (*host).powerOff)
		w.expectNoBusyLoop(t, 10*time.Second)
		each(lost, (*host).powerOn)
		w.expectNoBusyLoop(t, 20*time.Second)
		w.agree(w.hosts, 30*time.Second)
	}
}

// TestRootDoesNotSpinWhileJoinWaits stops a successor that has asked for its group's slot before it confirms the
// roster. The root, which also has seats to assign, must step only in response to events.
func TestRootDoesNotSpinWhileJoinWaits(t *testing.T) {
	w := startCluster(t, multiGroup(3, 4))
	root := w.leaderOf(1, 0)
	group := (root.group + 1) % 3
	victim := w.leaderOf(0, group)
	given := false
	w.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
		for i := range out.Messages {
			m := &out.Messages[i]
			if h != root || m.Message.Kind != control.MessageRoster || m.Message.Level != 1 {
				continue
			}
			for _, other := range w.hostsIn(group) {
				if strings.HasPrefix(m.To, other.name+":") && other != victim && other.daemon.state == daemonRunning {
					other.stopDaemon()
					given = true
				}
			}
		}
	}
	victim.powerOff()
	if !w.within(30*w.Interval, func() bool { return given }) {
		t.Fatal("invalid test setup: no successor was given the slot")
	}
	w.expectNoBusyLoop(t, 20*w.Interval)
}
