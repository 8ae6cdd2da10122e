package rules

import (
	"testing"

	"pgregory.net/rapid"
)

const testBallot = Ballot(1<<48 | 4<<16)

// newTally returns the tally of a leader or candidate in a group of slots 0 to 4. Slot s has incarnation 100+s.
func newTally(preparing bool) *Tally {
	t := &Tally{Asking: Asking{Ballot: testBallot, Seq: 6, New: Of(0, 1, 2), Old: Of(0, 1, 2, 3, 4), WindowNS: 1000, Round: 50}}
	if preparing {
		t.Preparing = 1
	}
	for s := range uint64(5) {
		t.Members[s].Expected = 100 + s
	}
	return t
}

// reply returns a reply from the given slot to a request that was sent at time 9,500.
func reply(kind Kind, from uint16, round uint64) *Frame {
	return &Frame{
		Kind: kind, From: from, Ballot: testBallot, Round: round, Sent: 9500,
		Reply: Reply{Incarnation: 100 + uint64(from), Promised: testBallot, Accepted: Proposal{Ballot: testBallot, Seq: 6}},
	}
}

func TestTallyRejectsInvalidReplies(t *testing.T) {
	for _, c := range []struct {
		name      string
		preparing bool
		kind      Kind
		modify    func(t *Tally, f *Frame)
		want      Reason
	}{
		{"a slot out of range", false, KindReply, func(_ *Tally, f *Frame) { f.From = Slots }, ReasonBadSlot},
		{"an empty slot", false, KindReply, func(_ *Tally, f *Frame) { f.From = 5 }, ReasonBadSlot},
		{"a heartbeat reply to an inactive tally", false, KindReply, func(t *Tally, _ *Frame) { t.Ballot = 0 }, ReasonNotAsking},
		{"a heartbeat reply to a candidate", true, KindReply, func(*Tally, *Frame) {}, ReasonNotAsking},
		{"a promise to a leader", false, KindPromise, func(*Tally, *Frame) {}, ReasonNotAsking},
		{"a heartbeat reply for another ballot", false, KindReply, func(_ *Tally, f *Frame) { f.Ballot++ }, ReasonStale},
		{"a heartbeat reply for an unsent round", false, KindReply, func(_ *Tally, f *Frame) { f.Round = 51 }, ReasonStale},
		{"a promise to another ballot", true, KindPromise, func(_ *Tally, f *Frame) { f.Ballot-- }, ReasonStale},
		{"a heartbeat reply from another incarnation", false, KindReply, func(_ *Tally, f *Frame) { f.Reply.Incarnation = 9 }, ReasonStranger},
		{"a promise from another incarnation", true, KindPromise, func(_ *Tally, f *Frame) { f.Reply.Incarnation = 9 }, ReasonStranger},
		{"a probe reply from another incarnation", false, KindAnswer, func(_ *Tally, f *Frame) { f.Reply.Incarnation = 9 }, ReasonStranger},
		{"a late probe reply", false, KindAnswer, func(_ *Tally, f *Frame) { f.Sent = 8999 }, ReasonStale},
		{"a beat", false, KindHeartbeat, func(*Tally, *Frame) {}, ReasonBadKind},
	} {
		a, f := newTally(c.preparing), reply(c.kind, 1, 50)
		c.modify(a, f)
		o := a.Receive(10_000, f)
		if o.Reason != c.want {
			t.Errorf("%s: %v", c.name, o.Reason)
		}
		if !a.Votes.Empty() || !a.Promises.Empty() || a.Heard[1].Answered != 0 || a.Heard[1].ReplyAt != 0 || a.Heard[1].AnswerAt != 0 {
			t.Errorf("%s: counted", c.name)
		}
		if o.Wake != 0 {
			t.Errorf("%s: wake %b", c.name, o.Wake)
		}
	}
}

func TestTallyCountsOnlyMatchingVotes(t *testing.T) {
	a := newTally(false)
	for i, c := range []struct {
		from uint16
		say  func(f *Frame)
		wake Wake
	}{
		{0, nil, 0},
		{1, func(f *Frame) { f.Reply.Accepted.Seq = 5 }, 0},  // a vote for the previous view
		{2, func(f *Frame) { f.Reply.Accepted.Ballot-- }, 0}, // a vote for another leader
		{3, nil, 0}, // a voter of the old view only
		{4, nil, 0}, // a quorum of the old view, but not of the new one
		{2, func(f *Frame) { f.Round = 49 }, WakeQuorum}, // a reply to an earlier round completes the quorum
		{1, nil, 0}, // the quorum is reported only once
	} {
		f := reply(KindReply, c.from, 50)
		if c.from == 1 && i > 1 {
			f.Round = 48
		}
		if c.say != nil {
			c.say(f)
		}
		if o := a.Receive(10_000, f); o.Reason != ReasonReplyTaken || o.Wake != c.wake {
			t.Errorf("step %d: %v wake %b votes %v", i, o.Reason, o.Wake, a.Votes)
		}
		if quorate := a.Quorate == 50; quorate != (i >= 5) {
			t.Errorf("step %d: quorate %v with %v", i, quorate, a.Votes)
		}
	}
}

// TestQuorateIsRoundOfDecidingVotes checks that Quorate depends on the round of each member's first vote, and not on
// the rounds that were sent meanwhile.
func TestQuorateIsRoundOfDecidingVotes(t *testing.T) {
	type vote struct {
		from  uint16
		round uint64
	}
	for _, c := range []struct {
		name  string
		votes []vote
		want  uint64
	}{
		{"a later round was sent meanwhile", []vote{{0, 48}, {1, 48}, {2, 48}}, 48},
		{"one voter also answered a later round", []vote{{0, 48}, {1, 48}, {1, 49}, {2, 48}}, 48},
		{"one vote arrived in the next round", []vote{{0, 48}, {1, 48}, {2, 49}}, 49},
		{"a vote after the quorum", []vote{{0, 48}, {1, 48}, {2, 48}, {3, 50}}, 48},
	} {
		a := newTally(false) // The last round sent is 50.
		a.New, a.Old = Of(0, 1, 2, 3, 4), Of(0, 1, 2, 3, 4)
		for _, v := range c.votes {
			a.Receive(10_000, reply(KindReply, v.from, v.round))
		}
		if a.Quorate != c.want {
			t.Errorf("%s: quorate %d, want %d", c.name, a.Quorate, c.want)
		}
	}
}

// TestTallyRequiresJointQuorum checks that a proposal needs a quorum of both its old and its new members.
func TestTallyRequiresJointQuorum(t *testing.T) {
	for _, c := range []struct {
		name     string
		new, old Bitmap
		votes    []uint16
		want     uint64
	}{
		{"quorum of the new members only", Of(0, 1, 2), Of(0, 1, 2, 3, 4), []uint16{0, 1}, 0},
		{"quorum of the old members only", Of(0, 1, 2, 3, 4), Of(0, 1, 2), []uint16{0, 1}, 0},
		{"quorum of both", Of(0, 1, 2, 3, 4), Of(0, 1, 2), []uint16{0, 1, 4}, 50},
	} {
		a := newTally(false)
		a.New, a.Old = c.new, c.old
		for _, s := range c.votes {
			a.Receive(10_000, reply(KindReply, s, 50))
		}
		if a.Quorate != c.want {
			t.Errorf("%s: quorate %d", c.name, a.Quorate)
		}
	}
}

// TestTallyHistory compares the history masks with a simple model, for replies that are reordered, late or replayed.
func TestTallyHistory(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a := newTally(false)
		a.Round = 200
		answered, inTime := map[uint64]bool{}, map[uint64]bool{}
		newest := uint64(0)
		for range rapid.IntRange(1, 50).Draw(t, "echoes") {
			round := rapid.Uint64Range(1, 200).Draw(t, "round")
			if rapid.Bool().Draw(t, "near") && newest > 3 {
				round = rapid.Uint64Range(newest-3, min(newest+3, 200)).Draw(t, "round")
			}
			if rapid.Bool().Draw(t, "edge") {
				round = min(newest+rapid.Uint64Range(62, 65).Draw(t, "jump"), 200)
			}
			took := rapid.SampledFrom([]Time{0, 999, 1000, 1001, 5000}).Draw(t, "took")
			late := took > 1000
			f := reply(KindReply, 2, round)
			f.Sent = 10_000 - took
			want := ReasonReplyTaken
			switch {
			case newest >= 64 && round <= newest-64:
				want = ReasonStale
			case answered[round]:
				want = ReasonReplayed
			}
			if o := a.Receive(10_000, f); o.Reason != want {
				t.Fatalf("round %d after %d: %v, want %v", round, newest, o.Reason, want)
			}
			if want == ReasonReplyTaken {
				answered[round], inTime[round] = true, !late
				newest = max(newest, round)
			}
			m := &a.Heard[2]
			if m.Round != newest {
				t.Fatalf("newest is %d, want %d", m.Round, newest)
			}
			for i := range min(uint64(64), newest) {
				r := newest - i
				if m.Answered>>i&1 == 1 != answered[r] || m.InTime>>i&1 == 1 != inTime[r] {
					t.Fatalf("round %d: answered %v in time %v, want %v %v", r, m.Answered>>i&1, m.InTime>>i&1, answered[r], inTime[r])
				}
			}
		}
	})
}

// TestTallyIgnoresRefusalAfterPromise checks that a delayed refusal neither undoes a promise nor overwrites the state
// that the promise reported. It also checks when a higher ballot wakes the daemon.
func TestTallyIgnoresRefusalAfterPromise(t *testing.T) {
	refusal := func() *Frame {
		f := reply(KindPromise, 3, 1)
		f.Reply.Promised, f.Reply.Accepted, f.Reply.Committed = testBallot-1, Proposal{Ballot: testBallot - 1, Seq: 4}, 4
		return f
	}
	promise := func() *Frame {
		f := reply(KindPromise, 3, 1)
		f.Reply.Accepted, f.Reply.Committed = Proposal{Ballot: testBallot - 1, Seq: 5}, 5
		return f
	}
	a := newTally(true)
	if o := a.Receive(10_000, refusal()); o.Wake != WakePromise || !a.Promises.Empty() {
		t.Errorf("refusal: wake %b, promises %v", o.Wake, a.Promises)
	}
	if o := a.Receive(10_000, promise()); o.Wake != WakePromise || a.Promises != Of(3) || a.Members[3].Accepted.Seq != 5 {
		t.Errorf("promise: wake %b, promises %v, accepted %d", o.Wake, a.Promises, a.Members[3].Accepted.Seq)
	}
	if o := a.Receive(10_000, refusal()); o.Reason != ReasonReplayed || a.Members[3].Accepted.Seq != 5 || a.Members[3].Committed != 5 {
		t.Errorf("late refusal: %v, accepted %d", o.Reason, a.Members[3].Accepted.Seq)
	}
	bid := reply(KindPromise, 4, 1)
	bid.Reply.Promised = testBallot + 7
	if o := a.Receive(10_000, bid); o.Wake != WakePromise|WakeOutbid || a.Outbid != testBallot+7 || a.Promises.Has(4) {
		t.Errorf("outbid: wake %b, by %v, promises %v", o.Wake, a.Outbid, a.Promises)
	}
	if o := a.Receive(10_000, bid); o.Wake != WakePromise {
		t.Errorf("outbid again by the same ballot: wake %b", o.Wake)
	}
	lower := reply(KindPromise, 2, 1)
	lower.Reply.Promised = testBallot + 3
	if o := a.Receive(10_000, lower); o.Wake != WakePromise || a.Outbid != testBallot+7 {
		t.Errorf("outbid by a lower ballot: wake %b, Outbid %v", o.Wake, a.Outbid)
	}
}

func TestTallyKeepsLatestReply(t *testing.T) {
	a, f := newTally(false), reply(KindReply, 2, 50)
	f.Reply.Committed, f.Reply.Roster, f.Reply.SilenceUS, f.Reply.DaemonAgeMS, f.Reply.Health = 5, 9, 11, 12, 13
	f.Reply.Below = Report{Seq: 3}
	a.Receive(10_000, f)
	m, h := a.Members[2], a.Heard[2]
	if h.ReplyAt != 10_000 || h.DaemonAgeMS != 12 || h.Strayed != 0 || m.Round != 50 || m.ReplyAt != 10_000 || m.RTTNS != 500 ||
		m.Committed != 5 || m.Roster != 9 || m.SilenceUS != 11 || m.DaemonAgeMS != 12 || m.Health != 13 || m.Below.Seq != 3 {
		t.Errorf("noted %+v", m)
	}
	old := reply(KindReply, 2, 48) // This reply was reordered, so its contents are outdated.
	old.Reply.Committed, old.Reply.Roster = 4, 8
	old.Reply.Promised = testBallot + 1
	a.Receive(10_100, old)
	if m, h = a.Members[2], a.Heard[2]; m.Committed != 5 || m.Roster != 9 || m.Round != 50 || h.ReplyAt != 10_100 || h.Strayed != 0 {
		t.Errorf("after a reordered reply: %+v, %+v", m, h)
	}
	stray := reply(KindReply, 2, 50)
	stray.Reply.Promised = testBallot + 1
	a.Heard[2].Answered = 0
	if a.Receive(10_150, stray); a.Heard[2].Strayed != 1 {
		t.Errorf("after a reply with a higher promise: %+v", a.Heard[2])
	}
	if a.Receive(10_200, reply(KindAnswer, 3, 0)); a.Heard[3].AnswerAt != 10_200 || a.Heard[3].ReplyAt != 0 {
		t.Errorf("after a probe reply: %+v", a.Heard[3])
	}
}

// TestExitedDaemonIsStaleImmediately checks that a member whose daemon has exited is stale in the next heartbeat.
// Members must still show the real age of the last stamp, which decides when a stale member is removed.
func TestExitedDaemonIsStaleImmediately(t *testing.T) {
	tally := Tally{Asking: Asking{Ballot: NewBallot(0, 1, 0), Round: 1, New: Of(0, 1), Old: Of(0, 1), Heartbeats: Heartbeats{StaleMS: 3000}}}
	tally.Members[1].Expected = 7
	for _, c := range []struct {
		health uint16
		stale  Bitmap
	}{{3, Bitmap{}}, {3 | HealthOrphaned, Of(1)}, {3, Bitmap{}}} {
		f := Frame{Kind: KindReply, From: 1, Ballot: tally.Ballot, Round: tally.Round,
			Reply: Reply{Incarnation: 7, DaemonAgeMS: 12, Health: c.health}}
		if o := tally.Receive(1, &f); o.Reason != ReasonReplyTaken {
			t.Fatalf("echo: %+v", o)
		}
		if got := tally.staleMembers(); got != c.stale || tally.Members[1].DaemonAgeMS != 12 {
			t.Errorf("health %#x: stale %v, last stamp %d ms ago", c.health, got, tally.Members[1].DaemonAgeMS)
		}
		tally.Round++
	}
}
