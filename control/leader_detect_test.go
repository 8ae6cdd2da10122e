package control

import (
	"slices"
	"testing"
	"time"
)

const beatEvery = 10 * time.Millisecond

// leading is the register and tally of a leader in slot 0 whose view 5 of slots 0 to members-1 is
// decided; its first beat is due.
func leading(members uint16) (*Register, *Tally) {
	ballot := NewBallot(1, 1, 0)
	r := &Register{State: RegisterMember, Incarnation: 100, Cluster: 5, Instance: 1, Rosters: [HeldRosters]uint64{3}, Promised: ballot, AgentAt: 1e9}
	t := &Tally{}
	var all Bitmap
	for s := range members {
		all.Set(s)
		t.Members[s].Expected = 100 + uint64(s)
	}
	Apply(&Command{
		Kind: CommandBeat, Ballot: ballot, Seq: 5, New: all, Old: all, WindowNS: uint64(beatEvery),
		Beats: Beats{
			Committed: 5, Roster: 3, GraceNS: uint64(time.Second), IntervalUS: uint32(beatEvery / time.Microsecond), LeaseUS: 35_000,
			Rounds: 5, StaleMS: 3000, Patience: 2,
		},
	}, r, t)
	return r, t
}

// answer has members echo a beat after some time.
func answer(t *Tally, beat *Frame, after time.Duration, slots ...uint16) {
	for _, s := range slots {
		f := *beat
		f.Kind, f.From, f.To, f.Ask = KindEcho, s, 0, Ask{}
		f.Reply = Reply{Incarnation: 100 + uint64(s), Promised: beat.Ballot, Accepted: Proposal{Ballot: beat.Ballot, Seq: beat.Ask.Seq}}
		t.Receive(beat.Sent.Add(after), &f)
	}
}

// TestLateEcho: an echo of one of the last k rounds disproves that a member is silent, however late it comes, and
// though it is in doubt still: nobody is in the cut who was not silent for k rounds when it is made.
func TestLateEcho(t *testing.T) {
	for _, c := range []struct {
		what  string
		round uint64 // that the echo answers; 0: none comes
		falls bool
	}{
		{"no echo", 0, true},
		{"of a round before the last k", 1, true},
		{"of the first of the last k", 2, false},
	} {
		r, a := leading(4)
		n := voter(Config{Self: Peer{Name: "a"}})
		n.cfg.Interval = beatEvery
		roster := &Roster{}
		for s, name := range []string{"a", "b", "c", "d"} {
			roster = roster.With(Entry{Slot: uint16(s), Peer: peer(name, 100+uint64(s))})
		}
		n.role, n.reg, n.tally, n.rosters = roleLeader, *r, a, []heldRoster{held(roster)}
		n.lead = leadFrom(proposer{ballot: a.Ballot, view: Proposal{Ballot: a.Ballot, Seq: 5, New: a.New, Old: a.New}, decided: true, roster: roster, elected: 1})
		now := Time(1e9)
		var beats []Frame
		look := func() {
			n.now = now
			if !detects(n) {
				t.Fatalf("%s: leads no longer", c.what)
			}
		}
		for round := range 7 { // slot 1 answers the first alone, slot 2 all but the last three
			f, _, _, sent := a.Beat(now, r, nil)
			if !sent {
				t.Fatal("no beat")
			}
			beats = append(beats, f)
			answer(a, &f, beatEvery/2, 3)
			if round == 0 {
				answer(a, &f, beatEvery/2, 1)
			}
			if round < 4 {
				answer(a, &f, beatEvery/2, 2)
			}
			now = now.Add(beatEvery)
			if round == 5 {
				look()
			}
		}
		if !n.lead.failed.Has(1) || n.lead.failed.Has(2) || !n.lead.suspects.Has(1) {
			t.Fatalf("%s: after five rounds these failed: %v", c.what, n.lead.failed)
		}
		if e := n.lead.evidence(n.member, 1, "silent"); e.Name != "b" || e.Answered != 1 || e.Round != 7 || e.Missed != 6 || !slices.Equal(e.Through, []string{"d"}) {
			t.Errorf("%s: evidence %+v", c.what, e)
		}
		if c.round > 0 {
			answer(a, &beats[c.round-1], now.Since(beats[c.round-1].Sent)-beatEvery/2, 1)
		}
		now = now.Add(-beatEvery / 2) // the seventh round is not over
		look()
		if got := n.lead.failed.Has(1); got != c.falls {
			t.Errorf("%s: failed %v, want %v", c.what, got, c.falls)
		}
	}
}

// TestTenantJudgedByItself: whoever was given a slot of late answers for no round of who had it before.
func TestTenantJudgedByItself(t *testing.T) {
	n := voter(Config{Self: Peer{Name: "a"}, Level: 1})
	n.cfg.Interval = beatEvery
	n.now, n.tally = Time(time.Minute), new(Tally)
	n.tally.Round = 20
	n.tally.Heard[3].Round, n.tally.Heard[3].AnswerAt = 5, n.now.Add(-10*time.Second)
	n.lead.accusing = ^uint64(0)
	if n.lead.missed(n.member, 3) != 15 || n.lead.silentBriefly(n.member, 3) {
		t.Fatalf("missed %d rounds, is silent briefly: %v; this shows nothing", n.lead.missed(n.member, 3), n.lead.silentBriefly(n.member, 3))
	}
	n.lead.tenures = map[uint16]tenure{3: {round: 18, at: n.now.Add(-2 * beatEvery)}}
	if n.lead.missed(n.member, 3) != 2 || !n.lead.silentBriefly(n.member, 3) {
		t.Errorf("missed %d rounds, want 2 of its own; is silent briefly: %v", n.lead.missed(n.member, 3), n.lead.silentBriefly(n.member, 3))
	}
}

// detects has a leader judge its members, and reports whether it still leads.
func detects(n *Node) bool {
	sweep := n.lead.detectFailures(n.member)
	return n.keepsQuorum(&sweep)
}

// TestOwnLink: a leader that most did not answer of late accuses nobody of it for k rounds, and hands over, but not
// before it may remove members itself.
func TestOwnLink(t *testing.T) {
	n := leadsWithoutE()
	n.lead.link = ownLink{inDoubt: 1<<20 - 1, doubtful: Of(1, 2), doubtfulIn: 18}
	for round, doubt := range map[uint64]bool{18: true, 20: true, 22: true, 23: false} {
		if n.tally.Round = round; n.lead.ownLinkInDoubt(n.member) != doubt {
			t.Errorf("%d rounds later it is in doubt: %v", round-18, !doubt)
		}
	}
	for _, calm := range []time.Duration{0, time.Minute} {
		n.lead.elected, n.lead.calmUntil = n.now.Add(-time.Minute), n.now.Add(calm-10*time.Second)
		if n.lead.ownLinkFailing(n.member) != (calm == 0) {
			t.Errorf("it may remove members %v ago; hands over: %v", 10*time.Second-calm, calm != 0)
		}
	}
	n.lead.calmUntil = 0
	for since, hands := range map[time.Duration]bool{yieldApart / 2: false, yieldApart: true} {
		if n.blamedAt = n.now.Add(-since); n.lead.ownLinkFailing(n.member) != hands {
			t.Errorf("it did so %v ago, and has the lead back; hands over: %v", since, !hands)
		}
	}
}

// TestRosterNamesMembers: a view whose roster is lost with those who held it has its names by any with the same
// content.
func TestRosterNamesMembers(t *testing.T) {
	n := withoutE("b", 1)
	c, r := n.reg.Committed, n.rosters[0].Roster
	c.Digest, c.Roster = n.viewOf(1, 1, c.Seq, c.Members, r).Hash(), 999
	if got := n.rosterFor(&c); got != r {
		t.Errorf("its names are those of %v", got)
	}
	if c.Digest++; n.rosterFor(&c) != nil {
		t.Error("another content has names")
	}
}

// TestTrouble: members that failed are well again once they answer, but for one whose kernel is no more; the wait for
// others begins with the first that fails and ends with the last; and a slot's next owner is not held to account.
func TestTrouble(t *testing.T) {
	var l trouble
	expect := func(when string, failed Bitmap, removeBy uint64) {
		t.Helper()
		if l.failed != failed || l.removeBy != removeBy {
			t.Errorf("%s: failed are %v, removed by round %d; want %v by %d", when, l.failed, l.removeBy, failed, removeBy)
		}
	}
	l.fail(1, "5 rounds unanswered", 8)
	l.fail(2, "5 rounds unanswered", 9)
	expect("two failed", Of(1, 2), 8)
	l.failRebooted(3, 9)
	l.keepFailed(Of(2))
	expect("1 and 3 answered", Of(2, 3), 8)
	l.replace(Of(3))
	l.keepFailed(Bitmap{})
	expect("3 is another node, and 2 answered", Bitmap{}, 0)

	l.fail(4, "5 rounds unanswered", 20)
	l.suspects, l.goodbyes = Of(4, 5), Of(6)
	if l.any() != Of(4, 5, 6) {
		t.Errorf("not well, or leaving, are %v", l.any())
	}
	l.remain(Of(1, 5))
	expect("the view without 4 is decided", Bitmap{}, 0)
	if !l.goodbyes.Empty() {
		t.Errorf("goodbyes of former members are kept: %v", l.goodbyes)
	}
}

// TestOnlyNewcomersAreWaitedFor: of two that are silent in a life's first view, one may still be taking a register. The
// other was taken along with its own, and fails as any member does.
func TestOnlyNewcomersAreWaitedFor(t *testing.T) {
	n := voter(Config{Self: Peer{Name: "a"}})
	n.role = roleLeader
	n.lead = leadFrom(proposer{roster: rosterOf("a", "b", "c"), began: 5, elected: n.now, newcomers: Of(1), view: Proposal{Seq: 5, New: Of(0, 1, 2)}})
	n.lead.missedBefore[1], n.lead.missedBefore[2] = 5, 5
	if n.lead.detectFailures(n.member); n.lead.failed != Of(2) {
		t.Errorf("failed are %v, want slot 2 alone", n.lead.failed)
	}
}
