package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control"
)

// The scenarios below are stories in a faultless network. What they do not say, the checkers
// say in every run.

// stage is a world in which a scenario plays.
type stage struct {
	*World
	t *testing.T
}

// stand raises a group and waits until all agree.
func stand(t *testing.T, hosts, founders int) stage {
	t.Helper()
	o := defaults(uint64(hosts)<<8 | uint64(founders))
	o.Hosts, o.Founders, o.Contacts = hosts, founders, founders
	return standAs(t, o)
}

// standAs raises one by options of its own.
func standAs(t *testing.T, o Options) stage {
	t.Helper()
	s := set(t, o)
	each(s.hosts, (*host).powerOn)
	s.expect("all agree", func() bool { return s.agreed(s.hosts) })
	s.quiet(50) // founders have that on disk by then, and it is its own anchor
	return s
}

// set is a world whose hosts are switched off. What breaks in it fails the test.
func set(t *testing.T, o Options) stage {
	s := stage{New(o, tracer()), t}
	t.Cleanup(func() {
		if s.failure != nil {
			t.Error(s.failure)
		}
	})
	return s
}

// each does something with all these hosts, in one instant.
func each(hosts []*host, do func(*host)) {
	for _, h := range hosts {
		do(h)
	}
}

// noticed gives what the checkers say is broken, once.
func (s stage) noticed() *Violation {
	v := s.failure
	s.failure = nil
	return v
}

// expect waits for something that a healthy group owes.
func (s stage) expect(what string, holds func() bool) {
	s.t.Helper()
	if !s.Until(s.patience(), holds) {
		s.t.Fatalf("%s: did not happen by %v: %v\n%s", what, s.Now, s.failure, s.Describe())
	}
}

// quiet lets intervals pass in which nothing may be decided.
func (s stage) quiet(intervals float64) {
	s.t.Helper()
	head := s.ledger.head
	if !s.Run(time.Duration(intervals * float64(s.Interval))) {
		s.t.Fatalf("%v\n%s", s.failure, s.Describe())
	}
	if s.ledger.head != head {
		s.t.Fatalf("decided seq %d: %s\n%s", s.ledger.head.seq, slots(s.ledger.head.proposal.New), s.Describe())
	}
}

// but lists the hosts except some.
func (s stage) but(gone ...*host) (rest []*host) {
	for _, h := range s.hosts {
		out := false
		for _, g := range gone {
			out = out || g == h
		}
		if !out {
			rest = append(rest, h)
		}
	}
	return rest
}

// followers lists n hosts that do not lead.
func (s stage) followers(n int) []*host { return s.but(s.leader())[:n] }

// removals are the view changes from now on that take somebody out.
func (s stage) removals() func() []removal {
	n := len(s.ledger.removals)
	return func() []removal { return s.ledger.removals[n:] }
}

// onlyRemoval checks that the given hosts went in one view, and how many rounds it took.
func (s stage) onlyRemoval(got []removal, rounds int, of ...control.Bitmap) {
	s.t.Helper()
	if len(got) != 1 || got[0].rounds != rounds || got[0].gone != of[0] {
		s.t.Fatalf("removals %+v, want one of %s in %d rounds", got, slots(of[0]), rounds)
	}
}

// TestStaleRemoved: where the operator wants it, nodes whose daemons stay silent go in one view,
// after their leases, and come back when their daemons do.
func TestStaleRemoved(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.OnStale, o.AgentGrace = 6, true, 2*time.Second
	s := set(t, o)
	each(s.hosts, (*host).powerOn)
	s.expect("all agree", func() bool { return s.agreed(s.hosts) })
	victims, removals := s.followers(2), s.removals()
	gone := slotsOf(victims...)
	for _, h := range victims {
		h.stamp(h.daemon.life)
		h.stopDaemon()
	}
	s.quiet(float64(s.AgentGrace / s.Interval))
	s.expect("the others agree", func() bool { return s.agreed(s.but(victims...)) })
	s.onlyRemoval(removals(), 1, gone)
	each(victims, (*host).contDaemon)
	s.expect("they come back", func() bool { return s.agreed(s.hosts) })
}

func slotsOf(hosts ...*host) (b control.Bitmap) {
	for _, h := range hosts {
		b.Set(h.reg.Slot)
	}
	return b
}

func TestFoundAndGrow(t *testing.T) {
	s := stand(t, 3, 3)
	if c := s.ledger.head; c.instance != 1 {
		t.Errorf("the first instance is %d", c.instance)
	}
	for _, n := range []int{1, 16, 64} {
		s = stand(t, n, min(n, 3))
		s.quiet(100)
	}
}

func TestCrashOne(t *testing.T) {
	s := stand(t, 16, 3)
	victim, removals := s.followers(1)[0], s.removals()
	gone := slotsOf(victim)
	victim.powerOff()
	s.expect("the survivors agree", func() bool { return s.agreed(s.but(victim)) })
	s.onlyRemoval(removals(), 1, gone)
	before := victim.boot
	victim.powerOn()
	s.expect("it comes back", func() bool { return s.agreed(s.hosts) })
	if victim.boot == before || len(removals()) != 1 {
		t.Errorf("removals %+v", removals())
	}
}

func TestCrashLeader(t *testing.T) {
	s := stand(t, 16, 3)
	old, removals := s.leader(), s.removals()
	gone := slotsOf(old)
	old.powerOff()
	s.expect("the survivors agree", func() bool { return s.agreed(s.but(old)) })
	s.onlyRemoval(removals(), 2, gone)
	old.powerOn()
	s.expect("it comes back", func() bool { return s.agreed(s.hosts) })
}

// TestDeputiesWakeLate: who is elected has sent one probe too few. One round makes up for that, and not the rest of k.
func TestDeputiesWakeLate(t *testing.T) {
	s := stand(t, 5, 3)
	old := s.leader()
	rest := s.but(old)
	beat := rest[0].reg.BeatAt
	s.within(2*s.Interval, func() bool { return rest[0].reg.BeatAt != beat })
	at := s.Now
	old.powerOff()
	each(rest, func(h *host) { h.starve(4*s.Interval + s.Interval/8) })
	if took := s.told(at, rest); took < 7 || took > 7.5 {
		t.Errorf("told everywhere after %.2f intervals, want the election and one round", took)
	}
}

// TestLeaderLostAsOneJoins: the next leader knows nothing of the slot that the last one gave, and its beats reach who
// has that.
func TestLeaderLostAsOneJoins(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Founders, o.Multicast = 5, 3, true
	s := standAs(t, o)
	old, joiner := s.leader(), s.but(s.leader())[3]
	joiner.powerOff()
	s.agree(s.but(joiner), 5*time.Second)
	s.lie = func(h *host, in *control.HostInput, _ *control.HostOutput) {
		if h == joiner && in.Message != nil && in.Message.Kind == control.MessageRoster {
			old.powerOff()
		}
	}
	joiner.powerOn()
	s.expect("it has a slot", func() bool { return joiner.reg.State == control.RegisterJoining })
	s.agree(s.but(old), 4*time.Second)
}

func TestCrashFourAtOnce(t *testing.T) {
	s := stand(t, 16, 3)
	victims, removals := s.followers(4), s.removals()
	gone := slotsOf(victims...)
	each(victims, (*host).powerOff)
	s.expect("the survivors agree", func() bool { return s.agreed(s.but(victims...)) })
	s.onlyRemoval(removals(), 1, gone)
}

// TestCrashWithinWindow: who falls a little later goes with those who fell first.
func TestCrashWithinWindow(t *testing.T) {
	s := stand(t, 16, 3)
	victims, removals := s.followers(3), s.removals()
	gone := slotsOf(victims...)
	for _, h := range victims {
		h.powerOff()
		s.Run(s.Interval * 3 / 4)
	}
	s.expect("the survivors agree", func() bool { return s.agreed(s.but(victims...)) })
	s.onlyRemoval(removals(), 1, gone)
}

func TestDaemonStopped(t *testing.T) {
	s := stand(t, 5, 3)
	removals := s.removals()
	s.followers(1)[0].stopDaemon()
	s.quiet(1000)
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

// TestOneWayCuts: whoever cannot hear the leader, or cannot be heard, is asked through others: nobody is
// removed, and all leases go on.
func TestOneWayCuts(t *testing.T) {
	for _, deaf := range []bool{false, true} {
		for _, multicast := range []bool{false, true} {
			s := stand(t, 8, 3)
			s.Multicast = multicast
			lead := s.leader()
			for _, h := range s.followers(2) {
				if deaf {
					s.cut(lead.id, h.id, true)
				} else {
					s.cut(h.id, lead.id, true)
				}
			}
			for range 600 {
				s.quiet(0.37)
				for _, h := range s.hosts {
					if !h.reg.Valid(h.Clock()) {
						t.Fatalf("deaf %v, multicast %v: %s has no valid view", deaf, multicast, h.name)
					}
				}
			}
			if s.leader() != lead {
				t.Errorf("deaf %v, multicast %v: leadership moved", deaf, multicast)
			}
		}
	}
}

// TestLeaderAils: a leader that reaches most of the others through some of them only is the one whose link
// is broken, and hands over to one that it hears.
func TestLeaderAils(t *testing.T) {
	for _, deaf := range []bool{false, true} {
		s := stand(t, 9, 3)
		lead, heard := s.leader(), s.followers(8)[6:]
		removals := s.removals()
		for _, h := range s.but(lead, heard[0], heard[1]) {
			if deaf {
				s.cut(h.id, lead.id, true)
			} else {
				s.cut(lead.id, h.id, true)
			}
		}
		s.expect("the lead moves", func() bool { l := s.leader(); return l != nil && l != lead })
		if l := s.leader(); l != heard[0] && l != heard[1] {
			t.Errorf("deaf %v: %s leads, which it did not hear", deaf, l.name)
		}
		moved := s.Elections
		s.expect("all agree", func() bool { return s.agreed(s.hosts) })
		s.Run(3 * time.Second)
		if len(removals()) != 0 || s.Elections != moved || !s.agreed(s.hosts) {
			t.Errorf("deaf %v: removals %+v, %d more elections", deaf, removals(), s.Elections-moved)
		}
	}
}

// TestSuccessorOneWay: a leader that is starved and cannot hear its successor, or be heard by it,
// answers that one through others: the lead moves, and nobody is removed.
func TestSuccessorOneWay(t *testing.T) {
	for _, deaf := range []bool{false, true} {
		s := stand(t, 8, 3)
		old, next, removals := s.leader(), s.successor(), s.removals()
		from, to := next, old
		if deaf {
			from, to = old, next
		}
		s.cut(from.id, to.id, true)
		old.stopDaemon()
		s.expect("the lead moves", func() bool { l := s.leader(); return l != nil && l != old })
		if l := s.leader(); l != next {
			t.Fatalf("deaf %v: %s leads, not %s", deaf, l.name, next.name)
		}
		s.quiet(100)
		if len(removals()) != 0 || !old.reg.Valid(old.Clock()) {
			t.Errorf("deaf %v: removals %+v; %s has a valid view: %v", deaf, removals(), old.name, old.reg.Valid(old.Clock()))
		}
	}
}

// TestLossAtOneHost: a link that loses a fifth of all frames, each way, for a minute removes nobody.
func TestLossAtOneHost(t *testing.T) {
	s := stand(t, 16, 3)
	victim := s.followers(1)[0]
	for _, h := range s.but(victim) {
		s.net.link(0, h.id, victim.id).loss = 0.2
		s.net.link(0, victim.id, h.id).loss = 0.2
	}
	s.quiet(float64(time.Minute / s.Interval))
}

// TestLeaderDeaf: a leader that reaches everybody and hears nobody falls silent, so that the
// others, who would refuse another while it beats, get one; nobody is removed but maybe itself.
func TestLeaderDeaf(t *testing.T) {
	s := stand(t, 5, 3)
	deaf, removals := s.leader(), s.removals()
	for _, h := range s.but(deaf) {
		s.cut(h.id, deaf.id, true)
	}
	s.expect("leadership moves", func() bool { l := s.leader(); return l != nil && l != deaf })
	s.Run(100 * s.Interval)
	s.net.heal()
	s.expect("all agree again", func() bool { return s.agreed(s.hosts) })
	for _, r := range removals() {
		if gone := r.gone.Minus(slotsOf(deaf)); !gone.Empty() {
			t.Errorf("%s were removed", slots(gone))
		}
	}
}

// TestLeaderStale: a leader whose daemon stands still longer than its grace is succeeded by
// another, whatever else keeps its beats going, and is not removed: its kernel answers.
func TestLeaderStale(t *testing.T) {
	for _, kernel := range []bool{false, true} {
		s := stand(t, 5, 3)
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

// TestLeaderAway: a leader whose daemon is away while its kernel beats is succeeded once somebody
// falls, and no sooner: the crash is decided on in rounds, not after the daemon's grace.
func TestLeaderAway(t *testing.T) {
	for name, away := range map[string]func(*host){"stopped": (*host).stopDaemon, "killed": (*host).killDaemon} {
		s := stand(t, 8, 3)
		s.Kernel = true
		lead, victim, removals := s.leader(), s.followers(1)[0], s.removals()
		gone := slotsOf(victim)
		elections := s.Elections
		away(lead)
		s.quiet(100)
		if s.Elections != elections {
			t.Errorf("%s: leadership moved, and nobody had fallen", name)
		}
		victim.powerOff()
		bound := s.Now + time.Duration(s.Rounds+3)*s.Interval
		s.expect("the crash is decided on", func() bool { return len(removals()) > 0 })
		if s.Now > bound {
			t.Errorf("%s: %v later than %d intervals after the crash", name, s.Now-bound, s.Rounds+3)
		}
		if r := removals(); r[0].gone != gone {
			t.Errorf("%s: removals %+v, want %s", name, r, slots(gone))
		}
		lead.contDaemon()
		lead.startDaemon()
		s.expect("the others agree", func() bool { return s.agreed(s.but(victim)) })
		if len(removals()) != 1 {
			t.Errorf("%s: removals %+v", name, removals())
		}
	}
}

// TestLeadDoesNotGoRound: whoever is elected has calls to make, and its processor is busy for longer than a leader's
// daemon may be away at other times. The next one would fare no better.
func TestLeadDoesNotGoRound(t *testing.T) {
	for _, interval := range []time.Duration{time.Millisecond, 5 * time.Millisecond} {
		o := defaults(8)
		o.Hosts, o.Founders, o.Contacts = 8, 3, 3
		o.Kernel = true
		o.timed(interval, interval/20)
		s := standAs(t, o)
		s.lie = func(h *host, _ *control.HostInput, out *control.HostOutput) {
			if slices.ContainsFunc(out.Events, func(e control.Event) bool { return e.Kind == control.EventElected }) {
				h.starve(25 * time.Millisecond)
			}
		}
		lead, elections := s.leader(), s.Elections
		lead.powerOff()
		if !s.within(time.Second, func() bool { return s.agreed(s.but(lead)) }) || s.Elections != elections+1 {
			t.Errorf("%v: %d elections, and all agree: %v", interval, s.Elections-elections, s.agreed(s.but(lead)))
		}
	}
}

// TestLeaderGivesUpForGood: a daemon that comes back after its tally gave the lead up beats no more
// under that ballot, though nobody took over; then the group gets a leader by the usual rule.
func TestLeaderGivesUpForGood(t *testing.T) {
	s := stand(t, 8, 3)
	s.Kernel = true
	lead, victim, removals := s.leader(), s.followers(1)[0], s.removals()
	others := s.but(lead, victim)
	gone := slotsOf(victim)
	each(s.but(victim), (*host).stopDaemon)
	victim.powerOff()
	s.expect("the lead is given up", func() bool { return lead.tally.Away != 0 })
	given, round := lead.tally.Ballot, lead.tally.Round
	lead.contDaemon()
	s.quiet(2)
	for _, h := range others {
		if h.reg.BeatBallot != given || h.reg.BeatRound != round || h.reg.Away == 0 || h.reg.Accused != gone {
			t.Errorf("%s took round %d of %v after round %d of %v, and knows of %s", h.name, h.reg.BeatRound, h.reg.BeatBallot, round, given, slots(h.reg.Accused))
		}
	}
	each(others, (*host).contDaemon)
	s.expect("the others agree", func() bool { return s.agreed(s.but(victim)) })
	if r := removals(); len(r) != 1 || r[0].gone != gone {
		t.Errorf("removals %+v", r)
	}
}

// TestAccusedAnswers: who was cut off from a leader that gives the lead up, and is heard by the next, stays.
func TestAccusedAnswers(t *testing.T) {
	s := stand(t, 6, 3)
	s.Kernel, s.Unaided = true, true
	lead, cutOff, removals := s.leader(), s.followers(1)[0], s.removals()
	lead.stopDaemon()
	s.cut(lead.id, cutOff.id, true)
	s.cut(cutOff.id, lead.id, true)
	s.expect("the lead is given up", func() bool { return lead.tally.Away != 0 })
	if b := lead.tally.Fallen; b != slotsOf(cutOff) {
		t.Fatalf("fallen: %s", slots(b))
	}
	s.expect("another leads", func() bool { l := s.leader(); return l != nil && l != lead })
	s.quiet(50)
	if r := removals(); len(r) != 0 {
		t.Errorf("removals %+v", r)
	}
}

// TestDaemonStarvedFast: at 1 ms a daemon is starved for many rounds at a time. While nobody falls,
// that moves nothing.
func TestDaemonStarvedFast(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Interval, o.Kernel = 8, time.Millisecond, true
	s := set(t, o)
	each(s.hosts, (*host).powerOn)
	s.expect("all agree", func() bool { return s.agreed(s.hosts) })
	elections := s.Elections
	for range 100 {
		for _, h := range s.hosts {
			h.starve(10 * s.Interval)
		}
		s.quiet(12)
	}
	if s.Elections != elections {
		t.Errorf("%d elections", s.Elections-elections)
	}
}

// TestDaemonsRestarted: registers serve on, and new daemons find them.
func TestDaemonsRestarted(t *testing.T) {
	s := stand(t, 5, 3)
	removals := s.removals()
	incarnations := map[string]uint64{}
	for _, h := range s.hosts {
		incarnations[h.name] = h.reg.Incarnation
	}
	for _, pause := range []time.Duration{0, 20 * s.Interval} {
		each(s.hosts, (*host).killDaemon) // all in the same instant, the second time down for a while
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
			t.Errorf("%s has another incarnation", h.name)
		}
	}
	if len(removals()) != 0 {
		t.Errorf("removals %+v", removals())
	}
}

// TestCutNode: its own clock tells it before the others decide without it.
func TestCutNode(t *testing.T) {
	s := stand(t, 5, 3)
	for _, victim := range []*host{s.followers(1)[0], s.leader()} {
		was := victim.reg.Incarnation
		head := s.ledger.head
		s.isolate(victim.id, true)
		s.until(s.Now+s.patience(), func() bool { return s.ledger.head != head })
		if victim.reg.Valid(victim.Clock()) {
			t.Fatal("still valid when the others decided")
		}
		s.expect("the others agree", func() bool { return s.agreed(s.but(victim)) })
		s.net.heal()
		s.expect("it comes back", func() bool { return s.agreed(s.hosts) })
		if victim.reg.Incarnation == was {
			t.Error("it came back as the one that was removed")
		}
	}
}

func TestNoQuorum(t *testing.T) {
	s := stand(t, 5, 3)
	var cut []*host
	for _, h := range s.hosts[:3] {
		s.isolate(h.id, true)
		cut = append(cut, h)
	}
	s.Run(20 * s.Interval)
	for range 50 {
		s.quiet(10)
		for _, h := range s.hosts {
			if h.reg.Valid(h.Clock()) {
				t.Fatalf("%s trusts its view without a quorum", h.name)
			}
		}
	}
	for _, h := range cut {
		if h.status().Awaiting == "" {
			t.Errorf("%s does not say what it waits for", h.name)
		}
	}
	s.net.heal()
	s.expect("it goes on", func() bool { return s.agreed(s.hosts) })
	if s.ledger.head.instance != 1 {
		t.Errorf("as instance %d", s.ledger.head.instance)
	}
}

// TestFoundersRebooted: connected or cut off, founders that lost their registers never begin
// a second cluster beside one that lives.
func TestFoundersRebooted(t *testing.T) {
	for _, cut := range []bool{false, true} {
		s := stand(t, 12, 3)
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
			s.expect("the others go on", func() bool { return s.agreed(s.hosts[3:]) })
			s.Run(10 * s.FoundWait)
			for _, h := range founders {
				if h.reg.State != control.RegisterVacant {
					t.Errorf("%s has a register of instance %d", h.name, h.reg.Instance)
				}
			}
			s.net.heal()
		}
		s.expect("they come back", func() bool { return s.agreed(s.hosts) })
		if s.ledger.head.instance != 1 {
			t.Errorf("cut off %v: instance %d", cut, s.ledger.head.instance)
		}
	}
}

// TestAllRebooted: a cluster that nobody remembers but the founders' disks begins anew.
func TestAllRebooted(t *testing.T) {
	s := stand(t, 5, 3)
	each(s.hosts, (*host).powerOff)
	each(s.hosts, (*host).powerOn)
	s.expect("the next instance", func() bool { return s.agreed(s.hosts) && s.ledger.head.instance > 1 })
}

// TestQuickReboot: who is back before k rounds are missed is removed all the same, at once, and let in again.
func TestQuickReboot(t *testing.T) {
	s := stand(t, 5, 3)
	victim := s.followers(1)[0]
	slot, removals := control.Of(victim.reg.Slot), s.removals()
	round := s.leader().led.last
	victim.powerOff()
	victim.powerOn()
	s.expect("it is removed", func() bool { return len(removals()) > 0 })
	s.onlyRemoval(removals(), 1, slot)
	if n := s.leader().led.last - round; n >= uint64(s.Rounds) {
		t.Errorf("after %d rounds", n)
	}
	s.expect("it comes back", func() bool { return s.agreed(s.hosts) })
}

// TestLateRequest: what a node wrote before it was rebooted does not accuse it, nor does another
// node of its name.
func TestLateRequest(t *testing.T) {
	s := stand(t, 5, 3)
	victim, lead := s.followers(1)[0], s.leader()
	m := control.Message{Kind: control.MessageJoin, Cluster: "sim", From: victim.peer, Keys: victim.reg.Keys}
	m.From.Incarnation = victim.reg.Incarnation
	victim.powerOff()
	victim.powerOn()
	s.expect("it comes back", func() bool { return s.agreed(s.hosts) && victim.reg.Incarnation != m.From.Incarnation })
	namesake := m
	namesake.From.RPC, namesake.From.Incarnation = s.followers(2)[1].peer.RPC, m.From.Incarnation+1<<32
	for _, m := range []control.Message{m, namesake} {
		lead.daemon.inbox = append(lead.daemon.inbox, &m)
		lead.plan()
		s.quiet(float64(2 * s.Rounds))
	}
}

// TestStrangersAreHeard: the only founder was cut off while another node came in, and the only other contact was lost.
// The founder hears of the group all the same, be it that it was rebooted, or still holds its register.
func TestStrangersAreHeard(t *testing.T) {
	for dice := range uint64(20) {
		o := defaults(dice)
		o.Hosts, o.Founders, o.Contacts = 6, 1, 2
		s := set(t, o)
		founder, contact, late := s.hosts[0], s.hosts[1], s.hosts[5]
		each(s.but(late), (*host).powerOn)
		s.expect("all but one agree", func() bool { return s.agreed(s.but(late)) })
		s.quiet(50) // the founder has that on disk by then

		s.isolate(founder.id, true)
		rest := s.but(founder, late)
		s.expect("the founder is out", func() bool { return s.agreed(rest) })
		late.powerOn()
		s.expect("the last one is in", func() bool { return s.agreed(append(rest[:len(rest):len(rest)], late)) })
		contact.powerOff()
		s.expect("the contact is out", func() bool { return s.agreed(s.but(founder, contact)) })

		if dice%2 == 0 {
			founder.powerOff()
			founder.powerOn()
		}
		s.isolate(founder.id, false)
		s.expect("all but the contact are one group", func() bool { return s.agreed(s.but(contact)) })
		if s.failure != nil {
			t.Fatal(s.failure)
		}
	}
}

// TestNextInstanceIsHeard: a contact holds a register of an instance that died while it was cut off; the next has
// become one node that it does not know. That one tells it, and they are one group again.
func TestNextInstanceIsHeard(t *testing.T) {
	o := defaults(5)
	o.Hosts, o.Founders, o.Contacts = 4, 1, 2
	s := set(t, o)
	founder, contact, member, late := s.hosts[0], s.hosts[1], s.hosts[2], s.hosts[3]
	each(s.but(late), (*host).powerOn)
	s.expect("three agree", func() bool { return s.agreed(s.but(late)) })
	s.isolate(contact.id, true)
	two := []*host{founder, member}
	each(two, (*host).powerOff) // most of the voters: the instance is over
	s.Run(s.Interval)
	each(two, (*host).powerOn)
	s.expect("the next instance", func() bool { return s.agreed(two) && s.ledger.head.instance == 2 })
	late.powerOn()
	s.expect("the last one is in", func() bool { return s.agreed(append(two, late)) })
	for _, h := range two {
		h.command(control.OrderLeave, 0)
	}
	s.expect("one is left", func() bool { return s.agreed([]*host{late}) })
	each(two, (*host).powerOff)
	s.isolate(contact.id, false)
	founder.powerOn()
	s.expect("one group again", func() bool { return s.agreed([]*host{founder, contact, late}) })
}

// restless is more steps than a daemon has reason to take in an interval while its cluster comes about: one that leads
// all levels takes six.
const restless = 20

// steady lets time pass in pieces of ten intervals, and fails where a daemon takes more steps than that in one.
func (w stage) steady(t *testing.T, d time.Duration) {
	t.Helper()
	const piece = 10
	for end := w.Now + d; w.Now < end && w.failure == nil; {
		before := make([]int, len(w.hosts))
		for i, h := range w.hosts {
			before[i] = h.daemon.steps
		}
		w.Run(piece * w.Interval)
		for i, h := range w.hosts {
			if n := h.daemon.steps - before[i]; n > piece*restless {
				t.Fatalf("%d steps in %d intervals until %v: %s", n, piece, w.Now, h.describe())
			}
		}
	}
}

// TestDaemonsRest: while founders are awaited, while the cluster is founded and its groups are formed, and after a
// whole group was lost, daemons take steps for what happens, and none for nothing.
func TestDaemonsRest(t *testing.T) {
	for groups := 2; groups <= 5; groups++ {
		w := set(t, several(groups, 3))
		founder, others := w.hosts[0], w.hosts[1:]
		each(others, (*host).powerOn)
		w.steady(t, 20*time.Second)
		founder.powerOn()
		w.steady(t, 20*time.Second)
		w.agree(w.hosts, 10*time.Second)
		lost := w.in(w.hosts[len(w.hosts)-1].group)
		each(lost, (*host).powerOff)
		w.steady(t, 10*time.Second)
		each(lost, (*host).powerOn)
		w.steady(t, 20*time.Second)
		w.agree(w.hosts, 30*time.Second)
	}
}

// TestRestsWhileJoinsWait: while a successor that asked for its group's slot does not take the roster, the root, which
// has seats to give, takes steps for what happens and none for nothing.
func TestRestsWhileJoinsWait(t *testing.T) {
	w := cluster(t, several(3, 4))
	root := w.leaderOf(1, 0)
	group := (root.group + 1) % 3
	victim := w.leaderOf(0, group)
	given := false
	w.lie = func(h *host, _ *control.HostInput, out *control.HostOutput) {
		for i := range out.Messages {
			m := &out.Messages[i]
			if h != root || m.Message.Kind != control.MessageRoster || m.Message.Level != 1 {
				continue
			}
			for _, other := range w.in(group) {
				if strings.HasPrefix(m.To, other.name+":") && other != victim && other.daemon.state == daemonRunning {
					other.stopDaemon()
					given = true
				}
			}
		}
	}
	victim.powerOff()
	if !w.within(30*w.Interval, func() bool { return given }) {
		t.Fatal("nobody was given the slot: this shows nothing")
	}
	w.steady(t, 20*w.Interval)
}
