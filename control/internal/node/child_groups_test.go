package node

import (
	"testing"
	"time"

	"rollcall/control/internal/fixture"
	"rollcall/control/internal/handover"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// TestOldClaimsExpire checks that a new claim evicts expired ones, and that the newest claim for a slot is
// kept.
func TestOldClaimsExpire(t *testing.T) {
	n := New(protocol.Config{Cluster: "story", Self: fixture.Peer("a", 5), Level: 1})
	ask := func(after time.Duration, slot uint16, term uint32) {
		n.Now = rules.Time(time.Hour + after)
		claim := &protocol.Standing{Slot: slot, Ballot: rules.NewBallot(1, term, 0)}
		n.claims.Remember(n.State, &protocol.Message{Kind: protocol.MessageJoin, Standing: claim})
	}
	ask(0, 1, 1)
	ask(0, 2, 1)
	ask(protocol.RequestTTL/2, 2, 2)
	ask(protocol.RequestTTL, 3, 1)
	var slots []uint16
	for _, c := range n.claims {
		slots = append(slots, c.Message.Standing.Slot)
	}
	if len(slots) != 2 || slots[0] != 2 || slots[1] != 3 {
		t.Errorf("the node stores claims for slots %v, want 2 and 3", slots)
	}
}

// TestRootDelaysOnlyConsecutiveRemovals checks that the root proposes a group's removal of a member immediately if the
// last epoch only added members. If the last epoch removed members, the root waits one interval, because other groups
// may be about to report the same failure.
func TestRootDelaysOnlyConsecutiveRemovals(t *testing.T) {
	for _, c := range []struct {
		before      []string
		immediately bool
	}{{[]string{"a"}, true}, {[]string{"a", "b", "c"}, false}} {
		n := newRoot(rules.Entry{Slot: 3, Peer: fixture.Peer("a", 5), Below: rules.NewBallot(1, 1, 0)})
		l, v := &n.Leader, n.Children
		l.Proposal().New, l.Proposal().Old = rules.Of(3, 248), rules.Of(3, 248)
		for i, names := range [][]string{c.before, {"a", "b"}} {
			seq := uint64(1 + i)
			n.Handle().OfferGroupState(3, fixture.Leaf(3, 1, seq, names...), "a")
			v.Compose(2, 1, seq, l.Proposal().New, l.Proposal().New, 0, func(uint16) *rules.Report { return &rules.Report{Generation: 1, Seq: seq} })
			v.Decide(n.Now, l.Proposal().New)
		}
		n.Handle().OfferGroupState(3, fixture.Leaf(3, 1, 3, "a"), "a")
		if l.ProposeChildStates(n.State); l.Decided() == c.immediately {
			t.Errorf("after views %v and [a b], the removal was proposed immediately: %v", c.before, !l.Decided())
		}
		n.Now = n.Now.Add(n.Cfg.Interval)
		if l.ProposeChildStates(n.State); l.Decided() {
			t.Errorf("after views %v and [a b], the removal was not proposed within an interval", c.before)
		}
	}
}

// TestClaimIsRedirectedToSuccessor checks that while the root is silent, a voter redirects a group's new leader to the
// voter that is next in line.
func TestClaimIsRedirectedToSuccessor(t *testing.T) {
	roster := (&rules.Roster{}).
		With(rules.Entry{Slot: 248, Peer: fixture.Peer("a", 1)}).
		With(rules.Entry{Slot: 249, Peer: fixture.Peer("b", 2)}).
		With(rules.Entry{Slot: 250, Peer: fixture.Peer("c", 3)})
	for _, c := range []struct {
		asked  uint16
		silent time.Duration
		heard  rules.Bitmap
		want   protocol.Answer
	}{
		{248, 100 * time.Millisecond, rules.Of(248, 249, 250), protocol.Answer{Status: protocol.AnswerRedirect, Leader: "b:7746"}},
		{248, 500 * time.Millisecond, rules.Of(248, 249, 250), protocol.Answer{Status: protocol.AnswerRedirect, Leader: "c:7746"}},
		{248, 500 * time.Millisecond, rules.Of(248, 249), protocol.Answer{Status: protocol.AnswerWaiting}},
		{250, 500 * time.Millisecond, rules.Of(248, 249, 250), protocol.Answer{Status: protocol.AnswerWaiting}},
	} {
		n := newVoter(protocol.Config{Level: 1, Self: roster.At(c.asked).Peer})
		n.Rosters = []member.HeldRoster{{Roster: roster}}
		n.Reg = rules.Register{
			Slot: c.asked, HeartbeatBallot: rules.NewBallot(1, 1, 249), HeartbeatAt: n.Now.Add(-c.silent), IntervalUS: 100_000,
			Rounds: 7, Heard: c.heard,
		}
		n.Reg.Committed.Members = rules.Of(248, 249, 250)
		got := handover.Redirect(n.State, &protocol.Message{Kind: protocol.MessageJoin})
		if got.Status != c.want.Status || got.Leader != c.want.Leader {
			t.Errorf("slot %d, after %v of silence, answered %+v, want %+v", c.asked, c.silent, got, c.want)
		}
	}
}

// TestRepresentativeAsksAfterElection covers a group's leader whose slot at level 1 came from a view that was never
// decided, so that the next root sends heartbeats to the previous holder. The leader must ask again as soon as an
// election can have finished.
func TestRepresentativeAsksAfterElection(t *testing.T) {
	for silent, asks := range map[time.Duration]bool{800 * time.Millisecond: false, 1100 * time.Millisecond: true} {
		n := newVoter(protocol.Config{Level: 1, Represents: true, Self: rules.Peer{Name: "a"}, Contacts: []string{"b:7746"}})
		n.Reg = rules.Register{State: rules.RegisterMember, Slot: 3, HeartbeatAt: n.Now.Add(-silent), IntervalUS: 100_000, Rounds: 7}
		if n.checkMembership(); len(n.Out.Messages) > 0 != asks {
			t.Errorf("after %v of silence the node sent %d messages", silent, len(n.Out.Messages))
		}
	}
}

// TestNewRootAdmitsStoredClaims checks that a newly elected root handles the claims that it received as a follower.
func TestNewRootAdmitsStoredClaims(t *testing.T) {
	n := newRoot(rules.Entry{})
	n.Now = rules.Time(time.Hour)
	n.claims.Remember(n.State, &protocol.Message{
		Kind: protocol.MessageJoin, From: fixture.Peer("a", 5),
		Standing: &protocol.Standing{Slot: 3, Ballot: rules.NewBallot(1, 4, 2)},
	})
	n.Now += rules.Time(protocol.RequestTTL / 2)
	if n.admitStoredClaims(); !n.Leader.IsRequested(3) {
		t.Error("the node that sent the claim is not queued for admission")
	}
}
