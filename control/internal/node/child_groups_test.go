package node

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/internal/admission"
	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

// TestClaimsGrowOld: what was asked before claimFor is forgotten when somebody asks again, and the newest
// request for a slot is kept.
func TestClaimsGrowOld(t *testing.T) {
	n := New(protocol.Config{Cluster: "story", Self: peer("a", 5), Level: 1})
	ask := func(after time.Duration, slot uint16, term uint32) {
		n.Now = rules.Time(time.Hour + after)
		n.rememberClaim(&protocol.Message{Kind: protocol.MessageJoin, Standing: &protocol.Standing{Slot: slot, Ballot: rules.NewBallot(1, term, 0)}})
	}
	ask(0, 1, 1)
	ask(0, 2, 1)
	ask(claimFor/2, 2, 2)
	ask(claimFor, 3, 1)
	var slots []uint16
	for _, c := range n.claims {
		slots = append(slots, c.Message.Standing.Slot)
	}
	if len(slots) != 2 || slots[0] != 2 || slots[1] != 3 {
		t.Errorf("remembers claims of slots %v, want 2 and 3", slots)
	}
}

// TestClaimsArePassedOn: the next leader of a group asks for its slot above while nobody leads there, and is told who
// does by whom it asked, once for each leader.
func TestClaimsArePassedOn(t *testing.T) {
	n := voter(protocol.Config{Level: 1, Self: rules.Peer{Name: "a"}})
	roster := (&rules.Roster{}).With(rules.Entry{Slot: 248, Peer: peer("a", 1)}).With(rules.Entry{Slot: 249, Peer: peer("b", 2)}).With(rules.Entry{Slot: 250, Peer: peer("c", 3)})
	n.Rosters = []member.HeldRoster{{Roster: roster}}
	told := func(ballot rules.Ballot) (leaders []string) {
		n.Reg.BeatBallot, n.Out = ballot, protocol.Output{}
		n.passClaimsOn()
		for _, m := range n.Out.Messages {
			leaders = append(leaders, m.To+" "+m.Message.Answer.Leader)
		}
		return leaders
	}
	n.Reg.BeatBallot = rules.NewBallot(1, 1, 249)
	n.rememberClaim(&protocol.Message{
		Kind: protocol.MessageJoin, From: peer("next", 4),
		Standing: &protocol.Standing{Slot: 3, Ballot: rules.NewBallot(1, 2, 1)},
	})
	for _, c := range []struct {
		ballot rules.Ballot
		want   []string
	}{{rules.NewBallot(1, 1, 249), nil}, {rules.NewBallot(1, 2, 250), []string{"next:7746 c:7746"}}, {rules.NewBallot(1, 2, 250), nil}} {
		if got := told(c.ballot); !slices.Equal(got, c.want) {
			t.Errorf("under ballot %v it tells %v, want %v", c.ballot, got, c.want)
		}
	}
}

// TestGrantedClaimIsNotPassedOn: who has the slot by now hears the next leader's beats, and needs no word of it.
func TestGrantedClaimIsNotPassedOn(t *testing.T) {
	for members, want := range map[rules.Bitmap]int{rules.Of(3, 249): 0, rules.Of(249): 1} {
		n := voter(protocol.Config{Level: 1, Self: rules.Peer{Name: "a"}})
		roster := (&rules.Roster{}).With(rules.Entry{Slot: 3, Peer: peer("next", 4)}).With(rules.Entry{Slot: 249, Peer: peer("b", 2)})
		n.HoldRoster(roster)
		n.rememberClaim(&protocol.Message{
			Kind: protocol.MessageJoin, From: peer("next", 4),
			Standing: &protocol.Standing{Slot: 3, Ballot: rules.NewBallot(1, 2, 1)},
		})
		n.Reg.BeatBallot, n.Reg.Committed = rules.NewBallot(1, 2, 249), rules.Commit{Roster: roster.Version(), Members: members}
		if n.passClaimsOn(); len(n.Out.Messages) != want {
			t.Errorf("its slot is in the view: %v; it is told %d times, want %d", members.Has(3), len(n.Out.Messages), want)
		}
	}
}

// TestRemovalWaitsForRemovalsAlone: a group's removal is told at once after an epoch that only added, and an interval
// after one that removed, since others that were hit by the same failure are about to report.
func TestRemovalWaitsForRemovalsAlone(t *testing.T) {
	for _, c := range []struct {
		before []string
		atOnce bool
	}{{[]string{"a"}, true}, {[]string{"a", "b", "c"}, false}} {
		n := topLeader(rules.Entry{Slot: 3, Peer: peer("a", 5), Below: rules.NewBallot(1, 1, 0)})
		l, v := &n.Leader, n.Children
		l.Proposer.View.New, l.Proposer.View.Old = rules.Of(3, 248), rules.Of(3, 248)
		for i, names := range [][]string{c.before, {"a", "b"}} {
			seq := uint64(1 + i)
			n.hearContent(3, leafOf(3, 1, seq, names...), "a")
			v.Compose(2, 1, seq, l.Proposer.View.New, 0, func(uint16) *rules.Report { return &rules.Report{Generation: 1, Seq: seq} })
			v.Decide(n.Now, l.Proposer.View.New)
		}
		n.hearContent(3, leafOf(3, 1, 3, "a"), "a")
		if l.Proposer.ProposeChildStates(n.State); l.Proposer.Decided == c.atOnce {
			t.Errorf("after %v and then a, b: proposed at once: %v", c.before, !l.Proposer.Decided)
		}
		n.Now = n.Now.Add(n.Cfg.Interval)
		if l.Proposer.ProposeChildStates(n.State); l.Proposer.Decided {
			t.Errorf("after %v and then a, b: not proposed an interval later", c.before)
		}
	}
}

// TestClaimsGoToWhoComesNext: while the leader is silent, the next leader of a group is sent to the voter that is about
// to be elected.
func TestClaimsGoToWhoComesNext(t *testing.T) {
	roster := (&rules.Roster{}).With(rules.Entry{Slot: 248, Peer: peer("a", 1)}).With(rules.Entry{Slot: 249, Peer: peer("b", 2)}).With(rules.Entry{Slot: 250, Peer: peer("c", 3)})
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
		n := voter(protocol.Config{Level: 1, Self: roster.At(c.asked).Peer})
		n.Rosters = []member.HeldRoster{{Roster: roster}}
		n.Reg = rules.Register{
			Slot: c.asked, BeatBallot: rules.NewBallot(1, 1, 249), BeatAt: n.Now.Add(-c.silent), IntervalUS: 100_000,
			Rounds: 7, Heard: c.heard,
		}
		n.Reg.Committed.Members = rules.Of(248, 249, 250)
		if got := n.whomToAsk(&protocol.Message{Kind: protocol.MessageJoin}); got.Status != c.want.Status || got.Leader != c.want.Leader {
			t.Errorf("slot %d, after %v of silence, answers %+v, want %+v", c.asked, c.silent, got, c.want)
		}
	}
}

// TestHolderAsksAfterElection: the view that gave a group's leader its slot above was never decided, and the next
// leader above beats for who had it before. The holder asks when that one can have been elected.
func TestHolderAsksAfterElection(t *testing.T) {
	for silent, asks := range map[time.Duration]bool{800 * time.Millisecond: false, 1100 * time.Millisecond: true} {
		n := voter(protocol.Config{Level: 1, Represents: true, Self: rules.Peer{Name: "a"}, Contacts: []string{"b:7746"}})
		n.Reg = rules.Register{State: rules.RegisterMember, Slot: 3, BeatAt: n.Now.Add(-silent), IntervalUS: 100_000, Rounds: 7}
		if n.keepJoining(); len(n.Out.Messages) > 0 != asks {
			t.Errorf("after %v of silence it sends %d messages", silent, len(n.Out.Messages))
		}
	}
}

// TestSuccessorsWordWaitsForItsSlot: a later leader above may have to go by what the holder of a group's slot reports,
// and a leader that was replaced reports an old view. So no epoch holds a newer one until the successor has the slot.
func TestSuccessorsWordWaitsForItsSlot(t *testing.T) {
	n := topLeader(rules.Entry{Slot: 3, Peer: peer("a", 5), Below: rules.NewBallot(1, 1, 0)})
	l, v := &n.Leader, n.Children
	l.Proposer.View.New, l.Proposer.View.Old = rules.Of(3, 248), rules.Of(3, 248)
	old, next := leafOf(3, 1, 2, "a", "b"), leafOf(3, 1, 3, "b")
	n.hearContent(3, old, "a")
	v.Compose(2, 1, 1, l.Proposer.View.New, 0, func(uint16) *rules.Report { return &rules.Report{Generation: 1, Seq: 2} })
	v.Decide(n.Now, l.Proposer.View.New)

	l.Admitter.Enqueue(n.State, admission.Applicant{Peer: peer("b", 6), Slot: 3, ChildBallot: rules.NewBallot(1, 2, 1)})
	l.Admitter.AssignSlots(n.State)
	n.hearContent(3, next, "b")
	if l.Admitter.ProposeJoiners(n.State); v.At(3) != old {
		t.Fatalf("under the old leader's slot the next epoch would hold view %d", v.At(3).Seq)
	}
	l.Admitter.Batch.NoteHolder(3, n.Now)
	if l.Admitter.ProposeJoiners(n.State); l.Proposer.Decided || v.Proposed.Of(3) != next {
		t.Errorf("the epoch that gives the successor the slot is not proposed with its view: %+v", v.Proposed)
	}
}

// TestDeadGroupGoesBeforeSuccessors: a leader that does not know the last view's content has a dead group, and of
// another only the word of its next leader, who can not be let in while the dead one has its slot.
func TestDeadGroupGoesBeforeSuccessors(t *testing.T) {
	n := topLeader(rules.Entry{Slot: 3, Peer: peer("a", 5), Below: rules.NewBallot(1, 1, 0)})
	l := &n.Leader
	l.Proposer.View.New, l.Proposer.View.Old = rules.Of(3, 4, 248), rules.Of(3, 4, 248)
	n.Tally.Heard[3].Answered, n.Tally.Members[3].Below = 1, rules.Report{Generation: 1, Seq: 3}
	n.hearContent(3, leafOf(3, 1, 3, "b"), "b")
	l.Failures.Leaving.Set(4)
	if l.ProposeRemovals(n.State); l.Proposer.View.New != rules.Of(3, 248) {
		t.Errorf("the dead group stays: %v", l.Proposer.View.New)
	}
}

// TestClaimsAreInherited: who is elected hears what was asked while another led.
func TestClaimsAreInherited(t *testing.T) {
	n := topLeader(rules.Entry{})
	n.Now = rules.Time(time.Hour)
	n.rememberClaim(&protocol.Message{
		Kind: protocol.MessageJoin, From: peer("a", 5),
		Standing: &protocol.Standing{Slot: 3, Ballot: rules.NewBallot(1, 4, 2)},
	})
	n.Now += rules.Time(claimFor / 2)
	if n.hearClaims(); len(n.Leader.Admitter.Batch.Queue) != 1 {
		t.Errorf("%d are about to be let in, want who asked before", len(n.Leader.Admitter.Batch.Queue))
	}
}
