package control

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"rollcall/view"
)

// TestClaimsGrowOld: what was asked before claimFor is forgotten when somebody asks again, and the newest
// request for a slot is kept.
func TestClaimsGrowOld(t *testing.T) {
	n := New(Config{Cluster: "story", Self: peer("a", 5), Level: 1})
	ask := func(after time.Duration, slot uint16, term uint32) {
		n.now = Time(time.Hour + after)
		n.rememberClaim(&Message{Kind: MessageJoin, Standing: &Standing{Slot: slot, Ballot: NewBallot(1, term, 0)}})
	}
	ask(0, 1, 1)
	ask(0, 2, 1)
	ask(claimFor/2, 2, 2)
	ask(claimFor, 3, 1)
	var slots []uint16
	for _, c := range n.claims {
		slots = append(slots, c.m.Standing.Slot)
	}
	if len(slots) != 2 || slots[0] != 2 || slots[1] != 3 {
		t.Errorf("remembers claims of slots %v, want 2 and 3", slots)
	}
}

// TestClaimsArePassedOn: the next leader of a group asks for its slot above while nobody leads there, and is told who
// does by whom it asked, once for each leader.
func TestClaimsArePassedOn(t *testing.T) {
	n := voter(Config{Level: 1, Self: Peer{Name: "a"}})
	roster := (&Roster{}).With(Entry{Slot: 248, Peer: peer("a", 1)}).With(Entry{Slot: 249, Peer: peer("b", 2)}).With(Entry{Slot: 250, Peer: peer("c", 3)})
	n.rosters = []heldRoster{{Roster: roster}}
	told := func(ballot Ballot) (leaders []string) {
		n.reg.BeatBallot, n.out = ballot, Output{}
		n.passClaimsOn()
		for _, m := range n.out.Messages {
			leaders = append(leaders, m.To+" "+m.Message.Answer.Leader)
		}
		return leaders
	}
	n.reg.BeatBallot = NewBallot(1, 1, 249)
	n.rememberClaim(&Message{Kind: MessageJoin, From: peer("next", 4), Standing: &Standing{Slot: 3, Ballot: NewBallot(1, 2, 1)}})
	for _, c := range []struct {
		ballot Ballot
		want   []string
	}{{NewBallot(1, 1, 249), nil}, {NewBallot(1, 2, 250), []string{"next:7746 c:7746"}}, {NewBallot(1, 2, 250), nil}} {
		if got := told(c.ballot); !slices.Equal(got, c.want) {
			t.Errorf("under ballot %v it tells %v, want %v", c.ballot, got, c.want)
		}
	}
}

// TestGrantedClaimIsNotPassedOn: who has the slot by now hears the next leader's beats, and needs no word of it.
func TestGrantedClaimIsNotPassedOn(t *testing.T) {
	for members, want := range map[Bitmap]int{Of(3, 249): 0, Of(249): 1} {
		n := voter(Config{Level: 1, Self: Peer{Name: "a"}})
		roster := (&Roster{}).With(Entry{Slot: 3, Peer: peer("next", 4)}).With(Entry{Slot: 249, Peer: peer("b", 2)})
		n.holdRoster(roster)
		n.rememberClaim(&Message{Kind: MessageJoin, From: peer("next", 4), Standing: &Standing{Slot: 3, Ballot: NewBallot(1, 2, 1)}})
		n.reg.BeatBallot, n.reg.Committed = NewBallot(1, 2, 249), Commit{Roster: roster.Version(), Members: members}
		if n.passClaimsOn(); len(n.out.Messages) != want {
			t.Errorf("its slot is in the view: %v; it is told %d times, want %d", members.Has(3), len(n.out.Messages), want)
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
		n := topLeader(Entry{Slot: 3, Peer: peer("a", 5), Below: NewBallot(1, 1, 0)})
		l, v := &n.lead, n.branch
		l.view.New, l.view.Old = Of(3, 248), Of(3, 248)
		for i, names := range [][]string{c.before, {"a", "b"}} {
			seq := uint64(1 + i)
			n.hearContent(3, leafOf(3, 1, seq, names...), "a")
			v.compose(2, 1, seq, l.view.New, 0, func(uint16) *Report { return &Report{Generation: 1, Seq: seq} })
			v.decide(n.now, l.view.New)
		}
		n.hearContent(3, leafOf(3, 1, 3, "a"), "a")
		if l.proposeContents(n.member); l.decided == c.atOnce {
			t.Errorf("after %v and then a, b: proposed at once: %v", c.before, !l.decided)
		}
		n.now = n.now.Add(n.cfg.Interval)
		if l.proposeContents(n.member); l.decided {
			t.Errorf("after %v and then a, b: not proposed an interval later", c.before)
		}
	}
}

// TestClaimsGoToWhoComesNext: while the leader is silent, the next leader of a group is sent to the voter that is about
// to be elected.
func TestClaimsGoToWhoComesNext(t *testing.T) {
	roster := (&Roster{}).With(Entry{Slot: 248, Peer: peer("a", 1)}).With(Entry{Slot: 249, Peer: peer("b", 2)}).With(Entry{Slot: 250, Peer: peer("c", 3)})
	for _, c := range []struct {
		asked  uint16
		silent time.Duration
		heard  Bitmap
		want   Answer
	}{
		{248, 100 * time.Millisecond, Of(248, 249, 250), Answer{Status: AnswerRedirect, Leader: "b:7746"}},
		{248, 500 * time.Millisecond, Of(248, 249, 250), Answer{Status: AnswerRedirect, Leader: "c:7746"}},
		{248, 500 * time.Millisecond, Of(248, 249), Answer{Status: AnswerWaiting}},
		{250, 500 * time.Millisecond, Of(248, 249, 250), Answer{Status: AnswerWaiting}},
	} {
		n := voter(Config{Level: 1, Self: roster.At(c.asked).Peer})
		n.rosters = []heldRoster{{Roster: roster}}
		n.reg = Register{Slot: c.asked, BeatBallot: NewBallot(1, 1, 249), BeatAt: n.now.Add(-c.silent), IntervalUS: 100_000, Rounds: 7, Heard: c.heard}
		n.reg.Committed.Members = Of(248, 249, 250)
		if got := n.whomToAsk(&Message{Kind: MessageJoin}); got.Status != c.want.Status || got.Leader != c.want.Leader {
			t.Errorf("slot %d, after %v of silence, answers %+v, want %+v", c.asked, c.silent, got, c.want)
		}
	}
}

// TestHolderAsksAfterElection: the view that gave a group's leader its slot above was never decided, and the next
// leader above beats for who had it before. The holder asks when that one can have been elected.
func TestHolderAsksAfterElection(t *testing.T) {
	for silent, asks := range map[time.Duration]bool{800 * time.Millisecond: false, 1100 * time.Millisecond: true} {
		n := voter(Config{Level: 1, Represents: true, Self: Peer{Name: "a"}, Contacts: []string{"b:7746"}})
		n.reg = Register{State: RegisterMember, Slot: 3, BeatAt: n.now.Add(-silent), IntervalUS: 100_000, Rounds: 7}
		if n.keepJoining(); len(n.out.Messages) > 0 != asks {
			t.Errorf("after %v of silence it sends %d messages", silent, len(n.out.Messages))
		}
	}
}

// TestAskingAgainTroublesNobodyElse: who asks again gets the roster again, and others do not.
func TestAskingAgainTroublesNobodyElse(t *testing.T) {
	n := topLeader(Entry{})
	claim := func(slot uint16) *Message {
		return &Message{Kind: MessageJoin, From: peer(fmt.Sprint("n", slot), 10+uint64(slot)), Standing: &Standing{Slot: slot, Ballot: NewBallot(1, 1, 0)}}
	}
	for slot := range uint16(3) {
		n.lead.admit(n.member, claim(slot))
	}
	n.lead.assignSlots(n.member)
	n.lead.pushRosters(n.member)
	n.out = Output{}
	n.lead.admit(n.member, claim(1))
	n.lead.pushRosters(n.member)
	var to []string
	for _, m := range n.out.Messages {
		if m.Message.Kind == MessageRoster {
			to = append(to, m.To)
		}
	}
	if !slices.Equal(to, []string{"n1:7746"}) {
		t.Errorf("the roster goes again to %v", to)
	}
}

// TestSuccessorsWordWaitsForItsSlot: a later leader above may have to go by what the holder of a group's slot reports,
// and a leader that was replaced reports an old view. So no epoch holds a newer one until the successor has the slot.
func TestSuccessorsWordWaitsForItsSlot(t *testing.T) {
	n := topLeader(Entry{Slot: 3, Peer: peer("a", 5), Below: NewBallot(1, 1, 0)})
	l, v := &n.lead, n.branch
	l.view.New, l.view.Old = Of(3, 248), Of(3, 248)
	old, next := leafOf(3, 1, 2, "a", "b"), leafOf(3, 1, 3, "b")
	n.hearContent(3, old, "a")
	v.compose(2, 1, 1, l.view.New, 0, func(uint16) *Report { return &Report{Generation: 1, Seq: 2} })
	v.decide(n.now, l.view.New)

	l.enqueue(n.member, applicant{Peer: peer("b", 6), slot: 3, below: NewBallot(1, 2, 1)})
	l.assignSlots(n.member)
	n.hearContent(3, next, "b")
	if l.proposeJoiners(n.member); v.at(3) != old {
		t.Fatalf("under the old leader's slot the next epoch would hold view %d", v.at(3).Seq)
	}
	l.adm.recordHolder(3, n.now)
	if l.proposeJoiners(n.member); l.decided || v.next.Of(3) != next {
		t.Errorf("the epoch that gives the successor the slot is not proposed with its view: %+v", v.next)
	}
}

// TestSuccessorsComeTogether: a leader that does not know the last view's content needs the word of two groups, whose
// next leaders ask one after the other. Let in by turns, neither could ever be.
func TestSuccessorsComeTogether(t *testing.T) {
	n := topLeader(Entry{Slot: 3, Peer: peer("a", 5), Below: NewBallot(1, 1, 0)})
	l := &n.lead
	l.roster = l.roster.With(Entry{Slot: 4, Peer: peer("c", 7), Below: NewBallot(1, 1, 0)})
	l.view.New, l.view.Old = Of(3, 4, 248), Of(3, 4, 248)
	l.enqueue(n.member, applicant{Peer: peer("b", 6), slot: 3, below: NewBallot(1, 2, 1)})
	l.admitJoiners(n.member)
	l.enqueue(n.member, applicant{Peer: peer("d", 8), slot: 4, below: NewBallot(1, 2, 1)})
	l.adm.recordHolder(3, n.now)
	l.admitJoiners(n.member)
	if l.admitJoiners(n.member); l.adm.joiners != Of(3, 4) {
		t.Errorf("about to come in are %v, want both", l.adm.joiners)
	}
}

// TestDeadGroupGoesBeforeSuccessors: a leader that does not know the last view's content has a dead group, and of
// another only the word of its next leader, who can not be let in while the dead one has its slot.
func TestDeadGroupGoesBeforeSuccessors(t *testing.T) {
	n := topLeader(Entry{Slot: 3, Peer: peer("a", 5), Below: NewBallot(1, 1, 0)})
	l := &n.lead
	l.view.New, l.view.Old = Of(3, 4, 248), Of(3, 4, 248)
	n.tally.Heard[3].Answered, n.tally.Members[3].Below = 1, Report{Generation: 1, Seq: 3}
	n.hearContent(3, leafOf(3, 1, 3, "b"), "b")
	l.goodbyes.Set(4)
	if l.proposeRemovals(n.member); l.view.New != Of(3, 248) {
		t.Errorf("the dead group stays: %v", l.view.New)
	}
}

// TestOldAnswerIsNoLongSilence: a voter probed a group's leader in an earlier election, and had no reason to since.
// When it is elected, that group has as much time for its next leader as any.
func TestOldAnswerIsNoLongSilence(t *testing.T) {
	n := topLeader(Entry{Slot: 3, Peer: peer("a", 5), Below: NewBallot(1, 1, 0)})
	n.lead.elected, n.tally.Heard[3].AnswerAt = n.now, n.now.Add(-time.Minute)
	if !n.lead.keepsSlot(n.member, 3) {
		t.Error("the group is out at once")
	}
	if n.now = n.now.Add(leaderlessFor); n.lead.keepsSlot(n.member, 3) {
		t.Error("the group is kept for ever")
	}
}

// topLeader leads the level above the groups, by a roster that gives a group's slot to somebody, who is in no view yet.
func topLeader(slot Entry) *Node {
	n := voter(Config{Level: 1, Self: Peer{Name: "head"}})
	n.reg.State, n.reg.Instance, n.reg.Slot, n.role = RegisterMember, 2, 248, roleLeader
	roster := (&Roster{}).With(Entry{Slot: 248, Peer: peer("head", 1)})
	if slot.Below != 0 {
		roster = roster.With(slot)
	}
	n.lead = leadFrom(proposer{roster: roster, decided: true, view: Proposal{New: Of(248), Old: Of(248)}})
	return n
}

// TestSlotGoesToHigherBallot: a leader asks for its group's slot by the ballot by which it leads. A host that led the
// group once and follows the new leader asks by that one's, and does not take its slot.
func TestSlotGoesToHigherBallot(t *testing.T) {
	leads := NewBallot(1, 4, 2)
	for ballot, takes := range map[Ballot]bool{leads - 1: false, leads: false, NewBallot(1, 5, 2): true} {
		n := topLeader(Entry{Slot: 3, Peer: peer("b", 6), Below: leads})
		n.lead.view.New.Set(3)
		n.lead.admit(n.member, &Message{Kind: MessageJoin, From: peer("a", 5), Standing: &Standing{Slot: 3, Ballot: ballot}})
		if asks := len(n.lead.adm.asked) > 0; asks != takes {
			t.Errorf("by ballot %v, where %v leads, it is about to take the slot: %v", ballot, leads, asks)
		}
	}
}

// TestSlotGoesToWhoLeads: a former leader that follows the next one asks by that one's ballot, which may be the highest
// that is known above, and does not get the slot.
func TestSlotGoesToWhoLeads(t *testing.T) {
	for name, takes := range map[string]bool{"a": false, "b": true} {
		n := topLeader(Entry{Slot: 3, Peer: peer("a", 5), Below: NewBallot(1, 4, 1)})
		n.lead.view.New.Set(3)
		n.branch = &branch{}
		n.branch.held[3] = &view.Group{Generation: 1, Members: []view.Identity{{Name: "a", Slot: 1}, {Name: "b", Slot: 2}}}
		n.lead.admit(n.member, &Message{Kind: MessageJoin, From: peer(name, 7), Standing: &Standing{Slot: 3, Ballot: NewBallot(1, 5, 2)}})
		if asks := len(n.lead.adm.asked) > 0; asks != takes {
			t.Errorf("b leads, and %s is about to take the slot: %v", name, asks)
		}
	}
}

// TestClaimsAreInherited: who is elected hears what was asked while another led.
func TestClaimsAreInherited(t *testing.T) {
	n := topLeader(Entry{})
	n.now = Time(time.Hour)
	n.rememberClaim(&Message{Kind: MessageJoin, From: peer("a", 5), Standing: &Standing{Slot: 3, Ballot: NewBallot(1, 4, 2)}})
	n.now += Time(claimFor / 2)
	if n.hearClaims(); len(n.lead.adm.asked) != 1 {
		t.Errorf("%d are about to be let in, want who asked before", len(n.lead.adm.asked))
	}
}

// TestNoSeatKeepsNoGroupOut: while the anchor has every free seat, who asks for one is told so, by its seat, and a
// group's leader that asked after it gets its slot.
func TestNoSeatKeepsNoGroupOut(t *testing.T) {
	n := topLeader(Entry{})
	for s := uint16(FirstSeat); s < Slots; s++ {
		n.lead.view.Old.Set(s)
	}
	n.lead.enqueue(n.member, applicant{Peer: peer("a", 5), slot: Slots})
	n.lead.enqueue(n.member, applicant{Peer: peer("b", 6), slot: 3, below: NewBallot(1, 2, 0)})
	n.lead.assignSlots(n.member)
	if n.lead.adm.joiners != Of(3) {
		t.Error("the group does not get its slot")
	}
	if m := n.out.Messages; len(m) != 1 || m[0].To != "a:7746" || !m[0].Message.Seat || m[0].Message.Answer.Status != AnswerTaken {
		t.Errorf("answers are %+v, want one to the seat of a", m)
	}
}

// TestAppointedBringsNoBallot: who was appointed to form a group, and did not begin, has no ballot there but an older
// one. Asking for the slot by that, it neither has the generation given again nor ends its own appointment.
func TestAppointedBringsNoBallot(t *testing.T) {
	appointed := peer("a", 5)
	for _, ballot := range []Ballot{1, NewBallot(2, 7, 1)} {
		for given, slot := range map[uint16]Entry{3: {Slot: 3, Peer: appointed, Below: NewBallot(3, 0, 0)}, 0: {}} {
			if given == 0 && ballot != 1 {
				continue // it leads a generation that the roster was not told of yet
			}
			n := topLeader(slot)
			n.lead.admit(n.member, &Message{Kind: MessageJoin, From: appointed, Standing: &Standing{Slot: 3, Ballot: ballot}})
			n.lead.assignSlots(n.member)
			if next := n.lead.nextGeneration(n.member, 3); next != given+1 || n.lead.adm.roster != nil {
				t.Errorf("by ballot %v after generation %d: the next is %d, and it has the slot: %v", ballot, given, next, n.lead.adm.roster != nil)
			}
		}
	}
	n := topLeader(Entry{Slot: 3, Peer: peer("b", 6), Below: NewBallot(4, 1, 0)})
	n.lead.appoint(n.member, appointed, 3)
	n.lead.assignSlots(n.member)
	n.lead.admit(n.member, &Message{Kind: MessageJoin, From: appointed, Standing: &Standing{Slot: 3, Ballot: NewBallot(2, 7, 1)}})
	if m := n.out.Messages; len(m) != 2 || m[0].Message.Kind != MessageRoster || m[1].Message.Answer.Status != AnswerWaiting {
		t.Errorf("who is appointed for generation 5, and knows of 2, is told %+v", m)
	}
}

// TestNextLeaderGetsItsTurn: the content of a group is not known, that of another is told by nobody any more, and so no
// view can be proposed in which a leader has its group's slot that holds the roster. It waits for a while; then it is
// the turn of those who asked since, who may be able to tell what the group decided.
func TestNextLeaderGetsItsTurn(t *testing.T) {
	n := topLeader(Entry{Slot: 1, Peer: peer("dead", 4), Below: NewBallot(1, 1, 0)})
	n.lead.view.New.Set(1)
	n.cfg.Founders = nil
	joins := Entry{Slot: 2, Peer: peer("b", 5), Below: NewBallot(1, 2, 1)}
	roster, next := n.lead.roster.With(joins), applicant{peer("c", 6), 2, NewBallot(1, 3, 2)}
	began := n.now
	n.lead.adm = admission{roster: roster, version: roster.Version(), started: began, joiners: Of(2), holders: Of(2, 248), asked: []applicant{next}}
	for _, c := range []struct {
		after time.Duration
		waits bool
	}{{admitGiveUp - time.Second, true}, {admitGiveUp, false}} {
		n.now = began.Add(c.after)
		n.tally.Heard[2].AnswerAt = n.now
		n.lead.proposeJoiners(n.member)
		a := &n.lead.adm
		if waits := a.roster == roster; waits != c.waits || !n.lead.decided || len(a.asked) != 1 || a.asked[0].Name != "c" {
			t.Errorf("after %v: waits %v, want %v; asked %+v", c.after, waits, c.waits, a.asked)
		}
	}
}

// TestGoneJoiners: where it took long until a view may let joiners in, those come in whose kernels still answer. One
// that needs the votes of others would never be decided.
func TestGoneJoiners(t *testing.T) {
	roster := rosterOf("a", "b", "c", "d")
	for _, waited := range []time.Duration{wordFor / 2, 8 * time.Second} {
		n := voter(Config{Self: Peer{Name: "a"}})
		n.reg.State, n.reg.Instance, n.role = RegisterMember, 2, roleLeader
		n.lead = leadFrom(proposer{roster: roster, decided: true, view: Proposal{New: Of(0), Old: Of(0)}})
		n.lead.adm = admission{
			roster: roster, version: roster.Version(), started: n.now.Add(-waited), joiners: Of(1, 2, 3), holders: Of(0),
		}
		for s := range uint16(3) {
			n.lead.adm.recordHolder(s+1, n.now.Add(-waited))
		}
		var called []Bitmap
		for range 4 * callsMost { // intervals
			n.out = Output{}
			if n.lead.proposeJoiners(n.member); !n.lead.decided {
				break
			}
			for i := range n.out.Frames {
				called = append(called, n.out.Frames[i].To)
			}
			if len(called) == 1 {
				n.tally.Heard[1].AnswerAt = n.now // its answer, be it that the daemon looks much later
			}
			n.now = n.now.Add(n.cfg.Interval)
		}
		want, calls := Of(0, 1), []Bitmap{Of(1, 2, 3), Of(2, 3), Of(2, 3)}
		if waited < wordFor {
			want, calls = Of(0, 1, 2, 3), nil
		}
		if n.lead.decided || n.lead.view.New != want || !slices.Equal(called, calls) {
			t.Errorf("after %v proposes %v, want %v; probed %v", waited, n.lead.view.New, want, called)
		}
	}
}

// TestAppointNeverTwice: every appointment for a group is for a generation after all before.
func TestAppointNeverTwice(t *testing.T) {
	n := voter(Config{Level: 1, Self: Peer{Name: "root"}})
	n.role = roleLeader
	n.lead = leadFrom(proposer{roster: (&Roster{}).With(Entry{Slot: 248, Peer: peer("root", 1)}), decided: true, view: Proposal{New: Of(248)}})
	n.lead.appoint(n.member, peer("a", 5), 3)
	if p := n.lead.adm.asked[0]; p.below != NewBallot(1, 0, 0) || p.slot != 3 {
		t.Errorf("first: %+v", p)
	}
	n.lead.adm = admission{}
	n.lead.roster = n.lead.roster.With(Entry{Slot: 3, Peer: peer("b", 6), Below: NewBallot(4, 9, 1)})
	n.lead.appoint(n.member, peer("a", 5), 3)
	if p := n.lead.adm.asked[0]; p.below != NewBallot(5, 0, 0) {
		t.Errorf("after generation 4: %+v", p)
	}
}

// TestGenerationsOfEach: what a group below the top gives in one generation of its own it gives in no other, whatever
// it remembers.
func TestGenerationsOfEach(t *testing.T) {
	n := voter(Config{Level: 1, Self: Peer{Name: "head"}})
	n.role, n.branch.top = roleLeader, false
	given := map[uint16]uint16{}
	for own := uint16(1); own <= 1<<16/generationsEach; own++ {
		n.lead = leadFrom(proposer{ballot: NewBallot(own, 1, 248), roster: &Roster{}, decided: true, view: Proposal{New: Of(248)}})
		last := uint16(0)
		for g := n.lead.nextGeneration(n.member, 3); g != 0; g = n.lead.nextGeneration(n.member, 3) {
			if by := given[g]; by != 0 || g <= last {
				t.Fatalf("generation %d after %d, by generation %d, is given by %d too", g, last, own, by)
			}
			given[g], last = own, g
			n.lead.roster = n.lead.roster.With(Entry{Slot: 3, Peer: peer("a", 5), Below: NewBallot(g, 0, 0)})
		}
		n.lead.appoint(n.member, peer("b", 6), 3)
		if last == 0 || len(n.lead.adm.asked) != 0 {
			t.Fatalf("generation %d gives none before %d, and then %+v", own, last, n.lead.adm.asked)
		}
	}
}

// TestLaterGenerationWaits: the leader of a later generation gets its group's slot once that of the earlier one is
// out, whose lease is not extended any more.
func TestLaterGenerationWaits(t *testing.T) {
	n := voter(Config{Level: 1, Self: Peer{Name: "head"}})
	n.reg.State, n.reg.Instance, n.reg.Slot = RegisterMember, 2, 248
	n.role = roleLeader
	roster := (&Roster{}).With(Entry{Slot: 3, Peer: peer("a", 100), Below: NewBallot(1, 4, 0)}).With(Entry{Slot: 248, Peer: peer("head", 1)})
	n.lead = leadFrom(proposer{roster: roster, decided: true, view: Proposal{New: Of(3, 248), Old: Of(3, 248)}})
	n.lead.admit(n.member, &Message{Kind: MessageJoin, From: peer("b", 101), Standing: &Standing{Slot: 3, Ballot: NewBallot(2, 1, 0)}})
	if n.lead.assignSlots(n.member); n.lead.adm.roster != nil || n.lead.hasSuccessor(3) {
		t.Fatal("it takes the slot at once")
	}
	if n.lead.withhold(n.member); n.lead.withheld.from != Of(3) {
		t.Fatalf("leases are withheld from %x, want slot 3", n.lead.withheld.from)
	}
	n.lead.view.New = Of(248)
	if n.lead.assignSlots(n.member); n.lead.adm.roster == nil || n.lead.adm.roster.At(3).Name != "b" {
		t.Error("the slot is free, and it does not get it")
	}
}

// TestSpentGroupIsTold: who asks for a group that has no generation left is told why it waits, and whoever leads above
// has it in its events, once.
func TestSpentGroupIsTold(t *testing.T) {
	ask := func(h *Host, node string) {
		h.route(&Message{Kind: MessageJoin, Cluster: "story", Group: 3, From: peer(node, 7), Standing: &Standing{}})
	}
	branch := func(given uint16) *Host {
		h := host2("head")
		h.cfg.Top = 2
		h.ensureNode(SeatAt(1))
		n := h.nodes[SeatAt(1)]
		roster := (&Roster{}).With(Entry{Slot: 3, Peer: peer("a", 5), Below: NewBallot(given, 1, 0)}).With(Entry{Slot: 248, Peer: peer("head", 1)})
		n.role, n.lead = roleLeader, leadFrom(proposer{ballot: NewBallot(1, 1, 248), roster: roster, decided: true, view: Proposal{New: Of(248), Old: Of(248)}})
		return h
	}
	for given, want := range map[uint16]string{
		generationsEach - 1: "its group is about to be formed",
		generationsEach:     "group 3 of level 0 can not be formed again: all generations that it can be given are used up until the group above it is itself formed anew",
	} {
		h := branch(given)
		ask(h, "b")
		ask(h, "c")
		for _, l := range h.out.Messages {
			if l.Message.Answer == nil || l.Message.Answer.Why != want {
				t.Errorf("after generation %d %s is told %+v", given, l.To, l.Message.Answer)
			}
		}
		if len(h.out.Messages) != 2 {
			t.Errorf("after generation %d there are %d answers, want 2", given, len(h.out.Messages))
		}
		var told []Event
		if given == generationsEach {
			told = []Event{{Kind: EventSpent, At: h.now, Group: 3, Ballot: NewBallot(1, 1, 248), Why: want}}
		}
		if !reflect.DeepEqual(h.out.Events, told) {
			t.Errorf("after generation %d it tells %+v", given, h.out.Events)
		}
	}
}

// TestHeardOnceVouched: a leader below the top hears nobody in a slot before it tells of an epoch that holds the view
// before the one that gave it.
func TestHeardOnceVouched(t *testing.T) {
	known := func(generation uint16, seq uint64) *view.Group {
		return &view.Group{Level: 1, Generation: generation, Seq: seq}
	}
	for _, c := range []struct {
		what    string
		top     bool
		vouched *view.Group
		want    Bitmap
	}{
		{"no epoch is known", false, nil, Of(3, 4)},
		{"it is of another generation", false, known(1, 20), Of(3, 4)},
		{"it holds a view from before the lead", false, known(2, 6), Of(3, 4)},
		{"it holds what the lead began with, and slot 3 was given since", false, known(2, 7), Of(3)},
		{"it holds the view without slot 3", false, known(2, 9), Bitmap{}},
		{"the epoch is the view itself", true, nil, Bitmap{}},
	} {
		n := voter(Config{Level: 1, Self: Peer{Name: "head"}})
		n.branch.top, n.branch.vouched = c.top, c.vouched
		n.lead = leadFrom(proposer{ballot: NewBallot(2, 5, 248), took: 8, view: Proposal{Seq: 10, New: Of(3, 4, 248)}, tenures: map[uint16]tenure{3: {view: 10}}})
		if got := n.lead.unvouched(n.member); got != c.want {
			t.Errorf("%s: %x, want %x", c.what, got, c.want)
		}
	}
}
