package sim

import (
	"fmt"
	"testing"
	"time"

	"rollcall/control/rules"
)

// This file checks that the checkers reject slow and needless removals, and accept justified ones (G5 to G7, G11, G12).

// TestCheckerDetectsSlowRemovals checks that a removal in too many rounds or views violates G6 or G7.
func TestCheckerDetectsSlowRemovals(t *testing.T) {
	s := startGroup(t, 3, 3)
	one := removal{carried: 1, rounds: 1}
	for _, c := range []struct {
		guarantee  string
		cuts       []removal
		withLeader bool
	}{
		{"", []removal{one}, false},
		{"", []removal{{carried: 1, rounds: 2}}, true},
		{"G7", []removal{one, one}, false},
		{"G7", []removal{one, one}, true},
		{"G6", []removal{{carried: 2, rounds: 1}}, false},
		{"G6", []removal{{carried: 1, rounds: 2}}, false},
		{"G6", []removal{{carried: 1, rounds: 3}}, true},
	} {
		s.checkRemovalViews(c.cuts, 2, c.withLeader)
		if got := s.takeViolation(); (got == nil) != (c.guarantee == "") || got != nil && got.Guarantee != c.guarantee {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

// TestCheckerCountsProbes checks that indirect probes count at most once per round, and only against the members that
// were probed.
func TestCheckerCountsProbes(t *testing.T) {
	const silent, witness, stranger = 4, 7, 9
	var r ballotRecord
	direct, relayed := rules.Frame{Kind: rules.KindProbe}, rules.Frame{Kind: rules.KindProbe, Flags: rules.FlagRelay}
	for at := rules.Time(1); at <= 3; at++ {
		r.sent(&direct, rules.Of(silent).Or(rules.Of(witness)), new(rules.Register), 2*at, 0)
		for range 2 * len(r.probes) {
			r.sent(&relayed, rules.Of(witness), new(rules.Register), 2*at, 0)
		}
		r.received(rules.ReasonAnswerTaken, witness, 0, 2*at+1)
	}
	for m, want := range map[uint16]int{silent: 3, witness: 0, stranger: 0} {
		if n := r.missedProbes(m); n != want {
			t.Errorf("slot %d missed %d probes, want %d", m, n, want)
		}
	}
}

// TestCheckerSeparatesCampaignsWithOneBallot covers a daemon that is killed before any peer hears of its campaign. The
// next daemon follows another leader and then campaigns with the same ballot. The checker must start a new record,
// because members which that leader reported as failed may be removed.
func TestCheckerSeparatesCampaignsWithOneBallot(t *testing.T) {
	first, second := rules.NewBallot(1, 43, 3), rules.NewBallot(1, 44, 2)
	own := rules.NewBallot(1, 45, 8)
	g := rules.Register{HeartbeatBallot: first, HeartbeatAt: 100}
	var r ballotRecord
	r.campaign(own, &g)
	r.received(rules.ReasonPromiseTaken, 5, 0, 110)
	if r.campaign(own, &g); !r.promised.Has(5) {
		t.Error("a repeated prepare started a new campaign")
	}
	g.HeartbeatBallot, g.HeartbeatAt = second, 200
	if r.campaign(own, &g); r.previous != second || r.lastHeartbeatAt != 200 || !r.promised.Empty() {
		t.Errorf("previous leader %v, last heartbeat at %d, promises from %s; want %v, 200 and none",
			r.previous, r.lastHeartbeatAt, slots(r.promised), second)
	}
}

// checkRemovalAfter records the given number of rounds in a group of five, and reports whether the checker accepts the
// removal of the silent slot 4. The function describe sets the replies of each round.
func checkRemovalAfter(t *testing.T, rounds uint64, describe func(*round)) bool {
	s := startGroupWith(t, defaults(1))
	h := s.leader()
	if h.reg.Slot != 0 {
		t.Fatal("invalid test setup: the leader does not have slot 0")
	}
	s.Run(time.Second)
	h.led = ballotRecord{ballot: h.led.ballot, lastRound: rounds}
	for i := uint64(1); i <= rounds; i++ {
		x := &h.led.rounds[i]
		*x = round{number: i, sent: h.Clock().Add(-s.Interval), counted: true, asked: rules.Of(0, 1, 2, 3, 4)}
		describe(x)
	}
	h.checkRemoval(&rules.Operation{Ballot: h.led.ballot, Heartbeats: h.tally.Heartbeats}, 4, false)
	accepted := s.failure == nil
	s.failure = nil
	return accepted
}

// TestCheckerRejectsRemovalWithoutQuorum checks that 64 missed rounds are no evidence without a recent quorum.
func TestCheckerRejectsRemovalWithoutQuorum(t *testing.T) {
	if checkRemovalAfter(t, 70, func(x *round) {
		if x.heard = rules.Of(0); x.number == 1 {
			x.heard.Set(1)
		}
	}) {
		t.Error("the checker accepts a removal although the leader heard no other member in the last 69 rounds")
	}
}

// TestCheckerAllowsRemovalAfter64Rounds crashes a member, and lets each leader hear the other members in only one of
// every k-1 rounds. The manual lets the member fail after 64 rounds, so the checker must accept its removal.
func TestCheckerAllowsRemovalAfter64Rounds(t *testing.T) {
	for _, k := range []uint64{5, 7, 8, 9, 10, 12, 16} {
		t.Run(fmt.Sprintf("k=%d", k), func(t *testing.T) {
			o := defaults(1)
			o.Kernel, o.Rounds = true, int(k)
			s := startGroupWith(t, o)
			removals := s.removals()
			s.hosts[4].powerOff()
			removed := s.within(5*time.Second, func() bool {
				s.net.heal()
				if lead := s.leader(); lead != nil && lead.led.lastRound > 1 && lead.led.lastRound%(k-1) != 1 {
					each(s.except(lead), func(h *host) { s.cut(h.id, lead.id, true) })
				}
				return len(removals()) > 0
			})
			if !removed && s.failure == nil {
				t.Error("the crashed member is still in the view")
			}
		})
	}
}

func TestCheckerDetectsCollateralRemoval(t *testing.T) {
	o := defaults(1)
	o.Class, o.Plan = BadLinks, []Injection{{Fault: faultIsolate, A: 4}}
	if v := Run(o, nil).Violation; v == nil || v.Guarantee != "G11" {
		t.Errorf("the removal of a host without a bad link gave %v, want a violation of G11", v)
	}
}

// TestStallCheckerRejectsUnjustifiedRemovals cuts a node off without recording that as a stall.
func TestStallCheckerRejectsUnjustifiedRemovals(t *testing.T) {
	o := layout(3, 3, 3)
	o.Class = Stalls
	w := startCluster(t, o)
	w.isolate(len(w.hosts)-1, true)
	w.Run(2 * time.Second)
	if v := w.takeViolation(); v == nil || v.Guarantee != "G12" {
		t.Errorf("the checker reported %v, want G12", v)
	}
}

// TestStallCheckerIgnoresViewOfEarlierGeneration gives a group a last view of one reachable host, which no epoch
// contains. The view before it matters only in the same generation, because a first view has no anchor.
func TestStallCheckerIgnoresViewOfEarlierGeneration(t *testing.T) {
	s := startCluster(t, multiGroup(4, 3))
	l, group := &s.ledger, s.hostsIn(3)
	of := groupOf(group[0].reg)
	top, previous := l.electorateOf(groupKey{of.instance, s.Top, 0}), l.last[of]
	s.reach.latest = group[0].daemon.view
	stall := &period{side: make([]int, len(s.hosts))}
	stall.side[group[1].id], stall.side[group[2].id] = group[1].id, group[2].id
	for later, want := range []bool{true, false} {
		last := *previous
		last.previous, last.seq, last.generation = previous, last.seq+1, last.generation+uint16(later)
		last.proposal.New = rules.Of(group[0].reg.Slot)
		l.last[of] = &last
		if got := l.removableGroup(top, of).unreachable(stall); got != want {
			t.Errorf("in generation %d, the checker allows the removal of the group: %v, want %v", last.generation, got, want)
		}
	}
}

// TestStallCheckerCountsViewOnlySinceItsAcceptance checks that a view under vote is no evidence for the time before a
// reachable member accepted it.
func TestStallCheckerCountsViewOnlySinceItsAcceptance(t *testing.T) {
	s := startCluster(t, layout(3, 3, 3))
	of := groupKey{1, 0, 2}
	members := s.ledger.electorateOf(of).hosts
	sides := make([]int, len(s.hosts))
	sides[members[0].id] = members[0].id
	s.reach.periods = []period{{from: s.Now - time.Second, side: sides}, {from: s.Now - s.Interval, side: make([]int, len(s.hosts))}}
	group := s.ledger.removableGroup(s.ledger.electorateOf(groupKey{1, 1, 0}), of)
	if s.reach.whyKeep(s.World, group) == "" {
		t.Fatal("invalid test setup: the group had no quorum")
	}
	accepted := &members[1].reg.Accepted
	accepted.Seq, accepted.New = accepted.Seq+1, rules.Of(0, 1)
	if s.reach.whyKeep(s.World, group) == "" {
		t.Error("a view that was accepted after the stall justifies the removal of a group that always had a quorum")
	}
}
