package rules

import "testing"

// TestPausedVMStaysWhileHostReplies pauses a VM for much longer than k rounds. The VM must stay in the view as frozen
// and without a lease, and must fail once its host stops replying for it.
func TestPausedVMStaysWhileHostReplies(t *testing.T) {
	r, a := newLeader(3)
	other := &Register{State: RegisterMember, Slot: 1, Cluster: 5, Instance: 1, Rosters: [HeldRosters]uint64{3}}
	now := Time(1e9)
	round := func(hostReplies, runs bool) Frame {
		t.Helper()
		f, _, _, sent := a.Heartbeat(now, r, nil)
		if !sent {
			t.Fatalf("no heartbeat after round %d", a.Round)
		}
		received := f
		other.Receive(now, &received)
		replyFrom(a, &f, 1, 1)
		if ask := f; hostReplies && ask.AnswerFrozen(2) {
			if o := a.Receive(now+1, &ask); o.Reason != ReasonAnswerTaken {
				t.Fatalf("the host's reply was counted as %v", o.Reason)
			}
		}
		if runs {
			replyFrom(a, &f, 1, 2)
		}
		now = now.Add(testInterval)
		return f
	}
	round(false, true)
	round(false, true)
	round(true, false)
	for range 50 {
		f := round(true, false)
		if f.Ask.Heard1.Or(f.Ask.Heard2).Has(2) || !a.Suspects.Empty() || a.Relayed.Or(a.Doubtful).Has(2) {
			t.Fatalf("round %d: %+v, suspects %v", f.Round, f.Ask, a.Suspects)
		}
		if other.FrozenMembers() != Of(2) {
			t.Fatalf("round %d: another member sees %v as frozen", f.Round, other.FrozenMembers())
		}
	}
	round(false, true)
	if round(false, true); !other.FrozenMembers().Empty() || !other.Heard.Has(2) {
		t.Errorf("after resuming: frozen %v, heard %v", other.FrozenMembers(), other.Heard)
	}
	round(true, false)
	for range 7 {
		round(false, false)
	}
	if a.Failed != Of(2) {
		t.Errorf("after the host stopped replying, the failed members are %v", a.Failed)
	}
}

// TestFrozenHasNoVote checks that replies for paused VMs count neither as votes nor as promises.
func TestFrozenHasNoVote(t *testing.T) {
	for _, preparing := range []bool{false, true} {
		a := newTally(preparing)
		for s := range uint16(5) {
			f := Frame{Kind: KindHeartbeat, To: ToAll, Ballot: testBallot, Round: 50, Sent: 9500}
			if preparing {
				f.Kind = KindPrepare
			}
			if !f.AnswerFrozen(s) {
				t.Fatal("no answer")
			}
			if o := a.Receive(10_000, &f); o.Reason != ReasonAnswerTaken || o.Wake != 0 {
				t.Errorf("answer: %+v", o)
			}
		}
		if !a.Votes.Or(a.Promises).Empty() || a.Quorate != 0 {
			t.Errorf("got votes %v and promises %v, want none", a.Votes, a.Promises)
		}
	}
}

func TestInvalidFrozenRepliesAreRejected(t *testing.T) {
	a := newTally(false)
	for what, f := range map[string]Frame{
		"reply to another ballot":              {Kind: KindReply, From: 1, Ballot: testBallot + 1, Round: 50, Sent: 9500},
		"reply to a round that was never sent": {Kind: KindReply, From: 1, Ballot: testBallot, Round: 51, Sent: 9500},
		"duplicate reply":                      {Kind: KindReply, From: 2, Ballot: testBallot, Round: 50, Sent: 9500},
		"reply to a leader's probe":            {Kind: KindAnswer, From: 1, Ballot: testBallot, Sent: 9500},
		"reply from an empty slot":             {Kind: KindAnswer, From: 5, Ballot: testBallot, Sent: 9500},
		"promise to an elected leader":         {Kind: KindPromise, From: 1, Ballot: testBallot, Sent: 9500},
	} {
		f.Reply.Health = HealthFrozen
		a.Heard[2].Round = 50
		if o := a.Receive(10_000, &f); o.Reason == ReasonAnswerTaken || a.Heard[1] != (Heard{}) {
			t.Errorf("%s: %v, %+v", what, o.Reason, a.Heard[1])
		}
	}
	for _, f := range []Frame{{Kind: KindHandOver, To: 1}, {Kind: KindReply, To: 1}, {Kind: KindHeartbeat, To: 2}} {
		if f.AnswerFrozen(1) {
			t.Errorf("%+v was answered", f)
		}
	}
}
